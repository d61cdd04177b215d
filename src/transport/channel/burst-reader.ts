/**
 * Splits a socket's byte stream into bursts. It reads one burst at a time into a buffer that is allocated once.
 *
 *   chunk ─▶ header (32 bytes) ─ validated ─▶ body ─▶ shared buffer ─ checksum ─▶ isComplete
 *
 * The checksum is verified after the body has been copied out of the socket's memory (rule S24).
 */

import type { Reason } from '../../api/status/link-reasons.ts';
import { assert } from '../../base/assert.ts';
import { align } from '../../base/bits.ts';
import { NOTE_BYTES_MAX } from '../../base/limits.ts';
import type { BulkCopy } from '../../platform/memory/bulk-copy.ts';
import { countShared } from '../../platform/memory/gc-pressure.ts';
import { BURST_HEADER_BYTES, BurstValidator, burstBytesMax } from './burst.ts';

/**
 * From this size on, bytes are copied with `Buffer.fill`, which calls memcpy. `set` writes to shared memory one word at
 * a time, or one byte at a time if a TCP segment has ended at an odd offset.
 */
const MEMCPY_BYTES_MIN = 1024;

export class BurstReader {
  /** The header of the current burst. It is valid while `isComplete` is true. */
  readonly header: BurstValidator;
  /** The body of the current burst, starting at offset 0. */
  readonly body: Uint8Array;
  readonly bodyWords: Int32Array;
  isComplete = false;
  /**
   * How the received data violated the protocol, or undefined if it has not. After a violation, no more bytes are read.
   */
  violation: Reason | undefined = undefined;
  /** A chunk in shared memory, from which the addon copies without allocation. */
  sharedChunk: Uint8Array | undefined = undefined;
  readonly #bodyBuffer: Buffer;
  readonly #bulk: BulkCopy;
  #headerFilled = 0;
  #bodyFilled = 0;

  constructor(link: number, lane: number, bulk: BulkCopy) {
    this.header = new BurstValidator(link, lane);
    const memory = new SharedArrayBuffer(align(Math.max(burstBytesMax(lane), NOTE_BYTES_MAX), 64));
    countShared(memory.byteLength);
    this.body = new Uint8Array(memory);
    this.#bodyBuffer = Buffer.from(memory);
    this.bodyWords = new Int32Array(memory);
    this.#bulk = bulk;
  }

  /**
   * Consumes the received bytes in `chunk`, starting at `offset`, until a burst (header and body) is complete or `end`
   * is reached. Returns the offset of the first unconsumed byte.
   */
  take(chunk: Uint8Array, offset: number, end = chunk.length): number {
    assert(!this.isComplete, 'a burst must be consumed before the next is read');
    assert(offset >= 0 && offset <= end && end <= chunk.length, 'the offset must be inside the chunk');
    let at = offset;
    if (this.violation === undefined && this.#headerFilled < BURST_HEADER_BYTES) at = this.#takeHeader(chunk, at, end);
    if (this.violation === undefined && this.#headerFilled === BURST_HEADER_BYTES) at = this.#takeBody(chunk, at, end);
    return at;
  }

  /** Discards the current burst, so that the next one can be read. */
  next(): void {
    assert(this.isComplete, 'only a complete burst can be consumed');
    this.isComplete = false;
    this.#headerFilled = 0;
    this.#bodyFilled = 0;
  }

  #takeHeader(chunk: Uint8Array, offset: number, end: number): number {
    const size = Math.min(BURST_HEADER_BYTES - this.#headerFilled, end - offset);
    const target = this.header.bytes;
    for (let i = 0; i < size; i++) target[this.#headerFilled + i] = chunk[offset + i];
    this.#headerFilled += size;
    if (this.#headerFilled === BURST_HEADER_BYTES) this.violation = this.header.violation();
    return offset + size;
  }

  #takeBody(chunk: Uint8Array, offset: number, end: number): number {
    const { length } = this.header;
    assert(length <= this.body.length, 'a validated length must fit the receive buffer');
    const size = Math.min(length - this.#bodyFilled, end - offset);
    const at = this.#bodyFilled;
    if (chunk === this.sharedChunk) this.#bulk.copy(chunk, offset, this.body, at, size);
    else if (size < MEMCPY_BYTES_MIN) this.body.set(chunk.subarray(offset, offset + size), at);
    else this.#bodyBuffer.fill(chunk.subarray(offset, offset + size), at, at + size);
    this.#bodyFilled += size;
    if (this.#bodyFilled === length) {
      if (this.#bulk.crc32c(this.body, 0, length) === this.header.bodyCrc) this.isComplete = true;
      else this.violation = 'checksum';
    }
    return offset + size;
  }
}
