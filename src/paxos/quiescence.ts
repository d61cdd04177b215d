/**
 * Quiesces idle groups. All members of a quiesced group tick QUIESCE_FACTOR times more slowly, so heartbeats, timeouts
 * and retries keep their proportions and cost almost nothing. Any message other than a heartbeat or its response ends
 * quiescence.
 *
 *   leader     idle for `quiesceTicks` ─▶ HEARTBEAT_QUIESCE ─▶ all live members have quiesced ─▶ quiesces too
 *   follower   has all chosen values and waits for nothing ─▶ quiesces, and says so in its response
 *
 * An election does not count as activity, so a new leader with nothing to do quiesces at once. That keeps the startup
 * of thousands of groups cheap. Nor does the record of a level of rules, which every group logs once, or a
 * checkpoint of log time.
 *
 * A quiesced group would be slow to notice a dead member, so the worker calls `suspect` when a link's own pings fail.
 * This file affects only liveness: ballots and votes ignore it, and leases use the clock.
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { MemberIndex, Tick } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import {
  ACCEPT,
  ACCEPTED,
  HEARTBEAT,
  HEARTBEAT_QUIESCE,
  HEARTBEAT_REPLY,
  HEARTBEAT_REPLY_FLAGS,
  HEARTBEAT_ROUND,
  M_COMMIT,
  M_FROM,
  PREPARE,
  PROMISE,
  PROMISE_VOTE,
  REPLY_QUIESCED,
  STATUS_QUERY,
  STATUS_REPLY,
  TRANSFER,
} from './message.ts';
import type { PreferredLeader } from './preferred-leader.ts';
import type { ReadIndex } from './read-index.ts';
import { LEADER, type ReplicaState } from './replica-state.ts';

export interface QuiescenceRoles {
  catchUp: CatchUp;
  preferredLeader: PreferredLeader;
  reads: ReadIndex;
}

export class Quiescence {
  readonly #state: ReplicaState;
  readonly #roles: QuiescenceRoles;
  /**
   * The tick of the last proposal, read or message that counted as activity. The group's idle time is measured from it.
   */
  #activityTick: Tick;
  /** The mask of members that have reported that they are quiesced. */
  #quiescedMembers = 0;
  /** True if this replica's last proposal did not count as activity, so that the votes for it do not either. */
  #discountsVotes = false;
  /**
   * Called when quiescence ends, so that the worker thread resumes polling this group on every iteration of its event
   * loop.
   */
  onUnquiesced: () => void = () => {};

  constructor(state: ReplicaState, roles: QuiescenceRoles) {
    this.#state = state;
    this.#roles = roles;
    this.#activityTick = state.tick - state.timing.quiesceTicks;
  }

  /**
   * Ends quiescence when a message arrives, unless it is a heartbeat or a heartbeat response. Election messages wake
   * the group but do not restart its idle timer. Nor does an ACCEPT, because the leader's timer covers it.
   */
  recordMessage(kind: number): void {
    switch (kind) {
      case HEARTBEAT:
      case HEARTBEAT_REPLY:
        break;
      case ACCEPT:
        this.#discountsVotes = false;
        this.wake();
        break;
      case ACCEPTED:
        if (this.#discountsVotes) this.wake();
        else this.recordActivity();
        break;
      case PREPARE:
      case PROMISE_VOTE:
      case PROMISE:
      case STATUS_QUERY:
      case STATUS_REPLY:
      case TRANSFER:
        this.wake();
        break;
      default:
        this.recordActivity();
    }
  }

  /** Quiesces a replica before its first step, so that thousands of groups do not all hold elections at once. */
  startQuiesced(): void {
    this.#state.isQuiesced = true;
  }

  /** Wakes the group and restarts its idle timer. */
  recordActivity(): void {
    this.wake();
    this.#activityTick = this.#state.tick;
    this.#discountsVotes = false;
  }

  /** True if there has been no activity for `quiesceTicks`. */
  get isUnused(): boolean {
    return this.idleTicks >= this.#state.timing.quiesceTicks;
  }

  /** The number of ticks since the last activity. */
  get idleTicks(): number {
    return this.#state.tick - this.#activityTick;
  }

  /** Makes the last proposal and its votes count as no activity. `idleTicks` is the value from before it. */
  discountProposal(idleTicks: number): void {
    this.#activityTick = this.#state.tick - idleTicks;
    this.#discountsVotes = true;
  }

  /**
   * Wakes the group without restarting its idle timer, for example for an election.
   *
   * ensures Z1: this replica is no longer quiesced, and no longer asks others to quiesce
   */
  wake(): void {
    const state = this.#state;
    if (state.isQuiesced) this.onUnquiesced();
    this.#quiescedMembers = 0;
    state.isQuiesced = false;
    state.quiesceRound = 0;
    if (CONTRACTS) ensures(!state.isQuiesced && state.quiesceRound === 0, 'Z1: any activity must end quiescence');
  }

  /**
   * Called first on every tick. An idle leader asks its followers to quiesce, starting with heartbeat round
   * `nextRound`.
   *
   * ensures Z5: a leader with holders of read grants does not quiesce, because its ticks expire them
   */
  onTick(nextRound: number): void {
    const state = this.#state;
    state.isIdle = state.role === LEADER && this.#isIdle;
    if (!state.isIdle || this.#roles.preferredLeader.isMoving) {
      if (state.quiesceRound > 0) this.wake();
    } else if (state.quiesceRound === 0) {
      state.quiesceRound = nextRound;
      state.isQuiesced = state.configuration.peers === 0;
    }
  }

  /** True if no slot is undecided, all WAL records are durable, and there has been no activity for `quiesceTicks`. */
  get #isIdle(): boolean {
    const { timing, window, commitWatermark, nextEpochSlot, voting } = this.#state;
    if (timing.quiesceTicks === 0 || !this.isUnused) return false;
    if (this.#state.holders !== 0) return false;
    const isSettled = window.nextSlot === commitWatermark && nextEpochSlot === 0 && voting === 'trusted';
    return isSettled && this.#state.hasState && this.#state.persistedSequence === this.#state.lastSequence;
  }

  /**
   * Handles a leader's heartbeat at a follower, and returns whether the follower has quiesced.
   *
   * ensures Z2: a follower quiesces only if the leader asked it to and it has reached the leader's commit watermark
   */
  onHeartbeat(message: Float64Array): boolean {
    const state = this.#state;
    assert(state.role !== LEADER, 'a leader must not be quiesced by another leader');
    const isAsked = message[HEARTBEAT_QUIESCE] === 1;
    state.isQuiesced =
      isAsked && message[M_COMMIT] === state.commitWatermark && this.#isIdle && !this.#roles.reads.isAsking;
    if (CONTRACTS)
      ensures(
        !state.isQuiesced || (isAsked && state.commitWatermark === message[M_COMMIT]),
        'Z2: a quiescing replica must have every chosen slot',
      );
    return state.isQuiesced;
  }

  /**
   * Handles a response to this leader's heartbeat.
   *
   * requires Z3: this replica leads
   * ensures  Z4: a leader quiesces only if all live members have, and they form a quorum. It stays awake if the response
   *              shows that another member should lead, because only its ticks transfer leadership.
   */
  onReply(message: Float64Array): void {
    const state = this.#state;
    if (CONTRACTS) requires(state.role === LEADER, 'Z3: only a leader may ask others to quiesce');
    const from = message[M_FROM] as MemberIndex;
    const isMeant = state.quiesceRound > 0 && message[HEARTBEAT_ROUND] >= state.quiesceRound;
    const rests = isMeant && (message[HEARTBEAT_REPLY_FLAGS] & REPLY_QUIESCED) !== 0;
    this.#quiescedMembers = rests ? this.#quiescedMembers | (1 << from) : this.#quiescedMembers & ~(1 << from);
    state.isQuiesced = isMeant && this.#areAllQuiesced() && !this.#roles.preferredLeader.isMoving;
    if (CONTRACTS)
      ensures(
        !state.isQuiesced || rests || this.#quiescedMembers !== 0,
        'Z4: a leader must not quiesce before its followers',
      );
  }

  #areAllQuiesced(): boolean {
    const { configuration, selfBit } = this.#state;
    for (let m = 0, left = configuration.peers & ~this.#quiescedMembers; left !== 0; m++, left >>>= 1)
      if ((left & 1) === 1 && this.#roles.catchUp.isAlive(m)) return false;
    return configuration.quorums.isLeaderQuorum(this.#quiescedMembers | selfBit);
  }
}
