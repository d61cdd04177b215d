/**
 * Maps the segments of an in-memory WAL to chunks of memory. The table is in the shared buffer `control`, which
 * outlives the worker, so that a replacement worker finds the records (rule S4).
 *
 *   control   Float64: | END | FIRST | chunk of segment n at n % chunks | … |
 *
 * The most recently freed chunk is reused first, so a WAL that is regularly truncated keeps using the same few chunks
 * and leaves the others untouched.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { VOLATILE_TABLE } from '../../platform/memory/volatile-memory.ts';

/** The index of the field that holds the WAL position just after the last complete record. */
const END = 0;
/** The index of the field that holds the start position of the oldest retained segment. */
const FIRST = 1;

export class MemoryChunks {
  readonly bytes: readonly Uint8Array[];
  readonly words: readonly Int32Array[];
  readonly #control: Float64Array;
  readonly #free: Int32Array;
  #freeCount = 0;
  /** The WAL position at which the newest segment starts. */
  readonly #last = new Float64Array(1);

  constructor(chunks: readonly SharedArrayBuffer[], control: SharedArrayBuffer) {
    assert(chunks.length >= 1, 'an in-memory log needs at least one chunk');
    assert(
      control.byteLength >= (VOLATILE_TABLE + chunks.length) * 8,
      'the control block must have an entry for each chunk',
    );
    for (const chunk of chunks) assert(chunk.byteLength >= LOG_SEGMENT_BYTES, 'a chunk must hold one segment');
    this.bytes = chunks.map((chunk) => new Uint8Array(chunk, 0, LOG_SEGMENT_BYTES));
    this.words = chunks.map((chunk) => new Int32Array(chunk, 0, LOG_SEGMENT_BYTES / 4));
    this.#control = new Float64Array(control);
    this.#free = new Int32Array(chunks.length);
    this.#adopt();
  }

  /**
   * Takes over the segments that the previous worker left, from the oldest retained one to the one with the last
   * record, and marks all other memory chunks as free. Any later segment holds no record yet.
   */
  #adopt(): void {
    const end = this.#control[END];
    const used = new Set<number>();
    this.#last[0] = end === 0 ? 0 : Math.floor((end - 1) / LOG_SEGMENT_BYTES) * LOG_SEGMENT_BYTES;
    if (end > 0)
      for (let base = this.#control[FIRST]; base <= this.#last[0]; base += LOG_SEGMENT_BYTES)
        used.add(this.chunkOf(base));
    for (let chunk = this.bytes.length - 1; chunk >= 0; chunk--) if (!used.has(chunk)) this.#give(chunk);
    if (end === 0) this.#take(0);
  }

  get end(): LogPosition {
    return this.#control[END];
  }

  set end(position: LogPosition) {
    this.#control[END] = position;
  }

  get first(): LogPosition {
    return this.#control[FIRST];
  }

  /** The WAL position at which the newest segment starts. */
  get last(): LogPosition {
    return this.#last[0];
  }

  get hasFree(): boolean {
    return this.#freeCount > 0;
  }

  chunkOf(position: LogPosition): number {
    return this.#control[VOLATILE_TABLE + (Math.floor(position / LOG_SEGMENT_BYTES) % this.bytes.length)];
  }

  /** Starts the next segment in a free memory chunk, and returns the index of that chunk. */
  enterNext(): number {
    this.#last[0] += LOG_SEGMENT_BYTES;
    return this.#take(this.#last[0]);
  }

  /** Frees the chunk of the oldest segment. */
  retireFirst(): void {
    assert(this.#control[FIRST] < this.#last[0], 'the current segment must not be released');
    const chunk = this.chunkOf(this.#control[FIRST]);
    // Advance the WAL's start position before freeing the chunk. If the worker dies between the two steps, the
    // replacement worker finds the chunk unused and frees it.
    this.#control[FIRST] += LOG_SEGMENT_BYTES;
    this.#give(chunk);
  }

  #take(base: LogPosition): number {
    assert(this.#freeCount > 0, 'a new segment must have a free chunk');
    this.#freeCount -= 1;
    const chunk = this.#free[this.#freeCount];
    this.#control[VOLATILE_TABLE + ((base / LOG_SEGMENT_BYTES) % this.bytes.length)] = chunk;
    return chunk;
  }

  #give(chunk: number): void {
    this.#free[this.#freeCount] = chunk;
    this.#freeCount += 1;
  }
}
