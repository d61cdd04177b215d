/**
 * Lets a replica vote again after it may have lost promises and votes (S12). It has *lost state* if its log is damaged
 * or missing, or if a peer has shown it to be outdated. It is *unverified* if its directory is a copy or was empty, and
 * no peer knows more (I24).
 *
 *   lost state ── STATUS_QUERY to all ──▶ every other voter has answered: floor = their highest promise
 *              ── STATUS_QUERY, elect ──▶ the leader takes a new ballot above the floor, without this replica
 *              ── its STATUS_REPLY ─────▶ all slots below its recovery end are learned: promise, and vote again
 *
 * A replica that lost state only learns: it answers no PREPARE, ACCEPT or heartbeat, and does not campaign. An
 * unverified replica does all of these once it has the floor, but only above the floor, and its PROMISE counts only if
 * all voters promise. So if a whole cluster is new or was restored, all members elect together, and no value on any
 * disk is missed.
 *
 * Why this is safe: every ballot in which this replica took part belongs to a member that had durably promised it first
 * (I5), so it is at most the floor. Above the floor, no forgotten promise can be broken and no forgotten vote
 * contradicted. The prepare quorum of a ballot above the floor promised after answering this replica, so it overlaps
 * every accept quorum even without this replica's vote. Every value chosen at a lower ballot therefore lies below the
 * leader's recovery end, and is learned here.
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { Prng } from '../base/prng.ts';
import type { Ballot, MemberIndex, Slot, Tick } from '../base/types.ts';
import type { Acceptor } from './acceptor.ts';
import {
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  M_KIND,
  PREPARE_FROM_UNVERIFIED,
  PREPARE_UNVERIFIED,
  STATUS_QUERY,
  STATUS_QUERY_ELECTS,
  STATUS_QUERY_LOST,
  STATUS_QUERY_NONCE,
  STATUS_REPLY_END,
  STATUS_REPLY_LEADER,
  STATUS_REPLY_NONCE,
  UNVERIFIED_FLAG,
} from './message.ts';
import { ROLE, ROLE_NOW } from './outbox.ts';
import { FOLLOWER, type ReplicaState } from './replica-state.ts';

const NONCE_MAX = 2 ** 31 - 1;

export class Rejoin {
  readonly #state: ReplicaState;
  readonly #acceptor: Acceptor;
  /**
   * A random number, sent with every query, that lets this replica ignore responses to queries from before its restart.
   */
  readonly #nonce: number;
  #answeredMembers = 0;
  #floor: Ballot = 0;
  #askTick: Tick = -1;

  constructor(state: ReplicaState, acceptor: Acceptor, prng: Prng) {
    this.#state = state;
    this.#acceptor = acceptor;
    this.#nonce = prng.range(1, NONCE_MAX);
  }

  /**
   * Restarts the rejoin procedure in a new epoch. This replica may have voted in the new epoch before it lost its
   * state, so it must ask that epoch's voters for their promises (rule M16).
   */
  beginEpoch(): void {
    this.#answeredMembers = 0;
  }

  /**
   * The mask of members that must report their promise: all other voters that the operator has not given up.
   * Standbys need not, because every ballot was first promised by its candidate, which is a voter.
   */
  get #asked(): number {
    const { peers, quorums } = this.#state.configuration;
    return peers & quorums.voters & ~this.#state.waivedMembers;
  }

  /**
   * Notes what a STATUS_QUERY or STATUS_REPLY shows about its sender. A member that lost its state answers no query, so
   * its own queries are the only sign of it.
   */
  noteStatus(message: Float64Array): void {
    const state = this.#state;
    if (!state.isUnverified) return;
    const from = message[M_FROM] as MemberIndex;
    if (message[M_COMMIT] > state.reportedCommits[from]) state.reportedCommits[from] = message[M_COMMIT];
    if (message[M_KIND] === STATUS_QUERY && message[STATUS_QUERY_LOST] === 1) state.lostMembers |= 1 << from;
  }

  /** True once every other voter has reported its promise. */
  get #hasFloor(): boolean {
    return (this.#answeredMembers & this.#asked) === this.#asked;
  }

  /**
   * The interval between the status queries of a rejoining replica. A replica whose data may be a stale copy polls
   * faster once it knows a leader, because the cluster may not survive another failure until this replica's data is
   * verified.
   */
  get #pauseTicks(): Tick {
    const { isRejoining, leaderHint, timing } = this.#state;
    return isRejoining || leaderHint < 0 ? timing.retryTicks : timing.heartbeatTicks;
  }

  /**
   * Returns true if a STATUS_REPLY answers a query that this replica sent in order to rejoin. Otherwise the reply
   * belongs to a pre-vote, which uses the same message kind.
   */
  isAnswer(message: Float64Array): boolean {
    const state = this.#state;
    return state.isRejoining || (state.isUnverified && message[STATUS_REPLY_NONCE] !== 0);
  }

  /**
   * Returns true if this replica's data may be a stale copy (it is unverified) and `ballot` is no higher than the
   * promises that the other voters reported to it. This replica must not vote in such a ballot. It ignores that
   * leader's messages instead of rejecting them, and asks the leader to take a higher ballot.
   */
  ignores(ballot: Ballot): boolean {
    return this.#state.isUnverified && ballot <= this.#floor;
  }

  /**
   * Returns true if a PREPARE must be ignored, which is the case in four situations. (1) This replica is still
   * rejoining after losing its state. (2) Its data may be a stale copy, and the candidate's software is too old to
   * understand the PROMISE_UNVERIFIED flag that says so. (3) Its data is known to be rolled back and the candidate's
   * may be stale too, so both may lack the same acknowledged command (rule T10). (4) It has yet to catch up with
   * a standby (rule T21).
   */
  isSilent(prepare: Float64Array): boolean {
    const state = this.#state;
    if (state.isRejoining || !state.isUnverified) return state.isRejoining;
    if (state.lagsNonVoters) return true;
    return (
      prepare[PREPARE_UNVERIFIED] !== UNVERIFIED_FLAG ||
      (state.voting === 'pairProvisional' && prepare[PREPARE_FROM_UNVERIFIED] !== 0)
    );
  }

  /**
   * Returns true if a STATUS_QUERY is to be answered. A replica that lost its state stays silent until it has rejoined.
   * A replica whose data merely may be stale (unverified) does answer: all members may be in that state, as in a new
   * cluster, and each needs the others' promises to proceed.
   */
  shouldAnswer(query: Float64Array): boolean {
    const { isUnverified, isRejoining } = this.#state;
    const isNew = (this.#answeredMembers & (1 << (query[M_FROM] as MemberIndex))) === 0;
    if (isUnverified && isNew) this.#askTick = -1;
    return isUnverified || !isRejoining;
  }

  /**
   * Repeats the rejoin query until the rejoin is complete. If this replica leads, `recoveryEnd` is the end of the slots
   * that it recovered in phase 1. Otherwise it is -1.
   */
  onTick(recoveryEnd: Slot): void {
    const state = this.#state;
    if (state.voting === 'trusted' || !state.configuration.isMember) return;
    if (recoveryEnd >= 0 && state.commitWatermark >= recoveryEnd) state.onVotingEvent('verified');
    // The floor is complete without any response if there is no other voter, or once the silent ones are waived. A
    // replica that is known to have lost state still does not vote: it may be replaying a past epoch in which it was
    // the only voter.
    if (state.isUnverified && this.#hasFloor) this.#resumeVoting('floor');
    const receivers = this.#asked | (state.lagsNonVoters ? state.awaitedStandbys & state.configuration.peers : 0);
    if (receivers === 0) return;
    if (recoveryEnd >= 0 || (this.#askTick >= 0 && state.tick - this.#askTick < this.#pauseTicks)) return;
    this.#askTick = state.tick;
    const at = state.send(STATUS_QUERY, receivers, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = this.#floor;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + STATUS_QUERY_NONCE] = this.#nonce;
    words[at + STATUS_QUERY_ELECTS] = this.#hasFloor ? 1 : 0;
    words[at + STATUS_QUERY_LOST] = state.voting === 'lost' ? 1 : 0;
  }

  /**
   * Handles a STATUS_REPLY, in which a member reports the ballot that it has durably promised. A leader also reports
   * the end of the slots that it recovered in phase 1.
   *
   * requires J1: this replica is rejoining or unverified
   * ensures  J2: `#floor` is the highest promise that the other voters have reported since this replica started
   * ensures  J3: the rejoin ends only in a ballot above `#floor`, once all slots that the leader recovered are
   *          learned (S12)
   */
  onStatusReply(message: Float64Array): void {
    const state = this.#state;
    if (CONTRACTS) requires(state.voting !== 'trusted', 'J1: the member must be rejoining or unverified');
    if (message[STATUS_REPLY_NONCE] !== this.#nonce) return;
    const from = message[M_FROM] as MemberIndex;
    const ballot = message[M_BALLOT] as Ballot;
    const hadFloor = this.#hasFloor;
    if (!hadFloor) this.#addToFloor(from, ballot);
    const isLeader = message[STATUS_REPLY_LEADER] === from + 1;
    if (!hadFloor || !isLeader || ballot <= this.#floor || ballot < state.promisedBallot) return;
    if (state.isRejoining && ballot === state.promisedBallot) return;
    if (state.commitWatermark < (message[STATUS_REPLY_END] as Slot)) return;
    // Do not finish rejoining in an epoch that has already ended. This replica may also have lost votes that it cast in
    // the next epoch, so it must rejoin there (rule M16).
    if (state.nextEpochSlot !== 0) return;
    if (!state.isRejoining) {
      state.onVotingEvent('verified');
      return;
    }
    this.#resumeVoting('verified');
    this.#acceptor.promise(ballot);
    if (CONTRACTS) ensures(state.promisedBallot > this.#floor, 'J3: the promise must exceed every lost promise');
  }

  #addToFloor(from: MemberIndex, ballot: Ballot): void {
    const state = this.#state;
    this.#answeredMembers |= 1 << from;
    if (ballot > this.#floor) this.#floor = ballot;
    if (!this.#hasFloor) return;
    this.#askTick = -1;
    if (state.isUnverified) this.#resumeVoting('floor');
  }

  /**
   * Resumes promising and voting. Before its state was lost, this replica may have campaigned with a ballot that no
   * peer saw and that it will now use again. PREPARE attempt numbers therefore restart at a random value, so that old
   * and new responses are not confused (rule I9).
   *
   * ensures J4: an unverified replica has promised a ballot above all that it may have forgotten (I24)
   */
  #resumeVoting(event: 'floor' | 'verified'): void {
    const state = this.#state;
    if (!state.isRejoining) return;
    assert(this.#hasFloor, 'a member must query the others before it votes again');
    state.onVotingEvent(event);
    state.lastAttempt = this.#nonce;
    state.outbox.words[state.outbox.begin(ROLE, 0, 0) + ROLE_NOW] = FOLLOWER;
    const isAbove = this.#floor === 0 || state.promisedBallot > this.#floor;
    if (state.isUnverified && !isAbove) this.#acceptor.promise((this.#floor + 1) as Ballot);
    if (CONTRACTS)
      ensures(
        !state.isUnverified || this.#floor === 0 || state.promisedBallot > this.#floor,
        'J4: an unverified member may vote only above the promises of the others',
      );
  }
}
