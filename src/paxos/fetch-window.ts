/**
 * Flow control for a lagging replica that fetches log slots, modeled on TCP's congestion window. It limits the slots in
 * flight and sets the retry timeout. A snapshot sender uses it too, and counts each part of the snapshot as a slot.
 *
 * The window doubles every round trip. After a loss it restarts small, doubles up to half its former size, and then
 * grows by an eighth per round trip. The window is also limited in bytes, so that the responses do not overflow the
 * ring buffer through which the serving member sends them. The byte limit rises with the round-trip time, because a
 * longer link holds more data.
 * @hot
 */

import { assert } from '../base/assert.ts';
import { PEER_RING_BYTES, VALUE_BYTES_MAX } from '../base/limits.ts';
import { RetryTimeout } from '../base/retry-timeout.ts';

/** The most slots that one request asks for and one response serves. */
export const FETCH_SLOTS_MAX = 16;
/**
 * Caps the fetch window at this many slots for each tick of round-trip time. The cap limits the load on the serving
 * member, which may be the leader and may have to read each slot from disk.
 */
export const FETCH_SLOTS_PER_TICK = 64;
/**
 * A lagging replica starts fetching missing slots once its commit watermark has not moved for this many ticks. The
 * delay is longer than a thread's usual wait for a CPU, so that messages that are merely late trigger no fetch.
 */
export const STUCK_TICKS = 5;
/** The longest retry timeout, which is twice the longest supported round trip. */
const RETRY_TICKS_MAX = 128;
/**
 * `REQUEST_BYTES` is the most bytes that one request may ask for. `WINDOW_BYTES` is the most bytes in flight on a fast
 * link. That allowance is granted once more for every STUCK_TICKS ticks of round-trip time.
 */
const REQUEST_BYTES = PEER_RING_BYTES / 4;
const WINDOW_BYTES = PEER_RING_BYTES / 2;
/**
 * The size of future values is estimated as the largest size seen recently. That estimate shrinks by this fraction with
 * each value received.
 */
const SIZE_DECAY = 1 / 16;

export class FetchWindow {
  /** The number of slots that may currently be in flight, before the limit in bytes is applied. */
  #slots = FETCH_SLOTS_MAX;
  /** The slow-start threshold: below it, the window grows by one for each slot received. */
  #slowStartThreshold = Number.POSITIVE_INFINITY;
  readonly #wait = new RetryTimeout(STUCK_TICKS, RETRY_TICKS_MAX);
  /** The shortest response time since fetching began, in ticks. It estimates the round-trip time without queueing. */
  #roundTripTicks = 0;
  /** The estimated size in bytes of a fetched value, based on the largest recent values. */
  #valueBytes = 0;

  /** The number of slots to ask for in one request. */
  get slotsPerRequest(): number {
    const fitting = Math.floor(REQUEST_BYTES / (this.#valueBytes + 1));
    return fitting < 1 ? 1 : fitting < FETCH_SLOTS_MAX ? fitting : FETCH_SLOTS_MAX;
  }

  /** The number of slots that may be in flight. */
  get window(): number {
    const ways = 1 + Math.floor(this.#roundTripTicks / STUCK_TICKS);
    const fitting = Math.floor((ways * WINDOW_BYTES) / (this.#valueBytes + 1));
    const slots = fitting < this.#slots ? fitting : Math.floor(this.#slots);
    return slots < 1 ? 1 : slots;
  }

  /** The number of ticks without progress after which the requests in flight count as lost. */
  get patience(): number {
    return this.#wait.time;
  }

  /**
   * Resets the window for a new catch-up. The last measured response time becomes the initial estimate of the
   * round-trip time.
   */
  begin(): void {
    this.#slots = FETCH_SLOTS_MAX;
    this.#slowStartThreshold = Number.POSITIVE_INFINITY;
    this.#wait.begin();
    this.#roundTripTicks = this.#wait.answerTime;
  }

  /** Records that a response arrived `ticks` after its request. */
  answered(ticks: number): void {
    this.#wait.answered(ticks);
    if (ticks < this.#roundTripTicks || this.#roundTripTicks === 0) this.#roundTripTicks = ticks;
  }

  /** Records the size of a received value. */
  measure(bytes: number): void {
    assert(bytes <= VALUE_BYTES_MAX, 'a value must not exceed the maximum size');
    const faded = this.#valueBytes * (1 - SIZE_DECAY);
    this.#valueBytes = bytes > faded ? bytes : faded;
  }

  /** Grows the window after `slots` missing slots were learned. */
  progress(slots: number): void {
    assert(slots > 0, 'a fetch must advance by at least one slot');
    this.#slots += this.#slots < this.#slowStartThreshold ? slots : slots / 8;
    const most = FETCH_SLOTS_PER_TICK * (1 + this.#roundTripTicks);
    if (this.#slots > most) this.#slots = most;
  }

  /** Shrinks the window after a timeout. */
  lost(): void {
    // A timeout with very few slots in flight is not a sign of congestion, so it leaves the slow-start threshold
    // unchanged.
    if (this.#slots >= 2 * FETCH_SLOTS_MAX) this.#slowStartThreshold = this.#slots / 2;
    this.#slots = FETCH_SLOTS_MAX;
    this.#wait.lost();
  }
}
