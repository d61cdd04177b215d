/**
 * Returns leadership to a group's preferred member, which keeps the leaders of many groups spread over the members.
 * After a failover, the new leader transfers leadership back once the preferred member has been responsive, caught up
 * and willing for 25 to 50 election timeouts. An idle group waits only 5 to 10, and quiesces afterwards.
 *
 * If a transfer does not last, the wait doubles. After three failed transfers, an idle group quiesces with its current
 * leader. A leader that an operator has chosen stays. A leader that the application forbids to lead transfers to any
 * suitable member. This file affects only liveness, never safety.
 * @hot
 */
import type { Prng } from '../base/prng.ts';
import type { MemberIndex, Tick } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import type { LeaderHeartbeat } from './leader-heartbeat.ts';
import type { ReplicaState } from './replica-state.ts';

const WAIT_TIMEOUTS = 25;
/**
 * In an idle group, the wait before leadership returns to the preferred member is divided by this number, because a
 * transfer then delays no calls.
 */
const IDLE_WAIT_DIVISOR = 5;
/**
 * Once failed transfers have lengthened the wait by this factor, an idle group stops trying to return leadership to the
 * preferred member, and quiesces.
 */
const IDLE_FACTOR_MAX = 8;
/** The largest factor by which failed transfers lengthen the wait before the next transfer. */
const WAIT_FACTOR_MAX = 32;

export class PreferredLeader {
  readonly #state: ReplicaState;
  readonly #heartbeats: LeaderHeartbeat;
  readonly #catchUp: CatchUp;
  /**
   * The base wait in ticks before leadership returns to the preferred member. It is randomized, so that a restarted
   * member does not get all its groups back at once.
   */
  readonly #waitTicks: number;
  /**
   * The multiplier of the wait before this replica returns leadership to the preferred member. It doubles with each
   * transfer, as a backoff in case leadership keeps bouncing back. It is reset to 1 if a transfer lasted longer than
   * the wait.
   */
  #factor = 1;
  #transferTick: Tick = 0;
  /** The tick since which the preferred member has continuously been caught up, responsive and willing to lead. */
  #fitTick: Tick = 0;
  /**
   * The `leadershipSerial` at which `#fitTick` was last reset. A different serial shows that this replica has been
   * elected again, so the wait for the preferred member starts over.
   */
  #serial = -1;

  constructor(state: ReplicaState, contact: LeaderHeartbeat, catchUp: CatchUp, prng: Prng) {
    this.#state = state;
    this.#heartbeats = contact;
    this.#catchUp = catchUp;
    const patience = WAIT_TIMEOUTS * state.timing.electionTimeoutTicks;
    this.#waitTicks = patience + prng.range(0, patience);
  }

  /** Called on every tick of a leader. Returns the member to transfer leadership to now, or -1. */
  onTick(): MemberIndex {
    const state = this.#state;
    const { preferred } = state;
    if (!state.mayLead) return this.#pickSuccessor();
    if (preferred < 0 || preferred === state.configuration.self || state.isAppointed) return -1;
    if (this.#serial !== state.leadershipSerial) {
      this.#serial = state.leadershipSerial;
      this.#fitTick = state.tick;
      if (state.tick - this.#transferTick > this.#factor * this.#waitTicks) this.#factor = 1;
      return -1;
    }
    if (!this.isFit(preferred)) {
      this.#fitTick = state.tick;
      return -1;
    }
    const patience = state.isIdle ? this.#waitTicks / IDLE_WAIT_DIVISOR : this.#waitTicks;
    if (state.tick - this.#fitTick < this.#factor * patience) return -1;
    if (this.#factor < WAIT_FACTOR_MAX) this.#factor *= 2;
    this.#fitTick = state.tick;
    this.#transferTick = state.tick;
    return preferred;
  }

  /** True if this leader is going to transfer leadership soon. */
  get isMoving(): boolean {
    const { preferred, configuration, isAppointed, mayLead } = this.#state;
    if (!mayLead) return this.successor >= 0;
    const shouldStay = preferred < 0 || preferred === configuration.self || isAppointed;
    return !shouldStay && this.#factor < IDLE_FACTOR_MAX && this.isFit(preferred);
  }

  /**
   * Picks the member that should take over, when the application has forbidden this leader to lead. Returns that member
   * once per election timeout, so that a lost TRANSFER is repeated, and -1 in between. If no member is suitable, it
   * returns -1 and this replica keeps leading.
   */
  #pickSuccessor(): MemberIndex {
    const { tick, timing } = this.#state;
    if (tick - this.#transferTick < timing.electionTimeoutTicks) return -1;
    this.#transferTick = tick;
    return this.successor;
  }

  /** The best member to transfer leadership to, or -1 if none is suitable. */
  get successor(): MemberIndex {
    return this.#heartbeats.successor(this.#catchUp);
  }

  /** Returns true if `member` is caught up, responsive and willing to lead. */
  isFit(member: MemberIndex): boolean {
    const isCaughtUp =
      this.#catchUp.commitOf(member) + this.#state.timing.windowSlotsMax >= this.#state.commitWatermark;
    return isCaughtUp && this.#heartbeats.isFit(member);
  }
}
