/**
 * The batches of one read queue that wait behind its current one. Each has a confirmation of its own, which began after
 * its queries were copied from the lane, so none waits for the round trip of the batch before it.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { Ballot, Slot } from '../../base/types.ts';
import { CONFIRMATIONS_PER_ROUND_TRIP } from '../../paxos/read-spacing.ts';

/**
 * What a batch needs before its read index is confirmed: a quorum's response to the leader's heartbeat (FOR_ROUND), the
 * leader's answer to this follower's request for the index (FOR_ANSWER), or nothing.
 */
export const FOR_ROUND = 1;
export const FOR_ANSWER = 2;
export const FOR_NOTHING = 3;
/** The batch relies on the leader lease. It needs no quorum, but the lease is checked again when its queries run. */
export const FOR_LEASE = 4;

/** A follower among five voters waits for two round trips, and this leaves as much again to spare. */
export const LATER_BATCHES_MAX = 4 * CONFIRMATIONS_PER_ROUND_TRIP;
/** After a quiet time, this many batches may begin at once, so that a few concurrent callers need not wait. */
export const BURST_BATCHES = 3;

export class ReadBatch {
  /** The size of the batch's queries. It is kept only while the batch waits behind another. */
  bytes = 0;
  waits = FOR_NOTHING;
  /** The serial number of the leadership in which the read index was determined. */
  leadership = 0;
  /** The ballot of the newest leader that this replica had heard when the confirmation began. */
  ballot: Ballot = 0;
  /** The read index: all slots below it must be applied before the queries run. */
  index: Slot = 0;
  /** The heartbeat round, or the request to the leader, that confirms the index. */
  serial = 0;

  takeConfirmation(other: ReadBatch): void {
    this.waits = other.waits;
    this.leadership = other.leadership;
    this.ballot = other.ballot;
    this.index = other.index;
    this.serial = other.serial;
  }
}

export class LaterBatches {
  /** The total size of the batches' queries. */
  bytes = 0;
  /** A ring that is filled on demand, because most read queues never have a second batch. */
  readonly #batches: ReadBatch[] = [];
  #first = 0;
  #count = 0;
  #nextMs = 0;

  get first(): ReadBatch | undefined {
    return this.#count === 0 ? undefined : this.#batches[this.#first];
  }

  /** True if another batch may begin at the time `clock[0]`. */
  hasRoom(clock: ArrayLike<number>): boolean {
    return this.#count < LATER_BATCHES_MAX && clock[0] >= this.#nextMs;
  }

  /** Appends a batch, whose confirmation the caller must begin. */
  push(bytes: number, clock: ArrayLike<number>, spacingUs: number): ReadBatch {
    assert(this.#count < LATER_BATCHES_MAX, 'the ring of batches must have space');
    const place = (this.#first + this.#count) % LATER_BATCHES_MAX;
    if (place === this.#batches.length) this.#batches.push(new ReadBatch());
    const spacingMs = spacingUs / 1000;
    this.#nextMs = Math.max(this.#nextMs, clock[0] - (BURST_BATCHES - 1) * spacingMs) + spacingMs;
    this.#count += 1;
    this.bytes += bytes;
    this.#batches[place].bytes = bytes;
    return this.#batches[place];
  }

  /** Removes the first batch, and returns the size of its queries. */
  shift(): number {
    assert(this.#count > 0, 'a batch must be waiting');
    const { bytes } = this.#batches[this.#first];
    this.bytes -= bytes;
    this.#count -= 1;
    this.#first = this.#count === 0 ? 0 : (this.#first + 1) % LATER_BATCHES_MAX;
    return bytes;
  }

  clear(): void {
    this.bytes = 0;
    this.#count = 0;
    this.#first = 0;
  }
}
