/**
 * The acceptor, which makes promises and votes. It is safety-critical and does not depend on time. See phases 1b and 2b
 * in Paxos Made Simple, section 2.2.
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { Ballot, MemberIndex, Sequence, Slot } from '../base/types.ts';
import { BALLOT_CHOSEN } from './ballot.ts';
import {
  ACCEPT,
  ACCEPTED,
  ACCEPTED_END,
  isStopSign,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  M_KIND,
  M_SEQUENCE,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
  PREPARE,
  PREPARE_ATTEMPT,
  PROMISE,
  PROMISE_ATTEMPT,
  PROMISE_PAYLOAD,
  PROMISE_TRUNCATION,
  PROMISE_UNVERIFIED,
  PROMISE_VOTE,
  PROMISE_VOTE_ATTEMPT,
  PROMISE_VOTE_BALLOT,
  PROMISE_VOTES,
  REJECT,
  REJECT_PROMISED,
  UNVERIFIED_FLAG,
} from './message.ts';
import { A_FLAGS, PERSIST_PROMISE, PERSIST_VOTE, VALUE_NOOP, VALUE_RECORDED, VALUE_STAGED } from './outbox.ts';
import { ANSWERED_BEFORE_RESTART, type ReplicaState } from './replica-state.ts';

export class Acceptor {
  readonly #state: ReplicaState;

  constructor(state: ReplicaState) {
    this.#state = state;
  }

  /**
   * Raises the promise to `ballot` and emits the promise's WAL record. Returns the record's serial number (its persist
   * sequence). A response may be sent only once that record is durable.
   *
   * requires A1: ballot >= promisedBallot (I1)
   * ensures  A2: promisedBallot = ballot
   * ensures  A3: a new promise has a new persist sequence (I4)
   */
  promise(ballot: Ballot): Sequence {
    const state = this.#state;
    if (CONTRACTS) requires(ballot >= state.promisedBallot, 'A1: a promise must never decrease');
    assert(ballot > 0 && ballot < BALLOT_CHOSEN, 'the ballot must be in the valid range');
    if (ballot > state.promisedBallot) {
      const before = state.promiseSequence;
      state.promisedBallot = ballot;
      state.see(ballot);
      state.promiseSequence = state.nextSequence();
      const at = state.outbox.begin(PERSIST_PROMISE, 0, 0);
      const words = state.outbox.words;
      words[at + M_BALLOT] = ballot;
      words[at + M_SEQUENCE] = state.promiseSequence;
      words[at + M_COMMIT] = state.commitWatermark;
      if (CONTRACTS) ensures(state.promiseSequence > before, 'A3: a new promise must be persisted');
    }
    if (CONTRACTS) ensures(state.promisedBallot === ballot, 'A2: the promise must equal the ballot');
    return state.promiseSequence;
  }

  /**
   * Phase 1b. Returns true if the ballot was promised, in which case the caller must step down if it leads.
   *
   * requires A4: kind is PREPARE
   * ensures  A5: a ballot below the promise is rejected and changes nothing
   * ensures  A6: otherwise the promise equals the ballot, and every vote from the requested slot on is reported
   * ensures  A7: every response waits until all earlier records are durable (I4)
   * ensures  A17: each attempt is answered once, so that two responses cannot be mistaken for one (I9)
   */
  onPrepare(message: Float64Array): boolean {
    const state = this.#state;
    if (CONTRACTS) requires(message[M_KIND] === PREPARE, 'A4: the message must be a PREPARE');
    const from = message[M_FROM] as MemberIndex;
    if ((message[M_BALLOT] as Ballot) < state.promisedBallot) {
      this.#reject(from, message[M_BALLOT] as Ballot);
      return false;
    }
    if (!this.#isNewAttempt(message)) return false;
    this.promise(message[M_BALLOT] as Ballot);
    const reported = this.#reportVotes(from, message[M_SLOT] as Slot, message[PREPARE_ATTEMPT]);
    const at = state.send(PROMISE, 1 << from, state.lastSequence);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + PROMISE_ATTEMPT] = message[PREPARE_ATTEMPT];
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + PROMISE_VOTES] = reported;
    words[at + PROMISE_TRUNCATION] = state.truncationPoint;
    words[at + PROMISE_UNVERIFIED] = state.isUnverified ? UNVERIFIED_FLAG | (state.waivedMembers << 1) : 0;
    words[at + PROMISE_PAYLOAD] = state.payload;
    if (CONTRACTS)
      ensures(state.promisedBallot === message[M_BALLOT], 'A6: the promise must equal the ballot of the PREPARE');
    return true;
  }

  /**
   * Records the attempt number of a PREPARE (a candidate numbers each resend), and returns false if that attempt has
   * been answered before. After a restart, the acceptor does not know which attempts of its promised ballot it has
   * answered. It therefore rejects all of them, which makes the candidate take a new ballot.
   */
  #isNewAttempt(message: Float64Array): boolean {
    const state = this.#state;
    const ballot = message[M_BALLOT] as Ballot;
    const attempt = message[PREPARE_ATTEMPT];
    assert(ballot >= state.answeredBallot, 'a ballot must be promised before it is answered');
    if (ballot === state.answeredBallot && attempt <= state.answeredAttempt) {
      if (state.answeredAttempt === ANSWERED_BEFORE_RESTART) this.#reject(message[M_FROM] as MemberIndex, ballot);
      return false;
    }
    state.answeredBallot = ballot;
    state.answeredAttempt = attempt;
    return true;
  }

  /** Sends one PROMISE_VOTE for each value that this replica holds from slot `first` on. Returns how many were sent. */
  #reportVotes(to: MemberIndex, first: Slot, attempt: number): number {
    const state = this.#state;
    const window = state.window;
    const words = state.outbox.words;
    let reported = 0;
    for (let slot = first > window.base ? first : window.base; slot < window.nextSlot; slot++) {
      const i = window.index(slot);
      if (window.recorded[i] === 0) continue;
      const at = state.send(PROMISE_VOTE, 1 << to, state.lastSequence);
      words[at + M_BALLOT] = state.promisedBallot;
      words[at + M_SLOT] = slot;
      words[at + PROMISE_VOTE_ATTEMPT] = attempt;
      words[at + PROMISE_VOTE_BALLOT] = window.learned[i] === 1 ? BALLOT_CHOSEN : window.voteBallot[i];
      words[at + M_VALUE_LENGTH] = window.valueLength[i];
      words[at + M_VALUE_CRC] = window.valueCrc[i];
      reported += 1;
    }
    return reported;
  }

  /**
   * Phase 2b. Returns true unless the ballot is stale. The caller then treats the message as a sign that the leader is
   * alive.
   *
   * requires A8: kind is ACCEPT
   * ensures  A9: a ballot below the promise gets REJECT and no vote
   * ensures  A10: there is no vote outside the window; below it, the sender is told this replica's commit watermark
   * ensures  A11: after a vote, voteBallot = promisedBallot = ballot, and the value is the message's (I2)
   * ensures  A12: a different value for the same ballot and slot throws instead of overwriting (I3)
   * ensures  A13: a slot that is known to be chosen gets votes only for the chosen value (I12)
   * ensures  A14: ACCEPTED waits until the vote's record is durable, even for a duplicate (I4)
   */
  onAccept(message: Float64Array): boolean {
    const state = this.#state;
    const window = state.window;
    if (CONTRACTS) requires(message[M_KIND] === ACCEPT, 'A8: the message must be an ACCEPT');
    const from = message[M_FROM] as MemberIndex;
    const slot = message[M_SLOT] as Slot;
    if ((message[M_BALLOT] as Ballot) < state.promisedBallot) {
      this.#reject(from, message[M_BALLOT] as Ballot);
      return false;
    }
    if (slot < window.base) {
      this.#accepted(from, message[M_BALLOT] as Ballot, slot, slot, 0);
      return true;
    }
    if (!window.contains(slot)) return true;
    const i = window.index(slot);
    const same = state.holdsValueOf(slot, message);
    if (window.learned[i] === 1 && !same) return true;
    if (window.voteBallot[i] === message[M_BALLOT]) {
      assert(same, 'A12: a ballot and slot must have only one value');
    } else {
      this.#vote(slot, same, message);
    }
    this.#accepted(from, message[M_BALLOT] as Ballot, slot, slot + 1, window.voteSequence[i]);
    if (CONTRACTS) ensures(window.voteBallot[i] === message[M_BALLOT], 'A11: the vote must have the proposed ballot');
    if (CONTRACTS) ensures(state.promisedBallot >= window.voteBallot[i], 'A11: a vote must not exceed the promise');
    return true;
  }

  /**
   * Votes for the value of an ACCEPT. If the ballot is above the current promise, the vote's WAL record also serves as
   * the record of the new promise. A separate promise record cannot be appended first, because it would overwrite the
   * received value, whose bytes have already been copied to the end of the WAL.
   */
  #vote(slot: Slot, same: boolean, message: Float64Array): void {
    const state = this.#state;
    const length = message[M_VALUE_LENGTH];
    const raises = (message[M_BALLOT] as Ballot) > state.promisedBallot;
    if (raises) state.promisedBallot = message[M_BALLOT] as Ballot;
    const source = same ? VALUE_RECORDED : length === 0 ? VALUE_NOOP : VALUE_STAGED;
    this.recordVote(slot, length, message[M_VALUE_CRC], source);
    if (raises) state.promiseSequence = state.lastSequence;
  }

  /**
   * Records this replica's vote at the promised ballot and emits the vote's WAL record.
   *
   * requires A15: this replica has not yet voted for this slot at this ballot (I3)
   * ensures  A16: the vote's record gets a new serial number (persist sequence)
   */
  recordVote(slot: Slot, length: number, crc: number, source: number): void {
    const state = this.#state;
    const window = state.window;
    const i = window.index(slot);
    if (CONTRACTS)
      requires(window.voteBallot[i] < state.promisedBallot, 'A15: a replica must vote only once per ballot and slot');
    assert(length > 0 || source !== VALUE_STAGED, 'a no-op must not have a staged value');
    window.voteBallot[i] = state.promisedBallot;
    window.valueLength[i] = length;
    window.valueCrc[i] = crc;
    window.recorded[i] = 1;
    window.voteSequence[i] = state.nextSequence();
    window.occupy(slot);
    if (isStopSign(length)) state.stopSlot = slot;
    const at = state.outbox.begin(PERSIST_VOTE, 0, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_SLOT] = slot;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + M_VALUE_LENGTH] = length;
    words[at + M_VALUE_CRC] = crc;
    words[at + M_SEQUENCE] = state.lastSequence;
    words[at + A_FLAGS] = source;
    if (CONTRACTS)
      ensures(window.voteSequence[i] === state.lastSequence, 'A16: the vote must have a new persist sequence');
  }

  #accepted(to: MemberIndex, ballot: Ballot, slot: Slot, end: Slot, sequence: Sequence): void {
    const state = this.#state;
    const at = state.send(ACCEPTED, 1 << to, sequence);
    const words = state.outbox.words;
    words[at + M_BALLOT] = ballot;
    words[at + M_SLOT] = slot;
    words[at + ACCEPTED_END] = end;
    words[at + M_COMMIT] = state.commitWatermark;
  }

  #reject(to: MemberIndex, ballot: Ballot): void {
    const state = this.#state;
    const at = state.send(REJECT, 1 << to, state.promiseSequence);
    const words = state.outbox.words;
    words[at + M_BALLOT] = ballot;
    words[at + REJECT_PROMISED] = state.promisedBallot;
    words[at + M_COMMIT] = state.commitWatermark;
  }
}
