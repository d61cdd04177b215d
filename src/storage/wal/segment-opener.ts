/**
 * Opens the segments of a WAL in order and before they are needed, so that a full disk is noticed while the current
 * segment still has space.
 *
 *   segment n half full ──ensure(n + 1)──▶ device.openAhead ──true──────▶ open for submissions
 *                                                           ──false─────▶ in progress: poll in the next iteration
 *                                                           ──disk full─▶ retry every SPACE_RETRY_TICKS
 *
 * If the disk is full, the remaining half of the current segment first stores the commands in flight, and after that
 * only Paxos hard state such as promises, so that elections still work (rule S14).
 *
 * The first segment of a run starts with FIRST_STEP_BYTES, so that a small log starts quickly and stays small. It grows
 * to its full size in the same way: early, in the background, and with a reserve if the disk is full.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES, SPACE_RETRY_TICKS } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { type LogIdentity, writeSegmentHeader } from './headers.ts';
import type { WalDevice } from './wal.ts';

/**
 * The header fields that all segments of one incarnation have in common. An incarnation is one run of the WAL writer,
 * from opening until it is closed or crashes.
 */
export interface Incarnation {
  identity: LogIdentity;
  incarnation: number;
  /** The highest generation number written so far. The number increases with every segment header. */
  generation: number;
  /**
   * The position at which recovery found the end of the WAL. Data that earlier runs wrote at or after it is invalid
   * (rule S11).
   */
  cut: LogPosition;
  /** True if durable records had been lost when the WAL was opened for this run (rule S12). */
  hasLostState: boolean;
  /** Called with the durable extent of the segment files, before anything is written to a new part of them. */
  extent?: { raise(end: LogPosition): void } | undefined;
  /** Takes the retired segments (storage/rewind). `giveUp` returns true if it has freed space. */
  rewind?: { keepSegment(base: LogPosition): void; giveUp(): boolean } | undefined;
}

/**
 * Indices into the Float64Array `#numbers`. The entry OPENED holds the WAL position at which the newest open segment
 * starts.
 */
const OPENED = 0;
/**
 * The index of the entry that holds the start position of the segment that is being opened, or NONE if no segment is
 * being opened. That segment's header is in `#block`.
 */
const REQUESTED = 1;
const GENERATION = 2;
const NUMBERS = 3;

const NONE = -1;

export const FIRST_STEP_BYTES = 1 << 21;
/** The first segment starts to grow once it is filled to this offset. Any value that starts below it still fits. */
export const GROW_OFFSET = 1 << 19;
/** If it cannot grow, values must end below this offset. The rest is the reserve for hard state. */
export const FIRST_VALUES_END = 3 << 18;

export class SegmentOpener {
  /** True until the first segment has its full size. No later segment is opened before that. */
  isSmall = false;
  readonly #device: WalDevice;
  readonly #incarnation: Incarnation;
  readonly #numbers = new Float64Array(NUMBERS);
  readonly #block: Uint8Array;
  readonly #words: Int32Array;
  #openedSegment = NONE;
  #isFull = false;
  #waitTicks = 0;

  constructor(device: WalDevice, incarnation: Incarnation) {
    this.#device = device;
    this.#incarnation = incarnation;
    this.#block = new Uint8Array(new SharedArrayBuffer(LOG_BLOCK_BYTES));
    this.#words = new Int32Array(this.#block.buffer);
    this.#numbers[OPENED] = NONE;
    this.#numbers[REQUESTED] = NONE;
    this.#numbers[GENERATION] = incarnation.generation;
  }

  /**
   * Opens the first segment after recovery, and blocks until its header is durable. That header records where the
   * recovered data ends (rule S11).
   */
  openFirst(base: LogPosition): void {
    assert(this.#numbers[OPENED] === NONE, 'a log must be opened only once');
    this.#request(base, this.#incarnation.hasLostState);
    if (this.#device.openSmall === undefined) this.#device.openSegment(base, this.#block);
    else this.isSmall = this.#device.openSmall(base, this.#block, FIRST_STEP_BYTES) < LOG_SEGMENT_BYTES;
    this.#finish(base);
  }

  /**
   * Starts or continues opening the segment that begins at `base`, and returns true once it is open. Segments must be
   * opened in order, without skipping any.
   */
  ensure(base: LogPosition): boolean {
    if (base <= this.#numbers[OPENED]) return true;
    assert(base === this.#numbers[OPENED] + LOG_SEGMENT_BYTES, 'segments must be opened in order');
    if (this.#waitTicks > 0 || (this.isSmall && !this.grow())) return false;
    if (this.#numbers[REQUESTED] !== base) this.#request(base, false);
    if (!this.#attempt(base)) return false;
    this.#finish(base);
    return true;
  }

  /**
   * Starts or continues opening the next segment, unless that segment is already open. `filling` is the start position
   * of the segment that is being filled.
   */
  goOn(filling: LogPosition): void {
    const opened = this.#numbers[OPENED];
    if (opened <= filling) this.ensure(opened + LOG_SEGMENT_BYTES);
  }

  /** Starts or continues growing the first segment, and returns true once it has its full size. */
  grow(): boolean {
    assert(this.isSmall, 'only a small segment can grow');
    if (this.#waitTicks > 0 || !this.#attempt(this.#numbers[OPENED])) return false;
    this.isSmall = false;
    this.#incarnation.extent?.raise(this.#numbers[OPENED] + LOG_SEGMENT_BYTES);
    this.#isFull = false;
    return true;
  }

  /** The number of the newest open segment, or NONE if no segment has been opened yet. */
  get openedSegment(): number {
    return this.#openedSegment;
  }

  /** True while the disk has no space for the next segment. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /**
   * Counts down the ticks until the next attempt to open a segment, after an attempt failed because the disk was full.
   */
  tick(): void {
    if (this.#waitTicks > 0) this.#waitTicks -= 1;
  }

  #request(base: LogPosition, hasLostState: boolean): void {
    const { identity, incarnation, cut } = this.#incarnation;
    const generation = this.#numbers[GENERATION] + 1;
    writeSegmentHeader(this.#words, identity, generation, incarnation, base, cut, hasLostState);
    this.#numbers[REQUESTED] = base;
  }

  #finish(base: LogPosition): void {
    this.#incarnation.extent?.raise(base + (this.isSmall ? FIRST_STEP_BYTES : LOG_SEGMENT_BYTES));
    this.#numbers[GENERATION] += 1;
    this.#numbers[OPENED] = base;
    this.#openedSegment = base / LOG_SEGMENT_BYTES;
    this.#numbers[REQUESTED] = NONE;
    this.#isFull = false;
  }

  /**
   * Asks the device to open or grow the segment at `base`, and returns true once that is done. A permanent failure is reported by
   * the device's `error()`. Any other error is treated as a full disk and retried.
   */
  #attempt(base: LogPosition): boolean {
    try {
      if (this.isSmall) return this.#device.grow?.(base, FIRST_STEP_BYTES) === true;
      return this.#device.openAhead(base, this.#block);
    } catch (error) {
      if (!(error instanceof SynodError)) throw error;
      if (this.#device.error() === 0 && this.#incarnation.rewind?.giveUp() === true) return this.#attempt(base);
      this.#isFull = this.#device.error() === 0;
      this.#waitTicks = SPACE_RETRY_TICKS;
      return false;
    }
  }
}
