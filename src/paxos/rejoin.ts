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
  PREPARE_FROM_UNVERIFIED,
  PREPARE_UNVERIFIED,
  STATUS_QUERY,
  STATUS_QUERY_ELECTS,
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
   * Restarts the rejoin in a new epoch. This replica may have voted in the new epoch before it lost its state, so it
   * must ask that epoch's voters for their promises (rule M16). A rolled-back replica counts as unverified only in an
   * epoch in which it is one of two voters, because no leader can be elected without it there (rule T10).
   */
  beginEpoch(): void {
    this.#answeredMembers = 0;
    const state = this.#state;
    if (state.isUnverified) state.isRejoining = true;
    if (state.isRejoining && state.isRolledBack) state.isUnverified = state.isOneOfTwoVoters;
  }

  /**
   * The mask of members that must report their promise: all other voters. Standbys need not be asked, because every
   * ballot was first promised by its candidate, which is a voter.
   */
  get #asked(): number {
    const { peers, quorums } = this.#state.configuration;
    return peers & quorums.voters;
  }

  /** True once every other voter has reported its promise. */
  get #hasFloor(): boolean {
    return (this.#answeredMembers & this.#asked) === this.#asked;
  }

  /**
   * The interval between rejoin queries. An unverified replica (its data may be a stale copy) polls faster once it
   * knows a leader, because the cluster cannot survive a failure until this replica is verified.
   */
  get #pauseTicks(): Tick {
    const { isRejoining, leaderHint, timing } = this.#state;
    return isRejoining || leaderHint < 0 ? timing.retryTicks : timing.heartbeatTicks;
  }

  /** Returns true if a STATUS_REPLY answers a rejoin query and not a pre-vote. */
  isAnswer(message: Float64Array): boolean {
    const state = this.#state;
    return state.isRejoining || (state.isUnverified && message[STATUS_REPLY_NONCE] !== 0);
  }

  /**
   * Returns true if this replica is unverified and `ballot` belongs to a leader that was elected before this rejoin.
   * Such a leader's messages are ignored rather than rejected, and the leader is asked to take a higher ballot.
   */
  ignores(ballot: Ballot): boolean {
    return this.#state.isUnverified && ballot <= this.#floor;
  }

  /**
   * Returns true if a PREPARE must be ignored. That is the case while this replica is rejoining, or if it is unverified
   * and the candidate's software version does not understand the PROMISE_UNVERIFIED flag. A rolled-back replica also
   * ignores an unverified candidate, because both may lack the same acknowledged command (rule T10).
   */
  isSilent(prepare: Float64Array): boolean {
    const state = this.#state;
    if (state.isRejoining || !state.isUnverified) return state.isRejoining;
    return (
      prepare[PREPARE_UNVERIFIED] !== UNVERIFIED_FLAG || (state.isRolledBack && prepare[PREPARE_FROM_UNVERIFIED] !== 0)
    );
  }

  /**
   * Returns true if a STATUS_QUERY is to be answered. An unverified replica reports its promise, because others may be
   * rejoining or starting for the first time.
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
    if ((!state.isRejoining && !state.isUnverified) || !state.configuration.isMember) return;
    if (recoveryEnd >= 0 && state.commitWatermark >= recoveryEnd) state.isUnverified = false;
    if (this.#asked === 0) {
      // There is no other voter to ask. An unverified replica resumes voting at once. A replica that lost its state
      // keeps only learning, because it is replaying an epoch in which it was the only voter.
      if (state.isUnverified) this.#resumeVoting();
      return;
    }
    if (recoveryEnd >= 0 || (this.#askTick >= 0 && state.tick - this.#askTick < this.#pauseTicks)) return;
    this.#askTick = state.tick;
    const at = state.send(STATUS_QUERY, this.#asked, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = this.#floor;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + STATUS_QUERY_NONCE] = this.#nonce;
    words[at + STATUS_QUERY_ELECTS] = this.#hasFloor ? 1 : 0;
  }

  /**
   * Handles a member's report of its durable promise. A leader also reports its recovery end.
   *
   * requires J1: this replica is rejoining or unverified
   * ensures  J2: the floor is the highest promise that the other voters have reported to this run
   * ensures  J3: the rejoin ends only above the floor, with all slots below the leader's recovery end learned (S12)
   */
  onStatusReply(message: Float64Array): void {
    const state = this.#state;
    if (CONTRACTS) requires(state.isRejoining || state.isUnverified, 'J1: only a member that lost its state rejoins');
    if (message[STATUS_REPLY_NONCE] !== this.#nonce) return;
    const from = message[M_FROM] as MemberIndex;
    const ballot = message[M_BALLOT] as Ballot;
    const hadFloor = this.#hasFloor;
    if (!hadFloor) this.#addToFloor(from, ballot);
    const isLeader = message[STATUS_REPLY_LEADER] === from + 1;
    if (!hadFloor || !isLeader || ballot <= this.#floor || ballot < state.promisedBallot) return;
    if (state.isRejoining && ballot === state.promisedBallot) return;
    if (state.commitWatermark < (message[STATUS_REPLY_END] as Slot)) return;
    // If this epoch is over, the replica may also have voted in the next one, and must be verified there (rule M16).
    if (state.nextEpochSlot !== 0) return;
    state.isUnverified = false;
    if (!state.isRejoining) return;
    this.#resumeVoting();
    this.#acceptor.promise(ballot);
    if (CONTRACTS) ensures(state.promisedBallot > this.#floor, 'J3: the promise must exceed every lost promise');
  }

  #addToFloor(from: MemberIndex, ballot: Ballot): void {
    const state = this.#state;
    this.#answeredMembers |= 1 << from;
    if (ballot > this.#floor) this.#floor = ballot;
    if (!this.#hasFloor) return;
    this.#askTick = -1;
    if (state.isUnverified) this.#resumeVoting();
  }

  /**
   * Resumes promising and voting. Before its state was lost, this replica may have campaigned with a ballot that no
   * peer saw and that it will now use again. PREPARE attempt numbers therefore restart at a random value, so that old
   * and new responses are not confused (rule I9).
   *
   * ensures J4: an unverified replica has promised a ballot above all that it may have forgotten (I24)
   */
  #resumeVoting(): void {
    const state = this.#state;
    if (!state.isRejoining) return;
    assert(this.#hasFloor, 'a member must query the others before it votes again');
    state.isRejoining = false;
    state.lastAttempt = this.#nonce;
    state.outbox.words[state.outbox.begin(ROLE, 0, 0) + ROLE_NOW] = FOLLOWER;
    const isAbove = this.#floor === 0 || state.promisedBallot > this.#floor;
    if (state.isUnverified && !isAbove) this.#acceptor.promise((this.#floor + 1) as Ballot);
    if (CONTRACTS)
      ensures(
        !state.isUnverified || this.#floor === 0 || state.promisedBallot > this.#floor,
        'J4: an unverified member votes only above the promises of the others',
      );
  }
}
