/**
 * The `state` of a store-backed machine: a transaction on the kv keys `{routing key}name`.
 *
 *   get, list ─▶ pending writes, then a kv query        put, delete ─▶ pending writes ─ commit ─▶ one atomic kv command
 */
import type { Codec } from '../api/codecs.ts';
import type { StateMachine } from '../api/state-machine.ts';
import { decodeAt } from '../api/typed-protocol.ts';
import { KEY_BYTES_MAX, PAYLOAD_BYTES_MAX } from '../base/limits.ts';
import { encodeUtf8 } from '../base/utf8.ts';
import { emptyCommand, emptyReply, mixReply } from './command-batch.ts';
import { encodeAtomic, encodeRange, type Item, item } from './kv/protocol/encode.ts';
import {
  ENTRY_HEADER_BYTES,
  KV_UPGRADE,
  KV_UPGRADE_KEY,
  PAGE_HEADER_BYTES,
  RANGE_AFTER,
} from './kv/protocol/layout.ts';
import { KV_GET, KV_HEADER_BYTES, KV_OK, KV_REPLY_BYTES } from './kv/protocol/single-key.ts';

/** The read-only view of a routing key's data. Values are decoded on every read, so changing one needs a `put`. */
export interface StoreView {
  // biome-ignore lint/suspicious/noExplicitAny: reason: a value whose type is not named may be anything
  get<Value = any>(name: string): Value | undefined;
  /** Returns the entries whose names begin with `prefix`, in the order of their UTF-8 bytes. */
  // biome-ignore lint/suspicious/noExplicitAny: reason: as above
  list<Value = any>(prefix?: string, options?: { limit?: number }): { key: string; value: Value }[];
}

/** Writes become visible together when `apply` returns, and are discarded if it throws. */
export interface StoreState extends StoreView {
  /** With `ttlMs`, the key expires after that many milliseconds of log time. */
  put(name: string, value: unknown, options?: { ttlMs?: number }): void;
  delete(name: string): void;
}

/** Limits the writes of one command, so that every value also fits the reply to a read. */
const WRITE_BYTES_MAX = PAYLOAD_BYTES_MAX - 4 * KEY_BYTES_MAX;
const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;
const TTL_MS_MAX = 2 ** 40;
/** The kv version that has ranges and atomic commands. It is fixed, because replaying must give the same state. */
const UPGRADE = new Uint8Array([KV_UPGRADE, KV_UPGRADE_KEY.length, 0, 0, 2, 0, 0, 0, ...encodeUtf8(KV_UPGRADE_KEY)]);
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** The machines of a thread share these buffers, because no call outlives a command. */
function makeBuffers() {
  const bytes = new Uint8Array(2 * PAYLOAD_BYTES_MAX);
  const request = { ...emptyCommand(), bytes, words: new Int32Array(bytes.buffer) };
  return { request, reply: emptyReply(new Uint8Array(new SharedArrayBuffer(PAYLOAD_BYTES_MAX))) };
}
let buffers: ReturnType<typeof makeBuffers> | undefined;

export class StoreTransaction implements StoreState {
  readonly #kv: StateMachine;
  readonly #codec: Codec<unknown>;
  readonly #buffers = (buffers ??= makeBuffers());
  readonly #writes = new Map<string, Item>();
  #prefix = '';
  #isWritable = false;
  #writesAtOnce = false;
  /** Reset when the kv machine is restored, because the image may predate the upgrade. */
  isUpgraded = false;

  constructor(kv: StateMachine, codec: Codec<unknown>) {
    this.#kv = kv;
    this.#codec = codec;
  }

