/**
 * The `state` object of a machine defined with `state: 'store'`. It is a transaction on the kv entries of one routing
 * key, which are stored under keys of the form `{routing key}name`.
 *
 *   get, list ─▶ pending writes, then a kv query        put, delete ─▶ pending writes ─ commit ─▶ one atomic kv command
 */
import { inspect } from 'node:util';
import type { Codec } from '../api/codecs.ts';
import { writeInteger } from '../api/small-json.ts';
import type { Command, StateMachine } from '../api/state-machine.ts';
import { decodeAt } from '../api/typed-protocol.ts';
import { highWord } from '../base/bits.ts';
import { KEY_BYTES_MAX, PAYLOAD_BYTES_MAX } from '../base/limits.ts';
import { encodeUtf8 } from '../base/utf8.ts';
import { emptyCommand, emptyReply, mixReply } from './command-batch.ts';
import { encodeRange, encodeUpgrade } from './kv/protocol/encode.ts';
import {
  ATOMIC_HEADER_BYTES,
  ENTRY_HEADER_BYTES,
  ITEM_DELETE,
  ITEM_HEADER_BYTES,
  ITEM_PUT,
  KV_ATOMIC,
  PAGE_HEADER_BYTES,
  RANGE_AFTER,
} from './kv/protocol/layout.ts';
import { KV_GET, KV_HEADER_BYTES, KV_OK, KV_REPLY_BYTES } from './kv/protocol/single-key.ts';
import { isJsonCodec } from './state-image.ts';
import { storedJson } from './stored-json.ts';

/**
 * A read-only view of the data stored under one routing key. Every read returns a freshly decoded copy, so modifying a
 * returned value has no effect unless it is written back with `put`.
 */
export interface StoreView {
  // biome-ignore lint/suspicious/noExplicitAny: reason: a value whose type is not named may be anything
  get<Value = any>(name: string): Value | undefined;
  /** Returns the entries whose names begin with `prefix`, in the order of their UTF-8 bytes. */
  // biome-ignore lint/suspicious/noExplicitAny: reason: a value whose type is not named may be anything
  list<Value = any>(prefix?: string, options?: { limit?: number }): { key: string; value: Value }[];
}

/**
 * The data stored under one routing key, as `apply` reads and writes it. The writes take effect together when `apply`
 * returns, and are discarded if it throws.
 */
export interface StoreState extends StoreView {
  /**
   * Stores `value` under `name`. If `ttlMs` is given, the key expires after that many milliseconds on the shard's
   * replicated clock (log time).
   */
  put(name: string, value: unknown, options?: { ttlMs?: number }): void;
  delete(name: string): void;
}

/**
 * The most bytes that one command may write. It is below the payload limit, so that any stored value still fits in the
 * reply to a read.
 */
const WRITE_BYTES_MAX = PAYLOAD_BYTES_MAX - 4 * KEY_BYTES_MAX;
const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;
const TTL_MS_MAX = 2 ** 40;
/**
 * The command that upgrades the kv machine to protocol version 2, which adds the range queries and transactions that
 * this file uses. It must keep naming version 2 even when newer versions exist, because replaying an old log must give
 * the same state.
 */
const UPGRADE = encodeUpgrade(2);
/** Up to this many pending writes are searched linearly. With more, a `Map` is built to look them up by name. */
const SEARCHED_WRITES_MAX = 8;
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/**
 * Creates the request and reply buffers for calls to the kv machine. All machines of a thread share them, because they
 * are only used while one command is applied.
 */
function makeBuffers() {
  const bytes = new Uint8Array(2 * PAYLOAD_BYTES_MAX);
  const request = { ...emptyCommand(), bytes, words: new Int32Array(bytes.buffer) };
  return { request, reply: emptyReply(new Uint8Array(new SharedArrayBuffer(PAYLOAD_BYTES_MAX))) };
}
let buffers: ReturnType<typeof makeBuffers> | undefined;

/**
 * A value to store: either its encoded bytes, or a 32-bit integer that is later written directly as JSON text, which
 * saves an allocation.
 */
type Content = Uint8Array | number;

interface Write {
  name: string;
  /** The value to store, or undefined to delete the key. */
  value: Content | undefined;
  ttlMs: number;
}

const padded = (length: number): number => (length + 3) & ~3;
const bytesOf = (content: Content): Uint8Array => (typeof content === 'number' ? encodeUtf8(`${content}`) : content);

