/**
 * The leader's heartbeat rounds: who still follows, and which rounds an accept quorum has answered.
 * A round confirms that no higher ballot had finished phase 1 when it was answered, so reads that arrived before it started are
 * linearizable at its read index (I19, S20); a leader that no quorum answers steps down (I18). Each round asks for the lease anew (lease.ts).
 * @hot
 */
import { assert, CONTRACTS, ensures } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Ballot, MemberIndex } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import type { Lease } from './lease.ts';
import {
  HEARTBEAT,
  HEARTBEAT_LEASE_MS,
  HEARTBEAT_QUIESCE,
  HEARTBEAT_REPLY_FLAGS,
  HEARTBEAT_REPLY_PAYLOAD,
  HEARTBEAT_ROUND,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  REPLY_BURDENED,
  REPLY_STAMP,
  TRANSFER,
  TRANSFER_APPOINTS,
} from './message.ts';
import type { ReplicaState } from './replica-state.ts';

/** Reads have no end in this epoch. A small number: Infinity would make a heap number of each round that is confirmed. */
const NO_END = -1;

export class LeaderHeartbeat {
  readonly #state: ReplicaState;
  readonly lease: Lease;
  /** Serial of the last round begun; grows over all leaderships. */
  roundSerial = 0;
  /** Highest round that an accept quorum has answered in this leadership. */
  confirmedRound = 0;
  /** Rounds above it confirm no read: a stop-sign was proposed before they began (M12). */
  #readsEnd = NO_END;
  /** Rounds above it belong to this leadership. */
  #firstRound = 0;
  readonly #lastRound = new Float64Array(MEMBERS_MAX);
  /** Members that said in their last answer that others should lead; a bit each. */
  #burdened = 0;
  readonly #lastReplyTick = new Float64Array(MEMBERS_MAX);

  constructor(state: ReplicaState, lease: Lease) {
    this.#state = state;
    this.lease = lease;
  }

  /** A leadership begins: earlier answers count no more, and everybody has one election timeout to answer. */
  reset(): void {
    this.confirmedRound = this.roundSerial;
    this.#firstRound = this.roundSerial;
    this.#readsEnd = NO_END;
    this.#lastRound.fill(0);
    this.#burdened = 0;
    this.#lastReplyTick.fill(this.#state.tick);
    this.lease.begin();
  }

  /**
   * Before a stop-sign is proposed: the members of the next epoch owe this leadership nothing.
   *
   * ensures Q4: there is no lease any more, and no round begun from now on confirms a read (M11, M12)
   */
  endReads(): void {
    this.#readsEnd = this.roundSerial;
    this.lease.revoke();
    if (CONTRACTS) ensures(this.lease.askedMs === 0, 'Q4: no lease is asked for in this epoch');
  }

  /** Sends one HEARTBEAT to all; returns the round's serial. */
  beginRound(ballot: Ballot): number {
    const state = this.#state;
    assert(ballot === state.promisedBallot, 'a leader stands by the ballot that it promised');
    this.roundSerial += 1;
    this.#lastRound[state.configuration.self] = this.roundSerial;
    this.#lastReplyTick[state.configuration.self] = state.tick;
    this.lease.onRound(this.roundSerial);
    if (state.configuration.peers !== 0) {
      const at = state.send(HEARTBEAT, state.configuration.peers, 0);
      const words = state.outbox.words;
      words[at + M_BALLOT] = ballot;
      words[at + M_COMMIT] = state.commitWatermark;
      words[at + HEARTBEAT_ROUND] = this.roundSerial;
      words[at + HEARTBEAT_LEASE_MS] = this.lease.askedMs;
      words[at + HEARTBEAT_QUIESCE] = state.restRound > 0 ? 1 : 0;
    }
    this.#confirm(this.roundSerial);
    return this.roundSerial;
  }

