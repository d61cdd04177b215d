/**
 * The in-memory tail of the WAL: its newest segments in shared memory (S23). The device, the transport and `apply` read
 * records from it without copying.
 *
 *   segment n (positions n * S … (n + 1) * S) ──▶ chunk n % chunks.length        S = LOG_SEGMENT_BYTES
 *
 * A chunk is reused only when all of it is durable, and its old segment is then read from the device. An in-memory WAL
 * uses memory-chunks.ts instead.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';

export class TailCache {
  readonly chunks: readonly SharedArrayBuffer[];
  readonly bytes: readonly Uint8Array[];
  readonly words: readonly Int32Array[];
  /** The position of each chunk's first byte; -1 while the chunk is unused. */
  readonly #bases: Float64Array;
  /** For each chunk, the position up to which the WAL must be durable before the chunk is reused. */
  readonly #ends: Float64Array;

  constructor(chunks: readonly SharedArrayBuffer[]) {
    assert(chunks.length >= 2, 'the tail cache needs at least two chunks');
    for (const chunk of chunks) assert(chunk.byteLength >= LOG_SEGMENT_BYTES, 'a chunk must hold one segment');
    this.chunks = chunks;
    this.bytes = chunks.map((chunk) => new Uint8Array(chunk, 0, LOG_SEGMENT_BYTES));
    this.words = chunks.map((chunk) => new Int32Array(chunk, 0, LOG_SEGMENT_BYTES / 4));
    this.#bases = new Float64Array(chunks.length).fill(-1);
    this.#ends = new Float64Array(chunks.length);
  }

  /** Returns the chunk that holds `position` while it is resident. */
  chunkOf(position: LogPosition): number {
    return Math.floor(position / LOG_SEGMENT_BYTES) % this.chunks.length;
  }

  /** True until the segment of `position` is evicted by a newer one. */
  isResident(position: LogPosition): boolean {
    const segment = Math.floor(position / LOG_SEGMENT_BYTES);
    return this.#bases[segment % this.chunks.length] === segment * LOG_SEGMENT_BYTES;
  }

  /** True if the chunk for the segment at `base` holds only durable data and can be reused. */
  canEnter(base: LogPosition, durablePosition: LogPosition): boolean {
    const segment = Math.floor(base / LOG_SEGMENT_BYTES);
    return this.#ends[segment % this.chunks.length] <= durablePosition;
  }

  /** Assigns the segment at `base` to its chunk, evicting the previous one. Returns the chunk's index. */
  enter(base: LogPosition, durablePosition: LogPosition): number {
    assert(base % LOG_SEGMENT_BYTES === 0, 'a segment must start at a multiple of the segment size');
    assert(this.canEnter(base, durablePosition), 'a chunk may be reused only when all of it is durable');
    const chunk = this.chunkOf(base);
    assert(this.#bases[chunk] < base, 'segments must be entered in order');
    this.#bases[chunk] = base;
    this.#ends[chunk] = base;
    return chunk;
  }

  /** Records that the first `end` bytes of `chunk` are in use. */
  extend(chunk: number, end: number): void {
    assert(end > 0, 'the end must not precede the start of the chunk');
    assert(end <= LOG_SEGMENT_BYTES, 'the end must be inside the chunk');
    this.#ends[chunk] = this.#bases[chunk] + end;
  }
}
