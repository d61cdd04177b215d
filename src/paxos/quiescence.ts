/**
 * Groups that nobody uses rest: their time passes QUIESCE_FACTOR times slower, at all members alike. So heartbeats, time-outs and retries keep their proportions and
 * cost next to nothing. Whatever comes in, but for the heartbeats of the rest itself, ends it at once.
 *
 *   leader     nothing for `quiesceTicks` ─▶ HEARTBEAT "rest" ───────────────▶ all who live say that they rest ─▶ rests too
 *   follower                              has all that is chosen, waits for nothing ─▶ says that it rests
 *
 * An election is no use of the group: who is elected and finds nothing to do rests at once, so thousands of groups that begin cost little.
 *
 * Who rests finds out late that a member is gone, so the driver's host tells it (`suspect`): links between nodes have heartbeats of their own, one for all
 * groups. Liveness only: ballots and votes know nothing of it, and leases go by the clock.
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { MemberIndex, Tick } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import {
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
  place: PreferredLeader;
  reads: ReadIndex;
}

export class Quiescence {
  readonly #state: ReplicaState;
  readonly #roles: QuiescenceRoles;
  /** Something came in then, or was wanted here. */
  #stirredTick: Tick;
  /** Members that said that they rest, a bit each. */
  #resting = 0;
  /** Told when a rest ends: the driver's host looked at this group rarely. */
  onUnquiesced: () => void = () => {};

  constructor(state: ReplicaState, roles: QuiescenceRoles) {
    this.#state = state;
    this.#roles = roles;
    this.#stirredTick = state.tick - state.timing.quiesceTicks;
  }

  /** A message of this kind came. */
  hear(kind: number): void {
    switch (kind) {
      case HEARTBEAT:
      case HEARTBEAT_REPLY:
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

  /** Something is to be done. */
  recordActivity(): void {
    this.wake();
    this.#stirredTick = this.#state.tick;
  }

  /**
   * The members have to agree on who leads; nobody uses the group for that.
   *
   * ensures Z1: this replica rests no more, nor does it ask others to
   */
  wake(): void {
    const state = this.#state;
    if (state.isQuiesced) this.onUnquiesced();
    this.#resting = 0;
    state.isQuiesced = false;
    state.restRound = 0;
    if (CONTRACTS) ensures(!state.isQuiesced && state.restRound === 0, 'Z1: whatever comes in ends the rest');
  }

  /** Once per tick, before the others: a leader finds out whether there is nothing to do. `nextRound`: serial of the next heartbeat. */
  onTick(nextRound: number): void {
    const state = this.#state;
    state.isIdle = state.role === LEADER && this.#isIdle;
    if (!state.isIdle || this.#roles.place.isMoving) {
      if (state.restRound > 0) this.wake();
    } else if (state.restRound === 0) {
      state.restRound = nextRound;
      state.isQuiesced = state.configuration.peers === 0;
    }
  }

  /** Nothing is open, nothing is awaited, and nothing has come for a while. */
  get #isIdle(): boolean {
    const { tick, timing, window, commitWatermark, nextEpochSlot, isUnverified, isRejoining } = this.#state;
    if (timing.quiesceTicks === 0 || tick - this.#stirredTick < timing.quiesceTicks) return false;
    const isSettled = window.nextSlot === commitWatermark && nextEpochSlot === 0 && !isUnverified && !isRejoining;
    return isSettled && this.#state.hasState && this.#state.persistedSequence === this.#state.lastSequence;
  }

  /**
   * A follower got a heartbeat of its leader; returns whether it says that it rests.
   *
   * ensures Z2: who rests was asked to, and has everything that the leader knows to be chosen
   */
  onHeartbeat(message: Float64Array): boolean {
    const state = this.#state;
    assert(state.role !== LEADER, 'a leader hears no other');
    const isAsked = message[HEARTBEAT_QUIESCE] === 1;
    state.isQuiesced =
      isAsked && message[M_COMMIT] === state.commitWatermark && this.#isIdle && !this.#roles.reads.isAsking;
    if (CONTRACTS)
      ensures(!state.isQuiesced || (isAsked && state.commitWatermark === message[M_COMMIT]), 'Z2: nothing is missing');
    return state.isQuiesced;
  }

  /**
   * An answer to a heartbeat of this leader.
   *
   * requires Z3: this replica leads
   * ensures  Z4: a leader rests only where all who were heard lately rest, and are enough to go on with
   */
  onReply(message: Float64Array): void {
    const state = this.#state;
    if (CONTRACTS) requires(state.role === LEADER, 'Z3: only a leader asks others to rest');
    const from = message[M_FROM] as MemberIndex;
    const isMeant = state.restRound > 0 && message[HEARTBEAT_ROUND] >= state.restRound;
    const rests = isMeant && (message[HEARTBEAT_REPLY_FLAGS] & REPLY_QUIESCED) !== 0;
    this.#resting = rests ? this.#resting | (1 << from) : this.#resting & ~(1 << from);
    state.isQuiesced = isMeant && this.#areAllResting();
    if (CONTRACTS) ensures(!state.isQuiesced || rests || this.#resting !== 0, 'Z4: nobody rests alone');
  }

  #areAllResting(): boolean {
    const { configuration, selfBit } = this.#state;
    for (let m = 0, left = configuration.peers & ~this.#resting; left !== 0; m++, left >>>= 1)
      if ((left & 1) === 1 && this.#roles.catchUp.isAlive(m)) return false;
    return configuration.quorums.isLeaderQuorum(this.#resting | selfBit);
  }
}
