/**
 * Collects a candidate's phase 1 responses. It tracks which responses are complete (I9) and, for each slot, the vote
 * with the highest ballot and the members that hold its value (I7).
 * @hot
 */
import { assert } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Ballot, MemberIndex, Slot } from '../base/types.ts';
import { BALLOT_CHOSEN } from './ballot.ts';
import { M_FROM, M_SLOT, M_VALUE_CRC, M_VALUE_LENGTH, PROMISE_VOTE_ATTEMPT, PROMISE_VOTE_BALLOT } from './message.ts';
import type { ReplicaState } from './replica-state.ts';

export class PromiseTracker {
  readonly #state: ReplicaState;
  /**
   * For each member, the attempt number of the last PREPARE that it answered, and how many votes it has reported in
   * that response.
   */
  readonly #attempts = new Float64Array(MEMBERS_MAX);
  readonly #reports = new Int32Array(MEMBERS_MAX);
  /** One past the highest slot that any member has reported. */
  end: Slot = 0;

  constructor(state: ReplicaState) {
    this.#state = state;
  }

  /** Resets the tracker for a new campaign. `first` is the attempt number of the campaign's first PREPARE. */
  begin(first: number): void {
    this.#attempts.fill(first);
    this.#reports.fill(0);
    this.#state.window.clearProposals();
    this.end = this.#state.commitWatermark;
  }

  /**
   * Returns how many PROMISE_VOTE messages have arrived from `member` in response to the newest PREPARE that it
   * answered.
   */
  reportsOf(member: MemberIndex): number {
    assert(member >= 0 && member < MEMBERS_MAX, 'the member index must be valid');
    return this.#reports[member];
  }

  /** Records one vote that an acceptor reported in phase 1. A duplicate message is ignored. */
  onPromiseVote(message: Float64Array): void {
    const window = this.#state.window;
    const slot = message[M_SLOT] as Slot;
    if (!window.contains(slot)) return;
    const from = message[M_FROM] as MemberIndex;
    if (!this.isCurrentAttempt(from, message[PROMISE_VOTE_ATTEMPT])) return;
    const i = window.index(slot);
    const bit = 1 << from;
    if ((window.reportedMembers[i] & bit) !== 0) return;
    window.reportedMembers[i] = window.reportedMembers[i] | bit;
    this.#reports[from] = this.#reports[from] + 1;
    this.report(slot, bit, message[PROMISE_VOTE_BALLOT] as Ballot, message[M_VALUE_LENGTH], message[M_VALUE_CRC]);
  }

  /**
   * Merges one reported vote into the slot's state. For each slot, the tracker keeps the vote with the highest ballot,
   * and the mask of members that reported that vote (rule I7).
   */
  report(slot: Slot, bit: number, ballot: Ballot, length: number, crc: number): void {
    const window = this.#state.window;
    const i = window.index(slot);
    assert(ballot > 0, 'a reported vote must have a ballot');
    if (slot >= this.end) this.end = slot + 1;
    const best = window.reportedBallot[i] as Ballot;
    if (ballot < best) return;
    if (ballot > best) {
      window.reportedBallot[i] = ballot;
      window.reportedLength[i] = length;
      window.reportedCrc[i] = crc;
      window.reportedHolders[i] = bit;
      return;
    }
    assert(window.reportedLength[i] === length, 'P3: a ballot and slot must have only one value');
    assert(window.reportedCrc[i] === crc, 'P3: a ballot and slot must have only one value');
    window.reportedHolders[i] = window.reportedHolders[i] | bit;
  }

  /** Adds this replica's own votes to the phase 1 reports. Call it once this replica's own promise is durable. */
  reportOwn(): void {
    const state = this.#state;
    const window = state.window;
    for (let slot = window.base; slot < window.nextSlot; slot++) {
      const i = window.index(slot);
      if (window.recorded[i] === 0) continue;
      const ballot = window.learned[i] === 1 ? BALLOT_CHOSEN : (window.voteBallot[i] as Ballot);
      this.report(slot, state.selfBit, ballot, window.valueLength[i], window.valueCrc[i]);
    }
  }

  /**
   * Returns true if a response to the PREPARE numbered `attempt` may be counted. Returns false if the member has
   * answered a later attempt, or if the candidate has not made this attempt since it started. A response to a newer
   * attempt resets the count of votes received from that member (rule I9).
   */
  isCurrentAttempt(from: MemberIndex, attempt: number): boolean {
    const known = this.#attempts[from];
    if (attempt < known || attempt > this.#state.lastAttempt) return false;
    if (attempt > known) {
      this.#attempts[from] = attempt;
      this.#reports[from] = 0;
      this.#state.window.clearReportsOf(1 << from);
    }
    return true;
  }
}
