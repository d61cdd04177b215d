/**
 * Writes kv commands into one reused buffer, so that a call allocates no byte array. Strings are encoded in place. The
 * result is valid until the next command is written, and a `Sender` copies it before it returns. The formats are in
 * single-key.ts and layout.ts.
 */
import { highWord } from '../../../base/bits.ts';
import { SynodError } from '../../../base/errors.ts';
import { KEY_BYTES_MAX } from '../../../base/limits.ts';
import { ATOMIC_HEADER_BYTES, ITEM_HEADER_BYTES, ITEM_PUT, KV_ATOMIC } from './layout.ts';
import { KV_HEADER_BYTES } from './single-key.ts';

/** Bytes, or a string that stands for its UTF-8 encoding. */
export type Field = Uint8Array | string;

/** An `Item` whose key and value may be strings. */
export interface InlineItem {
  kind: number;
  key: Field;
  value?: Field | undefined;
  operand?: number;
  ttl?: number;
}

const INITIAL_BYTES = 1 << 16;
/** A buffer that grew beyond this size for one command is released by the next. */
const KEPT_BYTES_MAX = 1 << 22;
/** Views up to this length are cached. For a longer command, creating the view is a small part of the cost. */
const CACHED_VIEW_BYTES = 2048;
/** Up to this length, a loop is faster than a call into Node. */
const LOOP_LENGTH_MAX = 24;
const UTF8_BYTES_PER_UNIT = 3;
const LONE_SURROGATE = /\p{Surrogate}/u;

class CommandWriter {
  #bytes = new Uint8Array(0);
  #buffer = Buffer.alloc(0);
  #words = new Int32Array(0);
  #views: (Uint8Array | undefined)[] = [];

  /** A put, get or delete without a TTL. Throws ERR_SYNOD_KEY for an invalid key. */
  singleKey(op: number, key: Field, value: Field): Uint8Array {
    this.#begin();
    const keyLength = this.#key(key, KV_HEADER_BYTES);
    const valueAt = this.#pad(KV_HEADER_BYTES + keyLength);
    const valueLength = this.#field(value, valueAt);
    this.#words[0] = op | (keyLength << 8);
    this.#words[1] = 0;
    return this.#view(valueAt + valueLength);
  }

  /** One operation, applied if `check` is absent or holds. Throws ERR_SYNOD_KEY for an invalid key. */
  conditional(check: InlineItem | undefined, operation: InlineItem): Uint8Array {
    this.#begin();
    const at = check === undefined ? ATOMIC_HEADER_BYTES : this.#item(check, ATOMIC_HEADER_BYTES);
    const end = this.#item(operation, at);
    const words = this.#words;
    words[0] = KV_ATOMIC;
    words[1] = check === undefined ? 0 : 1;
    words[2] = 1;
    words[3] = 0;
    return this.#view(end);
  }

  /** Returns the offset after the item. */
  #item({ kind, key, value, operand = 0, ttl = 0 }: InlineItem, at: number): number {
    const keyLength = this.#key(key, at + ITEM_HEADER_BYTES);
    const valueAt = this.#pad(at + ITEM_HEADER_BYTES + keyLength);
    const valueLength = this.#field(kind === ITEM_PUT ? (value as Field) : (value ?? ''), valueAt);
    const words = this.#words;
    const word = at >> 2;
    words[word] = kind | (keyLength << 8);
    words[word + 1] = valueLength;
    words[word + 2] = operand;
    words[word + 3] = highWord(operand);
    words[word + 4] = ttl;
    words[word + 5] = highWord(ttl);
    return this.#pad(valueAt + valueLength);
  }

  #key(key: Field, at: number): number {
    const length = this.#field(key, at);
    if (length === 0 || length > KEY_BYTES_MAX)
      throw new SynodError('ERR_SYNOD_KEY', `A key has 1 to ${KEY_BYTES_MAX} bytes; this one has ${length}.`);
    // UTF-8 encodes every lone surrogate as U+FFFD, so distinct keys would collide.
    if (length !== key.length && LONE_SURROGATE.test(key as string))
      throw new SynodError('ERR_SYNOD_KEY', 'Invalid key: it contains half of a surrogate pair.');
    return length;
  }

  /** Returns the number of bytes written. */
  #field(field: Field, at: number): number {
    if (typeof field !== 'string') {
      if (!ArrayBuffer.isView(field) || field.BYTES_PER_ELEMENT !== 1)
        throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid value: a codec must return a Uint8Array.');
      this.#reserve(at + field.length);
      this.#bytes.set(field, at);
      return field.length;
    }
    const { length } = field;
    this.#reserve(at + UTF8_BYTES_PER_UNIT * length);
    if (length > LOOP_LENGTH_MAX) return this.#buffer.write(field, at);
    const bytes = this.#bytes;
    for (let i = 0; i < length; i++) {
      const code = field.charCodeAt(i);
      if (code > 0x7f) return this.#buffer.write(field, at);
      bytes[at + i] = code;
    }
    return length;
  }

  /** Writes zeros up to the next multiple of 4, and returns that offset. */
  #pad(from: number): number {
    let at = from;
    while ((at & 3) !== 0) this.#bytes[at++] = 0;
    return at;
  }

  #begin(): void {
    if (this.#bytes.length > KEPT_BYTES_MAX) this.#replace(new Uint8Array(INITIAL_BYTES));
  }

  /** Ensures capacity up to `end` and its padding, and keeps what is written. */
  #reserve(end: number): void {
    if (end + 4 <= this.#bytes.length) return;
    const bytes = new Uint8Array(INITIAL_BYTES * (Math.floor((end + 4) / INITIAL_BYTES) + 1));
    bytes.set(this.#bytes);
    this.#replace(bytes);
  }

  #replace(bytes: Uint8Array<ArrayBuffer>): void {
    this.#bytes = bytes;
    this.#buffer = Buffer.from(bytes.buffer);
    this.#words = new Int32Array(bytes.buffer);
    this.#views = new Array(CACHED_VIEW_BYTES + 1).fill(undefined);
  }

  #view(length: number): Uint8Array {
    if (length > CACHED_VIEW_BYTES) return this.#bytes.subarray(0, length);
    this.#views[length] ??= this.#bytes.subarray(0, length);
    return this.#views[length];
  }
}

/** The writer of this thread. */
export const commandWriter = new CommandWriter();
