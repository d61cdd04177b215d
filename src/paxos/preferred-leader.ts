/**
 * Returns leadership to a group's preferred member.
 * After a failover, the new leader transfers leadership back once the preferred member has been responsive, caught up
 * and willing for 25 to 50 election timeouts. An idle group waits only 5 to 10, and quiesces afterwards.
 *
 * With FIRST_FIT, that member is the fit voter with the lowest index. All groups thus find the same leader without knowing
 * of each other, also while the first voter is down. Leadership moves only to lower indices, so it cannot circulate.
 *
 * A voter that is far from a quorum (`distant`) comes after all others. As a leader it steps aside if followers learn from
 * vote notices, because its own writes then take one round trip whichever member leads.
 *
 * If a transfer does not last, the wait doubles. After three failed transfers, an idle group quiesces with its current
 * leader. A leader that an operator has chosen stays. A leader that the application forbids to lead transfers to any
 * suitable member. This file affects only liveness, never safety.
 * @hot
 */
import { CONTRACTS, ensures } from '../base/assert.ts';
import type { Prng } from '../base/prng.ts';
import type { MemberIndex, Tick } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import type { LeaderHeartbeat } from './leader-heartbeat.ts';
import type { ReplicaState } from './replica-state.ts';
import type { VoteNotices } from './vote-notices.ts';

/** In place of a preferred member: the first voter that is fit to lead. */
export const FIRST_FIT = -2;

const WAIT_TIMEOUTS = 25;
/** The wait under FIRST_FIT for a member that has been fit since the election, which it merely lost. */
const RIVAL_WAIT_TIMEOUTS = 2;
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
  readonly #notices: Pick<VoteNotices, 'areAvailable'>;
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
  #electedTick: Tick = 0;
  /** The member to which `#fitTick` refers. */
  #awaited: MemberIndex = -1;

  constructor(
    state: ReplicaState,
    contact: LeaderHeartbeat,
    catchUp: CatchUp,
    prng: Prng,
    notices: Pick<VoteNotices, 'areAvailable'>,
  ) {
    this.#notices = notices;
    this.#state = state;
    this.#heartbeats = contact;
    this.#catchUp = catchUp;
    const patience = WAIT_TIMEOUTS * state.timing.electionTimeoutTicks;
    this.#waitTicks = patience + prng.range(0, patience);
  }

  /** Called on every tick of a leader. Returns the member to transfer leadership to now, or -1. */
  onTick(): MemberIndex {
    const state = this.#state;
    if (!state.mayLead) return this.#pickSuccessor();
    if (this.#serial !== state.leadershipSerial) {
      this.#serial = state.leadershipSerial;
      this.#electedTick = state.tick;
      this.#awaited = -1;
      if (state.tick - this.#transferTick > this.#factor * this.#waitTicks) this.#factor = 1;
    }
    const { target } = this;
    if (target !== this.#awaited) this.#fitTick = state.tick;
    this.#awaited = target;
    if (target < 0 || state.tick - this.#fitTick < this.#factor * this.#patience) return -1;
    if (this.#factor < WAIT_FACTOR_MAX) this.#factor *= 2;
    this.#fitTick = state.tick;
    this.#transferTick = state.tick;
    return target;
  }

  /** The ticks for which the target must have been fit, before the backoff. */
  get #patience(): number {
    const { preferred, isIdle, timing } = this.#state;
    const timeout = timing.electionTimeoutTicks;
    const isRival = this.#factor === 1 && this.#fitTick - this.#electedTick <= timeout;
    if (preferred === FIRST_FIT && isRival) return RIVAL_WAIT_TIMEOUTS * timeout;
    // Groups that share a leader move together.
    const ticks = preferred === FIRST_FIT ? WAIT_TIMEOUTS * timeout : this.#waitTicks;
    return isIdle ? Math.ceil(ticks / IDLE_WAIT_DIVISOR) : ticks;
  }

  /**
   * The fit member that should lead in place of this leader, or -1.
   *
   * ensures C5: a distant member is the target only if it is the preferred one
   * ensures C6: a distant leader that is neither preferred nor appointed has a target, if vote notices are available and a
   *              fit member is not distant
   */
  get target(): MemberIndex {
    const { preferred, configuration, isAppointed } = this.#state;
    const { self, nodeIds } = configuration;
    if (isAppointed || preferred === self) return -1;
    if (preferred >= 0 && this.isFit(preferred)) return preferred;
    const stepsAside = this.#isDistant(self) && this.#notices.areAvailable;
    const target = this.#firstNear(stepsAside ? nodeIds.length : preferred === FIRST_FIT ? self : 0);
    if (CONTRACTS) ensures(target < 0 || !this.#isDistant(target), 'C5: a distant member must be no automatic target');
    return target;
  }

  /** Returns the first fit member below the index `end` that is not distant, or -1. */
  #firstNear(end: number): MemberIndex {
    for (let member = 0; member < end; member++) if (!this.#isDistant(member) && this.isFit(member)) return member;
    return -1;
  }

  #isDistant(member: MemberIndex): boolean {
    return (this.#state.distant & (1 << member)) !== 0;
  }

  /** True if this leader is going to transfer leadership soon. */
  get isMoving(): boolean {
    return this.#state.mayLead ? this.#factor < IDLE_FACTOR_MAX && this.target >= 0 : this.successor >= 0;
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

  /**
   * The best member to transfer leadership to, or -1 if none is suitable.
   *
   * ensures C7: a distant member is the successor only if no other member is fit
   * ensures C10: a member that needs a snapshot is not the successor, because it cannot lead until it has installed one
   */
  get successor(): MemberIndex {
    const best = this.#heartbeats.successor(this.#catchUp);
    if (best < 0 || this.#catchUp.needsSnapshot(best)) return -1;
    const near = this.#isDistant(best) ? this.#firstNear(this.#state.configuration.nodeIds.length) : -1;
    return near >= 0 ? near : best;
  }

  /** Returns true if `member` is caught up, responsive and willing to lead. One that needs a snapshot is not caught up. */
  isFit(member: MemberIndex): boolean {
    const { commitWatermark, timing } = this.#state;
    const isCaughtUp = this.#catchUp.commitOf(member) + timing.windowSlotsMax >= commitWatermark;
    return isCaughtUp && !this.#catchUp.needsSnapshot(member) && this.#heartbeats.isFit(member);
  }
}
