/**
 * The state of the open slots [base, base + ACCEPTOR_WINDOW_SLOTS), where base is the commit watermark. It is a
 * structure of arrays indexed by slot & MASK. The fixed size bounds the only state in Paxos that could grow (I16).
 *
 *   acceptor   voteBallot, value (length, crc), voteSequence, learned
 *   proposer   proposal state, accepted members, tick of the send, members to resend to;
 *              in phase 1, the highest reported vote
 * @hot
 */
import { assert } from '../base/assert.ts';
import { ACCEPTOR_WINDOW_SLOTS, MEMBERS_MAX } from '../base/limits.ts';
import type { Slot } from '../base/types.ts';

/** This leader has not proposed anything for the slot. */
export const PROPOSAL_NONE = 0;
/**
 * Phase 1 reported a value for the slot. The leader must propose that value again, and is still fetching its bytes with
 * FETCH_VOTE.
 */
export const PROPOSAL_AWAITED = 1;
/** The leader has sent ACCEPT and is waiting for votes. */
export const PROPOSAL_OPEN = 2;
/** An accept quorum has voted for the value. */
export const PROPOSAL_CHOSEN = 3;

const SLOTS = ACCEPTOR_WINDOW_SLOTS;
const MASK = SLOTS - 1;
assert(MEMBERS_MAX <= 16, 'a mask of members must fit in `resendTo`');

export class SlotWindow {
  #base: Slot = 0;
  /** One past the highest slot that this replica has voted in, learned or proposed. */
  #nextSlot: Slot = 0;

  /** For each slot, the ballot in which this replica last voted, or 0 if it has not voted. */
  readonly voteBallot = new Float64Array(SLOTS);
  readonly voteSequence = new Float64Array(SLOTS);
  /** The length and checksum of the value that this replica voted for or learned. */
  readonly valueLength = new Int32Array(SLOTS);
  readonly valueCrc = new Int32Array(SLOTS);
  /** 1 if the slot has a value in this replica's log. */
  readonly recorded = new Uint8Array(SLOTS);
  /** 1 if the slot's recorded value is known to be chosen. */
  readonly learned = new Uint8Array(SLOTS);

  readonly proposal = new Uint8Array(SLOTS);
  readonly acceptedMembers = new Int32Array(SLOTS);
  /** The tick of the slot's first ACCEPT, or of its last FETCH_VOTE. */
  readonly sentTick = new Float64Array(SLOTS);
  /** The mask of the members whose ACCEPT was lost and must be sent again. */
  readonly resendTo = new Uint16Array(SLOTS);

  readonly reportedBallot = new Float64Array(SLOTS);
  readonly reportedLength = new Int32Array(SLOTS);
  readonly reportedCrc = new Int32Array(SLOTS);
  /** The mask of members that reported the vote with `reportedBallot`. */
  readonly reportedHolders = new Int32Array(SLOTS);
  /**
   * For each slot, a bit mask of the members whose PROMISE_VOTE for that slot has been counted. It keeps a duplicate
   * message from being counted twice.
   */
  readonly reportedMembers = new Int32Array(SLOTS);

  get base(): Slot {
    return this.#base;
  }

  get nextSlot(): Slot {
    return this.#nextSlot;
  }

  /** One past the last slot that fits the window. */
  get end(): Slot {
    return this.#base + SLOTS;
  }

  contains(slot: Slot): boolean {
    return slot >= this.#base && slot < this.#base + SLOTS;
  }

  /** Returns the slot's index in the arrays. */
  index(slot: Slot): number {
    assert(slot >= this.#base, 'the slot must not be below the window');
    assert(slot < this.#base + SLOTS, 'the slot must not be above the window');
    return slot & MASK;
  }

  /** Raises `nextSlot` past a slot that is now in use. */
  occupy(slot: Slot): void {
    assert(this.contains(slot), 'slot lies outside the window');
    if (slot >= this.#nextSlot) this.#nextSlot = slot + 1;
  }

  /** Makes `base` the lowest slot that is tracked, and clears the state of all slots below it. */
  advance(base: Slot): void {
    assert(base >= this.#base, 'the slot window must never move back');
    const stop = base - this.#base > SLOTS ? this.#base + SLOTS : base;
    for (let slot = this.#base; slot < stop; slot++) this.#clear(slot & MASK);
    this.#base = base;
    if (this.#nextSlot < base) this.#nextSlot = base;
  }

  /** Discards the state of all slots from the commit watermark on, because their epoch has ended. */
  clear(): void {
    for (let slot = this.#base; slot < this.#nextSlot; slot++) this.#clear(slot & MASK);
    this.#nextSlot = this.#base;
  }

  /** Clears the proposer's state of all slots for a new campaign. */
  clearProposals(): void {
    this.proposal.fill(PROPOSAL_NONE);
    this.acceptedMembers.fill(0);
    this.reportedBallot.fill(0);
    this.reportedHolders.fill(0);
    this.reportedMembers.fill(0);
  }

  /**
   * Forgets which phase 1 votes of a member were counted, because the member is answering a newer PREPARE and will
   * report them all again.
   */
  clearReportsOf(memberBit: number): void {
    const members = this.reportedMembers;
    for (let i = 0; i < SLOTS; i++) members[i] = members[i] & ~memberBit;
  }

  #clear(i: number): void {
    this.voteBallot[i] = 0;
    this.voteSequence[i] = 0;
    this.valueLength[i] = 0;
    this.valueCrc[i] = 0;
    this.recorded[i] = 0;
    this.learned[i] = 0;
    this.proposal[i] = PROPOSAL_NONE;
    this.acceptedMembers[i] = 0;
    this.sentTick[i] = 0;
    this.resendTo[i] = 0;
    this.reportedBallot[i] = 0;
    this.reportedLength[i] = 0;
    this.reportedCrc[i] = 0;
    this.reportedHolders[i] = 0;
    this.reportedMembers[i] = 0;
  }
}
