/**
 * How much may be on its way to a replica that catches up, and how long an answer is awaited: as the way between the two allows. Slots are those
 * of values; to the sender of a snapshot each part is one.
 *
 *   slots under way:  doubled per round trip ──loss──▶ few again, doubled up to half of what was too much, then an eighth more per round trip
 *
 * What is under way is bounded by bytes too, so that neither the ring of the member that answers nor the link behind it overflows. A far member
 * may have more under way than a near one: the link holds it.
 * @hot
 */

import { assert } from '../base/assert.ts';
import { PEER_RING_BYTES, VALUE_BYTES_MAX } from '../base/limits.ts';
import { RetryTimeout } from '../base/retry-timeout.ts';

/** Slots of one question: what a member serves at once. */
export const FETCH_SLOTS_MAX = 16;
/** Slots under way at most for each tick of the way: the member that serves them may have to read each from its disk, and leads perhaps. */
export const FETCH_SLOTS_PER_TICK = 64;
/** Ticks without progress after which a gap is taken for a loss: longer than a busy thread is kept from its turn. */
export const STUCK_TICKS = 5;
/** An answer is awaited for so long at most: twice the longest way there and back. */
const PATIENCE_TICKS_MAX = 128;
/** Bytes that one question may bring, and that may be under way for each STUCK_TICKS of the way: parts of a peer ring. */
const QUESTION_BYTES = PEER_RING_BYTES / 4;
const WINDOW_BYTES = PEER_RING_BYTES / 2;
/** The largest value of late counts for the next ones: it fades by a sixteenth per value. */
const FADING = 1 / 16;

export class FetchWindow {
  /** Slots that may be under way now. */
  #slots = FETCH_SLOTS_MAX;
  /** Up to it `#slots` grows with every slot that comes. */
  #steepBelow = Number.POSITIVE_INFINITY;
  readonly #wait = new RetryTimeout(STUCK_TICKS, PATIENCE_TICKS_MAX);
  /** Ticks of the fastest answer of this catch-up: it did not wait behind others. */
  #wayTicks = 0;
  /** Bytes of a value, as to be expected. */
  #valueBytes = 0;

  /** Slots that one question asks for. */
  get question(): number {
    const fitting = Math.floor(QUESTION_BYTES / (this.#valueBytes + 1));
    return fitting < 1 ? 1 : fitting < FETCH_SLOTS_MAX ? fitting : FETCH_SLOTS_MAX;
  }

  /** Slots that may be under way in all. */
  get window(): number {
    const ways = 1 + Math.floor(this.#wayTicks / STUCK_TICKS);
    const fitting = Math.floor((ways * WINDOW_BYTES) / (this.#valueBytes + 1));
    const slots = fitting < this.#slots ? fitting : Math.floor(this.#slots);
    return slots < 1 ? 1 : slots;
  }

  /** Ticks without progress after which what is under way counts as lost. */
  get patience(): number {
    return this.#wait.time;
  }

  /** Another catch-up begins; the way is as long as it was. */
  begin(): void {
    this.#slots = FETCH_SLOTS_MAX;
    this.#steepBelow = Number.POSITIVE_INFINITY;
    this.#wait.begin();
    this.#wayTicks = this.#wait.answerTime;
  }

  /** An answer came `ticks` after its question. */
  answered(ticks: number): void {
    this.#wait.answered(ticks);
    if (ticks < this.#wayTicks || this.#wayTicks === 0) this.#wayTicks = ticks;
  }

  /** A value of `bytes` came. */
  measure(bytes: number): void {
    assert(bytes <= VALUE_BYTES_MAX, 'no value is larger than the largest');
    const faded = this.#valueBytes * (1 - FADING);
    this.#valueBytes = bytes > faded ? bytes : faded;
  }

  /** So many slots are settled that were missing: as many and more may follow. */
  progress(slots: number): void {
    assert(slots > 0, 'progress is forward');
    this.#slots += this.#slots < this.#steepBelow ? slots : slots / 8;
    const most = FETCH_SLOTS_PER_TICK * (1 + this.#wayTicks);
    if (this.#slots > most) this.#slots = most;
  }

  /** What was under way did not come. */
  lost(): void {
    // So few were not too many: the way is longer than was thought, or nobody is there.
    if (this.#slots >= 2 * FETCH_SLOTS_MAX) this.#steepBelow = this.#slots / 2;
    this.#slots = FETCH_SLOTS_MAX;
    this.#wait.lost();
  }
}
