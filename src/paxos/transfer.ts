/**
 * Times a transfer of leadership. A candidate that lacks chosen slots must fetch them before it can lead, and loses the
 * election if that takes long. The leader therefore stops proposing until its successor holds every slot.
 *
 *   request ─▶ draining ── the successor holds every slot ──▶ TRANSFER ── a higher ballot ──▶ follower
 *                 └─ no progress, or DRAIN_TIMEOUTS ─────────────▲   └── an election timeout ──▶ proposes again
 *
 * Nothing pauses for a successor that is silent, has no vote or is still far behind. A burdened leader does not drain,
 * because its log may have failed. This file affects only liveness, never safety.
 * @hot
 */
import { ACCEPTOR_WINDOW_SLOTS, MEMBERS_MAX } from '../base/limits.ts';
import type { MemberIndex, Slot, Tick } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import type { LeaderHeartbeat } from './leader-heartbeat.ts';
import { ACCEPTED_END, M_COMMIT, M_FROM, M_SLOT } from './message.ts';
import type { ReplicaState } from './replica-state.ts';

/** A leader waits for its successor for at most this many election timeouts, because its writes wait too. */
export const DRAIN_TIMEOUTS = 10;

export class Transfer {
  readonly #state: ReplicaState;
  readonly #heartbeats: LeaderHeartbeat;
  readonly #catchUp: CatchUp;
  /** The member that is to get a TRANSFER, or -1. */
  successor: MemberIndex = -1;
  isAppointed = false;
  /** Each member has learned, or voted in this leadership for, every slot below this one. */
  readonly #heldEnd: Slot[] = new Array<Slot>(MEMBERS_MAX).fill(0);
  #requestTick: Tick = 0;
  /** The tick of the last progress, or of the TRANSFER, and a sum that grows with each step of progress. */
  #movedTick: Tick = 0;
  #progress = 0;

  constructor(state: ReplicaState, heartbeats: LeaderHeartbeat, catchUp: CatchUp) {
    this.#state = state;
    this.#heartbeats = heartbeats;
    this.#catchUp = catchUp;
  }

  /** Starts a leadership. */
  reset(): void {
    this.successor = -1;
    this.#heldEnd.fill(0);
    this.#state.isTransferring = false;
  }

  /** Records the votes in an ACCEPTED of this leader's ballot. */
  onAccepted(message: Float64Array): void {
    const from = message[M_FROM] as MemberIndex;
    const held = Math.max(this.#heldEnd[from], message[M_COMMIT]);
    this.#heldEnd[from] = (message[M_SLOT] <= held ? Math.max(held, message[ACCEPTED_END]) : held) as Slot;
  }

  /** Names the successor. A request during another one does not extend the wait. */
  request(member: MemberIndex, isAppointed: boolean): void {
    if (this.successor < 0) {
      this.#requestTick = this.#state.tick;
      this.#movedTick = this.#state.tick;
    }
    this.successor = member;
    this.isAppointed = isAppointed;
  }

  /**
   * Pauses the proposer as needed, and returns true if the successor should get its TRANSFER now.
   *
   * ensures C8: a live successor gets TRANSFER once it holds every slot, unless its progress stops or the wait runs out
   */
  review(): boolean {
    const state = this.#state;
    const { successor } = this;
    const { tick, timing, window } = state;
    const isLive = this.#isLive(successor);
    const held = Math.max(this.#heldEnd[successor], this.#catchUp.commitOf(successor));
    state.isTransferring = isLive && held + ACCEPTOR_WINDOW_SLOTS >= window.nextSlot;
    if (!isLive || state.isBurdened || (window.base === window.nextSlot && held >= window.nextSlot)) return true;
    if (held + window.base !== this.#progress) this.#movedTick = tick;
    this.#progress = held + window.base;
    const isStuck = tick - this.#movedTick > timing.electionTimeoutTicks + state.backlogTicks[successor];
    return isStuck || tick - this.#requestTick > DRAIN_TIMEOUTS * timing.electionTimeoutTicks;
  }

  #isLive(member: MemberIndex): boolean {
    return ((this.#state.configuration.quorums.voters >>> member) & 1) === 1 && !this.#heartbeats.isSilent(member);
  }

  onSent(): void {
    this.successor = -1;
    this.#movedTick = this.#state.tick;
  }

  /**
   * Returns true while a transfer is in progress.
   *
   * ensures C9: a leader that still leads an election timeout after its TRANSFER proposes again, and not before
   */
  onTick(): boolean {
    const state = this.#state;
    if (this.successor >= 0) return true;
    if (state.tick - this.#movedTick >= state.timing.electionTimeoutTicks) state.isTransferring = false;
    return state.isTransferring;
  }
}