  /** Any answer in the leader's ballot is a sign of life. */
  onContact(from: MemberIndex): void {
    assert(from !== this.#state.configuration.self, 'contact is with others');
    this.#lastReplyTick[from] = this.#state.tick;
  }

  /**
   * A member answered a round with its promise at the leader's ballot.
   *
   * ensures Q5: what is known of a member's application is what its newest answer says
   */
  onAnswer(message: Float64Array): void {
    const from = message[M_FROM] as MemberIndex;
    const { payloads } = this.#state;
    const flags = message[HEARTBEAT_REPLY_FLAGS];
    const isBurdened = (flags & REPLY_BURDENED) !== 0;
    const stamp = Math.floor(flags / REPLY_STAMP);
    const isNewest = message[HEARTBEAT_ROUND] >= this.#lastRound[from];
    if (isNewest) payloads[from] = message[HEARTBEAT_REPLY_PAYLOAD];
    this.onReply(from, message[HEARTBEAT_ROUND], isBurdened, stamp);
    if (CONTRACTS) ensures(!isNewest || payloads[from] === message[HEARTBEAT_REPLY_PAYLOAD], 'Q5: the newest counts');
  }

  /**
   * `stamp` is not 0 where the lease was granted.
   *
   * requires Q1: the round began here
   * ensures  Q2: a round is confirmed by an accept quorum of answers to it or to later ones (I19), and never taken back
   * ensures  Q3: whoever answered counts for the leader's quorum during an election timeout (I18)
   */
  onReply(from: MemberIndex, round: number, isBurdened: boolean, stamp = 0): void {
    assert(round <= this.roundSerial, 'Q1: a round is answered after it began');
    this.onContact(from);
    this.lease.onGrant(from, round, stamp);
    this.#burdened = isBurdened ? this.#burdened | (1 << from) : this.#burdened & ~(1 << from);
    if (round <= this.#lastRound[from]) return;
    this.#lastRound[from] = round;
    this.#confirm(round);
  }

  /** `round` was answered: it, or a round before it that others are at, may have its quorum now. */
  #confirm(round: number): void {
    const { nodeIds, quorums } = this.#state.configuration;
    for (let m = 0; m < nodeIds.length; m++) {
      const last = this.#lastRound[m];
      const candidate = this.#readsEnd === NO_END || last < this.#readsEnd ? last : this.#readsEnd;
      if (candidate > round || candidate <= this.confirmedRound) continue;
      if (quorums.isAcceptQuorum(this.#answeredBy(candidate))) this.confirmedRound = candidate;
    }
    assert(this.confirmedRound <= this.roundSerial, 'only rounds that began are confirmed');
    if (CONTRACTS) ensures(this.confirmedRound >= this.#firstRound, 'Q2: of this leadership');
  }

  /** Members that answered `round` or a later one, a bit each. */
  #answeredBy(round: number): number {
    let members = 0;
    for (let m = 0; m < this.#state.configuration.nodeIds.length; m++)
      if (this.#lastRound[m] >= round) members |= 1 << m;
    return members;
  }

  /** True for a member that answered a round of this leadership lately: who has forgotten its votes answers none before it has them back. */
  takesPart(member: MemberIndex): boolean {
    return this.#lastRound[member] > 0 && !this.isSilent(member);
  }

  /** True for a member that has answered nothing for an election timeout of this leadership. */
  isSilent(member: MemberIndex): boolean {
    const { timing, tick } = this.#state;
    return this.#lastReplyTick[member] < tick - timing.electionTimeoutTicks;
  }

  /** True for another member that votes, answered lately and carries no burden. */
  isFit(member: MemberIndex): boolean {
    const { configuration, timing, tick } = this.#state;
    const fit = configuration.quorums.voters & ~this.#burdened;
    const isOther = member !== configuration.self && (fit & (1 << member)) !== 0;
    return isOther && this.#lastReplyTick[member] >= tick - 3 * timing.heartbeatTicks;
  }

  /** Of the members that answered lately and carry no burden the one that knows most chosen; -1 where there is none. */
  successor(catchUp: CatchUp): MemberIndex {
    const { configuration } = this.#state;
    let best = -1;
    for (let m = 0; m < configuration.nodeIds.length; m++) {
      if (!this.isFit(m)) continue;
      if (best < 0 || catchUp.commitOf(m) > catchUp.commitOf(best)) best = m;
    }
    return best;
  }

  /** Gives up the lease, then asks `member` to campaign: whoever granted the lease to `ballot` may promise to it (S21). */
  transfer(ballot: Ballot, member: MemberIndex, isAppointed: boolean): void {
    const state = this.#state;
    if (member === state.configuration.self) return;
    this.lease.revoke();
    const at = state.send(TRANSFER, 1 << member, 0);
    state.outbox.words[at + M_BALLOT] = ballot;
    state.outbox.words[at + M_COMMIT] = state.commitWatermark;
    state.outbox.words[at + TRANSFER_APPOINTS] = isAppointed ? 1 : 0;
  }

  /** True where a quorum has answered the round before the last one already: answers take no longer than the timing allows for. */
  get isPrompt(): boolean {
    return this.confirmedRound > this.#firstRound && this.roundSerial - this.confirmedRound <= 1;
  }

  /** True while enough members answered within an election timeout (I18). */
  hasQuorum(): boolean {
    const state = this.#state;
    const oldest = state.tick - state.timing.electionTimeoutTicks * state.timeoutFactor;
    let members = state.selfBit;
    for (let m = 0; m < state.configuration.nodeIds.length; m++) {
      if (this.#lastReplyTick[m] >= oldest) members |= 1 << m;
    }
    return state.configuration.quorums.isLeaderQuorum(members);
  }
}
