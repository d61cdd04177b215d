/** Collects the chunks of a stream in one buffer. A list would cost an object per chunk, which may hold a single byte. */

import { borrowBuffer, returnBuffer } from './buffer-pool.ts';

const EMPTY: Buffer = Buffer.alloc(0);

export class GrowingBytes {
  length = 0;
  #buffer = EMPTY;
  readonly #expectedMax: number;
  readonly #isPooled: boolean;

  /** No room is set aside beyond `expectedMax` bytes. With `isPooled`, the result is borrowed (buffer-pool.ts). */
  constructor(expectedMax = Number.POSITIVE_INFINITY, isPooled = false) {
    this.#isPooled = isPooled;
    this.#expectedMax = expectedMax;
  }

  /** Appends a copy of `chunk`. */
  add(chunk: Uint8Array): void {
    const end = this.length + chunk.length;
    if (end > this.#buffer.length) this.reserve(Math.max(end, Math.min(2 * this.#buffer.length, this.#expectedMax)));
    this.#buffer.set(chunk, this.length);
    this.length = end;
  }

  /** Makes room for `bytes` in all, which spares the copies of growing step by step. */
  reserve(bytes: number): void {
    if (bytes <= this.#buffer.length) return;
    const grown = this.#isPooled ? borrowBuffer(bytes) : Buffer.allocUnsafe(bytes);
    this.#buffer.copy(grown, 0, 0, this.length);
    returnBuffer(this.#buffer);
    this.#buffer = grown;
  }

  /** Returns the bytes, and begins anew. */
  take(): Buffer {
    const bytes = this.length === this.#buffer.length ? this.#buffer : this.#buffer.subarray(0, this.length);
    this.#buffer = EMPTY;
    this.length = 0;
    return bytes;
  }
}
