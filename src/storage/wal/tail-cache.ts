/**
 * The in-memory tail of the WAL: its newest segments, each in one chunk of shared memory (rule S23). The device, the
 * transport and the state machine read records from the chunks without copying.
 *
 *   segment n (positions n * S … (n + 1) * S) ──▶ chunk n % chunks.length        S = LOG_SEGMENT_BYTES
 *
 * A chunk is reused only when all of its contents are durable. The segment that it held must from then on be read from
 * the device. An in-memory WAL uses memory-chunks.ts instead.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';

export class TailCache {
  readonly chunks: readonly SharedArrayBuffer[];
  readonly bytes: readonly Uint8Array[];
  readonly words: readonly Int32Array[];
  /** For each memory chunk, the WAL position of its first byte; -1 while the chunk is unused. */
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

  /**
   * Returns the index of the memory chunk that holds the WAL position `position`, provided that its segment is still
   * cached.
   */
  chunkOf(position: LogPosition): number {
    return Math.floor(position / LOG_SEGMENT_BYTES) % this.chunks.length;
  }

  /**
   * Returns true if the segment that contains `position` is still cached in memory, and false once a newer segment has
   * evicted it.
   */
  isResident(position: LogPosition): boolean {
    const segment = Math.floor(position / LOG_SEGMENT_BYTES);
    return this.#bases[segment % this.chunks.length] === segment * LOG_SEGMENT_BYTES;
  }

  /**
   * Returns true if the segment that starts at `base` can be cached now. That requires that all data in the memory
   * chunk that it would overwrite is durable.
   */
  canEnter(base: LogPosition, durablePosition: LogPosition): boolean {
    const segment = Math.floor(base / LOG_SEGMENT_BYTES);
    return this.#ends[segment % this.chunks.length] <= durablePosition;
  }

  /**
   * Starts caching the segment that begins at `base`, and evicts the older segment that occupied the same memory chunk.
   * Returns the index of that chunk.
   */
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