  begin(key: string, logTimeMs: number, isWritable: boolean): void {
    this.#prefix = `{${key}}`;
    this.#isWritable = isWritable;
    this.#buffers.request.logTimeMs = logTimeMs;
    if (this.#writes.size > 0) this.#writes.clear();
    if (!isWritable || this.isUpgraded) return;
    this.#call('apply', UPGRADE);
    this.isUpgraded = true;
  }

  /** Drops the pending writes, which are either committed or rejected by now. */
  view(): StoreView {
    this.#writes.clear();
    this.#isWritable = false;
    return this;
  }

  get<Value>(name: string): Value | undefined {
    const pending = this.#writes.get(name);
    if (pending !== undefined) return this.#decode(pending.value as Uint8Array | undefined);
    const key = this.#key(name);
    const { request, reply } = this.#buffers;
    const end = KV_HEADER_BYTES + ((key.length + 3) & ~3);
    request.words[0] = KV_GET | (key.length << 8);
    request.words[(end >> 2) - 1] = 0;
    request.bytes.set(key, KV_HEADER_BYTES);
    request.offset = 0;
    request.length = end;
    this.#kv.query(request, reply);
    return reply.words[0] === KV_OK
      ? (decodeAt(this.#codec, reply.bytes, KV_REPLY_BYTES, reply.length) as Value)
      : undefined;
  }

  list<Value>(prefix = '', { limit = Number.POSITIVE_INFINITY } = {}): { key: string; value: Value }[] {
    if (!(limit >= 0)) throw new RangeError(`Invalid limit: expected a number that is not negative, got ${limit}.`);
    const found = this.#range(this.#key(prefix), limit + this.#writes.size);
    for (const [name, { value }] of this.#writes) {
      if (value === undefined) found.delete(name);
      else if (name.startsWith(prefix)) found.set(name, value as Uint8Array);
    }
    const entries = [...found];
    if (this.#writes.size > 0) entries.sort(([a], [b]) => Buffer.compare(encodeUtf8(a), encodeUtf8(b)));
    return entries.slice(0, limit).map(([key, value]) => ({ key, value: this.#decode(value) as Value }));
  }

  /** Reads pages until `count` entries are found. A kv machine that was never upgraded has no ranges. */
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
        const valueAt = at + ENTRY_HEADER_BYTES + ((keyLength + 3) & ~3);
        from = bytes.slice(at + ENTRY_HEADER_BYTES, at + ENTRY_HEADER_BYTES + keyLength);
        found.set(decoder.decode(from).slice(this.#prefix.length), bytes.slice(valueAt, valueAt + valueLength));
        at = valueAt + ((valueLength + 3) & ~3);
      }
      if (words[4] === 0) break;
    }
    return found;
  }

  put(name: string, value: unknown, options?: { ttlMs?: number }): void {
    const ttlMs = options?.ttlMs;
    if (ttlMs !== undefined && !(Number.isInteger(ttlMs) && ttlMs > 0 && ttlMs <= TTL_MS_MAX))
      throw new RangeError(`Invalid ttlMs: expected a positive whole number of milliseconds, got ${ttlMs}.`);
    this.#write(name, item.put(this.#key(name), this.#codec.encode(value), ttlMs));
  }

  delete(name: string): void {
    this.#write(name, item.delete(this.#key(name)));
  }

  #write(name: string, write: Item): void {
    if (!this.#isWritable) throw new Error('The state can only be changed inside apply.');
    this.#writes.set(name, write);
    if (!this.#writesAtOnce) return;
    this.commit(this.prepare() as Uint8Array);
    this.#writes.clear();
    this.#isWritable = true;
  }

  /** Runs `visit` in a transaction on each routing key that has data. Its writes apply at once, and have no total limit. */
  forEachKey(visit: (key: string) => void, logTimeMs: number): void {
    const { words, bytes } = this.#buffers.reply;
    const keyAt = PAGE_HEADER_BYTES + ENTRY_HEADER_BYTES;
    this.begin('', logTimeMs, true);
    this.#writesAtOnce = true;
    for (let from = Uint8Array.of(OPENING_BRACE), flags = 0; ; ) {
      this.#call('query', encodeRange(from, Uint8Array.of(OPENING_BRACE + 1), 1, flags));
      if (words[0] !== KV_OK || words[1] === 0) break;
      from = bytes.slice(keyAt, keyAt + words[PAGE_HEADER_BYTES >> 2]);
      const end = from.indexOf(CLOSING_BRACE);
      flags = end > 1 ? 0 : RANGE_AFTER;
      if (end <= 1) continue;
      const key = decoder.decode(from.subarray(1, end));
      this.begin(key, logTimeMs, true);
      visit(key);
      from = from.slice(0, end + 1);
      from[end] += 1;
    }
    this.#writesAtOnce = false;
    this.#isWritable = false;
  }

  /** Encodes the pending writes; undefined if there are none. Throws if they are too large, with nothing written. */
  prepare(): Uint8Array | undefined {
    this.#isWritable = false;
    if (this.#writes.size === 0) return undefined;
    const command = encodeAtomic([], [...this.#writes.values()]);
    if (command.length <= WRITE_BYTES_MAX) return command;
    throw new RangeError(`The command writes ${command.length} bytes, and the limit is ${WRITE_BYTES_MAX}. Split it.`);
  }

  /** Applies what `prepare` returned, and returns a digest of the writes for comparison between replicas. */
  commit(command: Uint8Array): number {
    this.#call('apply', command);
    const { request, reply } = this.#buffers;
    if (reply.words[0] !== KV_OK)
      throw new Error(`The kv machine answered a transaction with status ${reply.words[0]}.`);
    return mixReply(0, request.words, 0, command.length, 0);
  }

  #call(method: 'apply' | 'query', payload: Uint8Array): void {
    const { request, reply } = this.#buffers;
    request.bytes.set(payload);
    request.offset = 0;
    request.length = payload.length;
    this.#kv[method](request, reply);
  }

  #decode<Value>(bytes: Uint8Array | undefined): Value | undefined {
    return bytes === undefined ? undefined : (this.#codec.decode(bytes) as Value);
  }

  #key(name: string): Uint8Array {
    if (typeof name !== 'string' || /\p{Surrogate}/u.test(name))
      throw new TypeError(`Invalid key: expected a well-formed string, got ${String(name)}.`);
    const key = encodeUtf8(this.#prefix + name);
    if (key.length <= KEY_BYTES_MAX) return key;
    throw new RangeError(`The key has ${key.length} bytes with its routing key, and the limit is ${KEY_BYTES_MAX}.`);
  }
}
