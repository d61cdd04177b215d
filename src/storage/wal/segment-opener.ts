/**
 * Opens the segments of a WAL in order and before they are needed, so that a full disk is a recoverable state.
 *
 *   segment n half full ──ensure(n + 1)──▶ device.openAhead ──true──────▶ open for submissions
 *                                                           ──false─────▶ in progress: poll in the next iteration
 *                                                           ──disk full─▶ retry every SPACE_RETRY_TICKS
 *
 * If the disk is full, the remaining half segment takes the commands in flight and then only hard state, so elections
 * continue (S14).
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES, SPACE_RETRY_TICKS } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { type LogIdentity, writeSegmentHeader } from './headers.ts';
import type { WalDevice } from './wal.ts';

/** The header fields that all segments of an incarnation share. */
export interface Incarnation {
  identity: LogIdentity;
  incarnation: number;
  /** Highest segment generation written so far. */
  generation: number;
  /** Data of older incarnations at or after this position is void (S11). */
  cut: LogPosition;
  /** True if durable records from before this incarnation were lost (S12). */
  hasLostState: boolean;
}

/** Indices into `#numbers`. */
const OPENED = 0;
/** The base of the segment that has been requested and whose header is in `#block`; NONE if there is no request. */
const ASKED = 1;
const GENERATION = 2;
const NUMBERS = 3;

const NONE = -1;

export class SegmentOpener {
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
    this.#numbers[ASKED] = NONE;
    this.#numbers[GENERATION] = incarnation.generation;
  }

  /** Blocks until the incarnation's first segment, and with it the cut, is durable (S11). */
  openFirst(base: LogPosition): void {
    assert(this.#numbers[OPENED] === NONE, 'a log must be opened only once');
    this.#ask(base, this.#incarnation.hasLostState);
    this.#device.openSegment(base, this.#block);
    this.#finish(base);
  }

  /** Requests the segment at `base`, which is at most one past the newest open one. Returns true once it is open. */
  ensure(base: LogPosition): boolean {
    if (base <= this.#numbers[OPENED]) return true;
    assert(base === this.#numbers[OPENED] + LOG_SEGMENT_BYTES, 'segments must be opened in order');
    if (this.#waitTicks > 0) return false;
    if (this.#numbers[ASKED] !== base) this.#ask(base, false);
    if (!this.#tryAhead(base)) return false;
    this.#finish(base);
    return true;
  }

  /** Requests the next segment, unless one is already open beyond `filling`, the base of the segment being filled. */
  goOn(filling: LogPosition): void {
    const opened = this.#numbers[OPENED];
    if (opened <= filling) this.ensure(opened + LOG_SEGMENT_BYTES);
  }

  /** The number of the newest open segment; NONE before the first. */
  get openedSegment(): number {
    return this.#openedSegment;
  }

  /** True while the disk has no space for the next segment. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** Counts down to the next retry on a full disk. */
  tick(): void {
    if (this.#waitTicks > 0) this.#waitTicks -= 1;
  }

  #ask(base: LogPosition, hasLostState: boolean): void {
    const { identity, incarnation, cut } = this.#incarnation;
    const generation = this.#numbers[GENERATION] + 1;
    writeSegmentHeader(this.#words, identity, generation, incarnation, base, cut, hasLostState);
    this.#numbers[ASKED] = base;
  }

  #finish(base: LogPosition): void {
    this.#numbers[GENERATION] += 1;
    this.#numbers[OPENED] = base;
    this.#openedSegment = base / LOG_SEGMENT_BYTES;
    this.#numbers[ASKED] = NONE;
    this.#isFull = false;
  }

  /**
   * A permanent failure is reported by the device's `error()`. Any other error is treated as a full disk and retried.
   */
  #tryAhead(base: LogPosition): boolean {
    try {
      return this.#device.openAhead(base, this.#block);
    } catch (error) {
      if (!(error instanceof SynodError)) throw error;
      this.#isFull = this.#device.error() === 0;
      this.#waitTicks = SPACE_RETRY_TICKS;
      return false;
    }
  }
}
