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

const PATIENCE_TIMEOUTS = 25;
/** An idle group waits this many times less, because moving it delays no calls. */
const IDLE_HASTE = 5;
/** An idle group stops trying and quiesces once its wait has grown by this factor. */
const IDLE_FACTOR_MAX = 8;
/** The largest factor by which the wait grows. */
const PATIENCE_MOST = 32;

export class PreferredLeader {
  readonly #state: ReplicaState;
  readonly #contact: LeaderHeartbeat;
  readonly #catchUp: CatchUp;
  /** The wait in ticks. It is randomized, so that a restarted member does not get all its groups back at once. */
  readonly #patience: number;
  /** The current backoff factor. It doubles with each transfer, and is reset if the transfer lasted. */
  #factor = 1;
  #handedTick: Tick = 0;
  /** The tick since which the preferred member has been able to lead. */
  #fitTick: Tick = 0;
  /** The serial number of the leadership that `#fitTick` belongs to. */
  #serial = -1;

  constructor(state: ReplicaState, contact: LeaderHeartbeat, catchUp: CatchUp, prng: Prng) {
    this.#state = state;
    this.#contact = contact;
    this.#catchUp = catchUp;
    const patience = PATIENCE_TIMEOUTS * state.timing.electionTimeoutTicks;
    this.#patience = patience + prng.range(0, patience);
  }

  /** Called on every tick of a leader. Returns the member to transfer leadership to now, or -1. */
  onTick(): MemberIndex {
    const state = this.#state;
    const { preferred } = state;
    if (!state.mayLead) return this.#handOn();
    if (preferred < 0 || preferred === state.configuration.self || state.isAppointed) return -1;
    if (this.#serial !== state.leadershipSerial) {
      this.#serial = state.leadershipSerial;
      this.#fitTick = state.tick;
      if (state.tick - this.#handedTick > this.#factor * this.#patience) this.#factor = 1;
      return -1;
    }
    if (!this.isFit(preferred)) {
      this.#fitTick = state.tick;
      return -1;
    }
    const patience = state.isIdle ? this.#patience / IDLE_HASTE : this.#patience;
    if (state.tick - this.#fitTick < this.#factor * patience) return -1;
    if (this.#factor < PATIENCE_MOST) this.#factor *= 2;
    this.#fitTick = state.tick;
    this.#handedTick = state.tick;
    return preferred;
  }

  /** True if this leader is going to transfer leadership soon. */
  get isMoving(): boolean {
    const { preferred, configuration, isAppointed, mayLead } = this.#state;
    if (!mayLead) return this.successor >= 0;
    const isHome = preferred < 0 || preferred === configuration.self || isAppointed;
    return !isHome && this.#factor < IDLE_FACTOR_MAX && this.isFit(preferred);
  }

  /**
   * Returns a successor once per election timeout, because a TRANSFER may be lost. Without one, this replica keeps
   * leading.
   */
  #handOn(): MemberIndex {
    const { tick, timing } = this.#state;
    if (tick - this.#handedTick < timing.electionTimeoutTicks) return -1;
    this.#handedTick = tick;
    return this.successor;
  }

  /** The best member to transfer leadership to, or -1 if none is suitable. */
  get successor(): MemberIndex {
    return this.#contact.successor(this.#catchUp);
  }

  /** Returns true if `member` is caught up, responsive and willing to lead. */
  isFit(member: MemberIndex): boolean {
    const isCaughtUp =
      this.#catchUp.commitOf(member) + this.#state.timing.windowSlotsMax >= this.#state.commitWatermark;
    return isCaughtUp && this.#contact.isFit(member);
  }
}
