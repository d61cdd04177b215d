/**
 * A reused buffer in which a call encodes its payload, so that the call allocates no byte array. The payload is valid
 * until the next `begin`, and a `Sender` copies it before returning. No application code may run between encoding and
 * sending, because it could make another call and overwrite the buffer.
 */
import { SynodError } from '../base/errors.ts';

/** A part of a payload, such as a key or a value. It is given as bytes, or as a string that is written as UTF-8. */
export type Field = Uint8Array | string;

const INITIAL_BYTES = 1 << 16;
/** If the buffer grew beyond this size for a large payload, the next `begin` replaces it with a small buffer. */
const KEPT_BYTES_MAX = 1 << 22;
/**
 * Typed-array views of the buffer are cached for payloads of up to this length. For a longer payload, creating a new
 * view is only a small part of the total cost.
 */
const CACHED_VIEW_BYTES = 2048;
/** For strings up to this length, copying the characters in a loop is faster than `Buffer.write`. */
const LOOP_LENGTH_MAX = 24;
const UTF8_BYTES_PER_UNIT = 3;

export class StagingBuffer {
  /** `bytes` and `words` are views of the same memory. Both are replaced when the buffer grows. */
  bytes = new Uint8Array(0);
  words = new Int32Array(0);
  #buffer = Buffer.alloc(0);
  #views: (Uint8Array | undefined)[] = [];

  /**
   * Prepares the buffer for a new payload. Afterwards the buffer has at least 64 KiB, so the caller can write a header
   * without checking for space.
   */
  begin(): void {
    const { length } = this.bytes;
    if (length === 0 || length > KEPT_BYTES_MAX) this.#replace(new Uint8Array(INITIAL_BYTES));
  }

  /** Writes a field at offset `at`, and returns its length in bytes. */
  write(field: Field, at: number): number {
    if (typeof field !== 'string') {
      if (!ArrayBuffer.isView(field) || field.BYTES_PER_ELEMENT !== 1)
        throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid value: a codec must return a Uint8Array.');
      this.#reserve(at + field.length);
      this.bytes.set(field, at);
      return field.length;
    }
    const { length } = field;
    this.#reserve(at + UTF8_BYTES_PER_UNIT * length);
    if (length > LOOP_LENGTH_MAX) return this.#buffer.write(field, at);
    const { bytes } = this;
    for (let i = 0; i < length; i++) {
      const code = field.charCodeAt(i);
      if (code > 0x7f) return this.#buffer.write(field, at);
      bytes[at + i] = code;
    }
    return length;
  }

  /** Writes zeros from the end of a field up to the next multiple of 4, and returns that offset. */
  pad(from: number): number {
    let at = from;
    while ((at & 3) !== 0) this.bytes[at++] = 0;
    return at;
  }

  /** Returns the first `length` bytes, without a copy. */
  view(length: number): Uint8Array {
    if (length > CACHED_VIEW_BYTES) return this.bytes.subarray(0, length);
    this.#views[length] ??= this.bytes.subarray(0, length);
    return this.#views[length];
  }

  /** Grows the buffer if it cannot hold `end` bytes plus padding. The bytes already written are kept. */
  #reserve(end: number): void {
    if (end + 4 <= this.bytes.length) return;
    const needed = INITIAL_BYTES * (Math.floor((end + 4) / INITIAL_BYTES) + 1);
    const bytes = new Uint8Array(Math.max(needed, 2 * this.bytes.length));
    bytes.set(this.bytes);
    this.#replace(bytes);
  }

  #replace(bytes: Uint8Array<ArrayBuffer>): void {
    this.bytes = bytes;
    this.#buffer = Buffer.from(bytes.buffer);
    this.words = new Int32Array(bytes.buffer);
    this.#views = new Array(CACHED_VIEW_BYTES + 1).fill(undefined);
  }
}