export class StoreTransaction implements StoreState {
  readonly #kv: StateMachine;
  readonly #codec: Codec<unknown>;
  readonly #isJson: boolean;
  readonly #buffers = (buffers ??= makeBuffers());
  /** The first `#count` entries are the pending writes. The entry objects are reused between commands. */
  readonly #writes: Write[] = [];
  #count = 0;
  /**
   * Maps each name to its position in `#writes`. It is built only once there are more than SEARCHED_WRITES_MAX pending
   * writes.
   */
  #index: Map<string, number> | undefined;
  /** The first `#prefixLength` bytes hold the prefix of this transaction's keys: the routing key in braces. */
  #prefix = new Uint8Array(32);
  #prefixLength = 0;
  #isWritable = false;
  #writesAtOnce = false;
  /**
   * True once the kv machine has been sent the command that upgrades it to protocol version 2, which transactions need.
   * It is reset when the kv machine is restored, because the snapshot may predate that upgrade.
   */
  isUpgraded = false;

  constructor(kv: StateMachine, codec: Codec<unknown>) {
    this.#kv = kv;
    this.#codec = codec;
    this.#isJson = isJsonCodec(codec);
  }

  /** Starts a transaction on the routing key in `bytes[from, to)`. */
  begin(bytes: Uint8Array, from: number, to: number, time: Pick<Command, 'logTimeMs'>, isWritable: boolean): void {
    this.#prefixLength = to - from + 2;
    if (this.#prefixLength > this.#prefix.length) this.#prefix = new Uint8Array(this.#prefixLength);
    const prefix = this.#prefix;
    prefix[0] = OPENING_BRACE;
    for (let at = from; at < to; at++) prefix[1 + at - from] = bytes[at];
    prefix[1 + to - from] = CLOSING_BRACE;
    this.#isWritable = isWritable;
    this.#buffers.request.logTimeMs = time.logTimeMs;
    this.#forgetWrites();
    if (!isWritable || this.isUpgraded) return;
    this.#call('apply', UPGRADE);
    this.isUpgraded = true;
  }

  #forgetWrites(): void {
    if (this.#count > SEARCHED_WRITES_MAX) this.#writes.length = 0;
    this.#count = 0;
    this.#index = undefined;
  }

  /**
   * Returns a read-only view of the current routing key's data. Pending writes are dropped, because by now they have
   * been committed or rejected.
   */
  view(): StoreView {
    this.#forgetWrites();
    this.#isWritable = false;
    return this;
  }

  /** Returns the position of the pending write to `name`, or -1. */
  #find(name: string): number {
    if (this.#index !== undefined) return this.#index.get(name) ?? -1;
    const writes = this.#writes;
    for (let i = 0; i < this.#count; i++) if (writes[i].name === name) return i;
    return -1;
  }

  get<Value>(name: string): Value | undefined {
    const pending = this.#find(name);
    if (pending >= 0) return this.#decode(this.#writes[pending].value);
    const { request, reply } = this.#buffers;
    const keyLength = this.#writeKey(KV_HEADER_BYTES, name);
    request.words[0] = KV_GET | (keyLength << 8);
    request.offset = 0;
    request.length = KV_HEADER_BYTES + padded(keyLength);
    this.#kv.query(request, reply);
    return reply.words[0] === KV_OK
      ? (decodeAt(this.#codec, reply.bytes, KV_REPLY_BYTES, reply.length) as Value)
      : undefined;
  }

  list<Value>(prefix = '', options: { limit?: number } = {}): { key: string; value: Value }[] {
    checkOptions('list', options, 'limit');
    const { limit = Number.POSITIVE_INFINITY } = options;
    if (!(limit >= 0)) throw new RangeError(`Invalid limit: expected a number that is not negative, got ${limit}.`);
    const keyLength = this.#writeKey(0, prefix);
    const found = this.#range(this.#buffers.request.bytes.slice(0, keyLength), limit + this.#count);
    for (const { name, value } of this.#writes.slice(0, this.#count)) {
      if (value === undefined) found.delete(name);
      else if (name.startsWith(prefix)) found.set(name, bytesOf(value));
    }
    const entries = [...found];
    if (this.#count > 0) entries.sort(([a], [b]) => Buffer.compare(encodeUtf8(a), encodeUtf8(b)));
    return entries.slice(0, limit).map(([key, value]) => ({ key, value: this.#decodeEntry(key, value) as Value }));
  }

  /**
   * Queries the keys with `prefix` page by page until `count` entries are found. The result is empty if the kv machine
   * was never upgraded, because it then rejects range queries.
   */
  #range(prefix: Uint8Array, count: number): Map<string, Uint8Array> {
    const { words, bytes } = this.#buffers.reply;
    const found = new Map<string, Uint8Array>();
    const to = prefix.slice();
    to[to.length - 1] += 1;
    for (let from: Uint8Array = prefix, flags = 0; found.size < count; flags = RANGE_AFTER) {
      this.#call('query', encodeRange(from, to, Math.min(Math.ceil(count - found.size), 1 << 20), flags));
      if (words[0] !== KV_OK) break;
      for (let i = 0, at = PAGE_HEADER_BYTES; i < words[1]; i++) {
        const [keyLength, valueLength] = [words[at >> 2], words[(at >> 2) + 1]];
        const valueAt = at + ENTRY_HEADER_BYTES + padded(keyLength);
        from = bytes.slice(at + ENTRY_HEADER_BYTES, at + ENTRY_HEADER_BYTES + keyLength);
        found.set(decoder.decode(from.subarray(this.#prefixLength)), bytes.slice(valueAt, valueAt + valueLength));
        at = valueAt + padded(valueLength);
      }
      if (words[4] === 0) break;
    }
    return found;
  }

  put(name: string, value: unknown, options?: { ttlMs?: number }): void {
    const ttlMs = options?.ttlMs;
    if (options !== undefined) checkOptions('put', options, 'ttlMs');
    if (ttlMs !== undefined && !(Number.isInteger(ttlMs) && ttlMs > 0 && ttlMs <= TTL_MS_MAX))
      throw new RangeError(`Invalid ttlMs: expected a positive whole number of milliseconds, got ${ttlMs}.`);
    // The encoded bytes are copied, because a codec may return its argument or reuse a buffer.
    this.#write(name, this.#isJson ? storedJson(value) : new Uint8Array(this.#codec.encode(value)), ttlMs ?? 0);
  }

  delete(name: string): void {
    this.#write(name, undefined, 0);
  }

  #write(name: string, value: Content | undefined, ttlMs: number): void {
    if (!this.#isWritable) throw new Error('The state can only be changed inside apply and migrate.');
    const writes = this.#writes;
    let at = this.#find(name);
    if (at < 0) {
      at = this.#count++;
      this.#index?.set(name, at);
    }
    if (at === writes.length) writes.push({ name, value, ttlMs });
    writes[at].name = name;
    writes[at].value = value;
    writes[at].ttlMs = ttlMs;
    if (this.#count > SEARCHED_WRITES_MAX) this.#index ??= new Map(writes.map((write, i) => [write.name, i]));
    if (!this.#writesAtOnce) return;
    this.prepare();
    this.commit();
    this.#isWritable = true;
  }

  /**
   * Calls `visit` for each routing key that has data. Writes made by `visit` are applied immediately, so their total
   * size is not limited.
   */
  forEachKey(visit: (key: string) => void, time: Pick<Command, 'logTimeMs'>): void {
    const { words, bytes } = this.#buffers.reply;
    const keyAt = PAGE_HEADER_BYTES + ENTRY_HEADER_BYTES;
    this.begin(bytes, 0, 0, time, true);
    this.#writesAtOnce = true;
    for (let from = Uint8Array.of(OPENING_BRACE), flags = 0; ; ) {
      this.#call('query', encodeRange(from, Uint8Array.of(OPENING_BRACE + 1), 1, flags));
      if (words[0] !== KV_OK || words[1] === 0) break;
      from = bytes.slice(keyAt, keyAt + words[PAGE_HEADER_BYTES >> 2]);
      const end = from.indexOf(CLOSING_BRACE);
      flags = end > 1 ? 0 : RANGE_AFTER;
      if (end <= 1) continue;
      this.begin(from, 1, end, time, true);
      visit(decoder.decode(from.subarray(1, end)));
      from = from.slice(0, end + 1);
      from[end] += 1;
    }
    this.#writesAtOnce = false;
    this.#isWritable = false;
  }

  /**
   * Encodes the pending writes as one kv transaction, which `commit` then applies. Throws if a key is invalid or the
   * writes are too large. Nothing has been stored in that case.
   */
  prepare(): void {
    this.#isWritable = false;
    const { request } = this.#buffers;
    const { words, bytes } = request;
    const writes = this.#writes;
    let at = ATOMIC_HEADER_BYTES;
    for (let i = 0; i < this.#count; i++) {
      const { name, value, ttlMs } = writes[i];
      const keyLength = this.#writeKey(at + ITEM_HEADER_BYTES, name);
      const valueAt = at + ITEM_HEADER_BYTES + padded(keyLength);
      let end = typeof value === 'number' ? writeInteger(bytes, valueAt, value) : valueAt + (value?.length ?? 0);
      if (end > WRITE_BYTES_MAX)
        throw new RangeError(`The command writes more than ${WRITE_BYTES_MAX} bytes. Split it.`);
      if (typeof value === 'object') bytes.set(value, valueAt);
      const word = at >> 2;
      words[word] = (value === undefined ? ITEM_DELETE : ITEM_PUT) | (keyLength << 8);
      words[word + 1] = end - valueAt;
      words[word + 2] = 0;
      words[word + 3] = 0;
      words[word + 4] = ttlMs;
      words[word + 5] = highWord(ttlMs);
      while ((end & 3) !== 0) bytes[end++] = 0;
      at = end;
    }
    words[0] = KV_ATOMIC;
    words[1] = 0;
    words[2] = this.#count;
    words[3] = 0;
    request.offset = 0;
    request.length = at;
  }

  /**
   * Applies the transaction that `prepare` encoded. Returns a checksum of the writes, which replicas compare to detect
   * divergence.
   */
  commit(): number {
    if (this.#count === 0) return 0;
    const { request, reply } = this.#buffers;
    const digest = mixReply(0, request.words, 0, request.length, 0);
    this.#kv.apply(request, reply);
    this.#forgetWrites();
    if (reply.words[0] !== KV_OK)
      throw new Error(`The kv machine answered a transaction with status ${reply.words[0]}.`);
    return digest;
  }

  #call(method: 'apply' | 'query', payload: Uint8Array): void {
    const { request, reply } = this.#buffers;
    request.bytes.set(payload);
    request.offset = 0;
    request.length = payload.length;
    this.#kv[method](request, reply);
  }

  #decodeEntry(name: string, value: Uint8Array): unknown {
    try {
      return this.#decode(value);
    } catch (cause) {
      throw new Error(`The key ${JSON.stringify(name)} cannot be decoded: ${(cause as Error)?.message}`, { cause });
    }
  }

  #decode<Value>(content: Content | undefined): Value | undefined {
    return (typeof content === 'object' ? decodeAt(this.#codec, content, 0, content.length) : content) as
      | Value
      | undefined;
  }

  /**
   * Writes the full key `{routing key}name`, padded with zeros to a multiple of four bytes, into the request buffer at
   * byte `at`. Returns the key's length without the padding.
   */
  #writeKey(at: number, name: string): number {
    const { bytes } = this.#buffers.request;
    const prefix = this.#prefix;
    const nameAt = at + this.#prefixLength;
    for (let to = at; to < nameAt; to++) bytes[to] = prefix[to - at];
    let end = nameAt + writeName(bytes, nameAt, name);
    const length = end - at;
    if (length > KEY_BYTES_MAX)
      throw new RangeError(`The key has ${length} bytes with its routing key, and the limit is ${KEY_BYTES_MAX}.`);
    while ((end & 3) !== 0) bytes[end++] = 0;
    return length;
  }
}

function checkOptions(method: string, options: unknown, known: string): void {
  if (typeof options === 'object' && options !== null && Object.keys(options).every((name) => name === known)) return;
  throw new TypeError(`Invalid options for ${method}: expected { ${known} }, got ${inspect(options)}.`);
}

/** Writes a name as UTF-8 and returns its length in bytes. A name that is too long for a key is not written. */
function writeName(bytes: Uint8Array, at: number, name: string): number {
  if (typeof name !== 'string') throw new TypeError(`Invalid key: expected a string, got ${String(name)}.`);
  const { length } = name;
  if (length > KEY_BYTES_MAX) return length;
  let all = 0;
  for (let i = 0; i < length; i++) {
    const code = name.charCodeAt(i);
    all |= code;
    bytes[at + i] = code;
  }
  if (all < 0x80) return length;
  if (/\p{Surrogate}/u.test(name)) throw new TypeError(`Invalid key: ${JSON.stringify(name)} has a lone surrogate.`);
  const encoded = encodeUtf8(name);
  bytes.set(encoded, at);
  return encoded.length;
}
