/**
 * Where the leader of a group belongs: with the member that is preferred for it, so that the leaders of many groups are spread over the members.
 * After a fail-over or a restart another member stands in. It hands back once the preferred one has been fit for a while.
 *
 *   stands in ── the preferred member answers, is caught up, carries no burden: for 25 to 50 election timeouts ──▶ TRANSFER
 *                nobody uses the group:         for 5 to 10, and only then does the group rest
 *
 * A preferred member that cannot lead, because others do not reach it, is asked ever more rarely. After three times in vain a group that nobody uses rests
 * where it is. A leader that somebody has asked for stays. One that the
 * application wants to lead no more hands on to whoever is fit. Liveness only; nothing here can hurt safety.
 * @hot
 */
import type { Prng } from '../base/prng.ts';
import type { MemberIndex, Tick } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import type { LeaderHeartbeat } from './leader-heartbeat.ts';
import type { ReplicaState } from './replica-state.ts';

const PATIENCE_TIMEOUTS = 25;
/** Moving a group that nobody uses holds nobody up: it waits so many times shorter. */
const IDLE_HASTE = 5;
/** Such a group rests once it would wait so many times longer than at first. */
const IDLE_FACTOR_MAX = 8;
/** How many times longer than at first it waits at most. */
const PATIENCE_MOST = 32;

export class PreferredLeader {
  readonly #state: ReplicaState;
  readonly #contact: LeaderHeartbeat;
  readonly #catchUp: CatchUp;
  /** Drawn, so that the groups of a member that comes back do not return all at once. */
  readonly #patience: number;
  /** How many times longer it waits now: twice as long as before the last hand-over, unless that held. */
  #factor = 1;
  #handedTick: Tick = 0;
  /** The preferred member is fit since then. */
  #fitTick: Tick = 0;
  /** Leadership that this is about. */
  #serial = -1;

  constructor(state: ReplicaState, contact: LeaderHeartbeat, catchUp: CatchUp, prng: Prng) {
    this.#state = state;
    this.#contact = contact;
    this.#catchUp = catchUp;
    const patience = PATIENCE_TIMEOUTS * state.timing.electionTimeoutTicks;
    this.#patience = patience + prng.range(0, patience);
  }

  /** The member that this leader should hand over to now; -1 where it stays. Asked once per tick. */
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

  /** True where the leader will hand over before long. */
  get isMoving(): boolean {
    const { preferred, configuration, isAppointed, mayLead } = this.#state;
    if (!mayLead) return this.successor >= 0;
    const isHome = preferred < 0 || preferred === configuration.self || isAppointed;
    return !isHome && this.#factor < IDLE_FACTOR_MAX && this.isFit(preferred);
  }

  /** Once per election timeout, because a TRANSFER may be lost. Where nobody else is fit it goes on. */
  #handOn(): MemberIndex {
    const { tick, timing } = this.#state;
    if (tick - this.#handedTick < timing.electionTimeoutTicks) return -1;
    this.#handedTick = tick;
    return this.successor;
  }

  /** Whom this leader should hand over to; -1 where nobody is fit. */
  get successor(): MemberIndex {
    return this.#contact.successor(this.#catchUp);
  }

  /** True where `member` could lead at once, and has nothing against it. */
  isFit(member: MemberIndex): boolean {
    const isCaughtUp =
      this.#catchUp.commitOf(member) + this.#state.timing.windowSlotsMax >= this.#state.commitWatermark;
    return isCaughtUp && this.#contact.isFit(member);
  }
}
