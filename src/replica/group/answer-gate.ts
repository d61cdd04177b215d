/**
 * Holds a replica's replies and reads while the members may differ in code, options, locale or Node.js
 * (coordinator/rollout/likeness), until a quorum has given the same replies. A read needs the very state that was
 * confirmed, so the replica applies its slots in rounds while callers wait:
 *
 *   apply what was chosen when the round began ─▶ ask the members, and apply nothing ─▶ a quorum agrees: answer ─┐
 *     ▲──────────────────────────────────────────────────────────────────────────────────────────────────────────┘
 *
 * Waiting replicas cannot block each other, because the one that has applied least gets its answer at once.
 * @hot
 */
import type { Slot, Tick } from '../../base/types.ts';
import type { Replica } from '../../paxos/replica.ts';
import type { Applier } from '../apply/applier.ts';
import type { Confirmation } from './confirmation.ts';

/** The parts of the group driver that the gate uses. */
export interface Gated {
  readonly appliedWatermark: Slot;
  readonly applier: Pick<Applier, 'isObservable'>;
  readonly confirmation: Pick<Confirmation, 'request' | 'askAgain' | 'isConfirmed' | 'isOutrun'>;
  readonly replica: Pick<Replica, 'state' | 'isLeader' | 'hearsLeader' | 'quiescence'>;
  beginReadRound(): unknown;
}

const NONE = -1;

export class AnswerGate {
  readonly #group: Gated;
  #confirmed: Slot = 0;
  /** The watermark up to which this round applies, or NONE between rounds. */
  #roundEnd: Slot = NONE;
  /** The watermark that the members were last asked about, and the ticks of the first and the last such question. */
  #asked: Slot = NONE;
  #firstAskedAt: Tick = 0;
  #lastAskedAt: Tick = 0;
  #isWaiting = false;

  constructor(group: Gated) {
    this.#group = group;
  }

  /** True while the replica must apply nothing. */
  get holdsSlots(): boolean {
    return this.#isWaiting && this.#asked === this.#group.appliedWatermark && this.#group.applier.isObservable;
  }

  /** True if this replica waits in vain, because it reaches no quorum. */
  get isCutOff(): boolean {
    return this.#isWaiting && this.#isOverdue && !this.#group.replica.hearsLeader;
  }

  get #isOverdue(): boolean {
    const { tick, timing } = this.#group.replica.state;
    return tick - this.#firstAskedAt > timing.electionTimeoutTicks;
  }

  /**
   * Returns true if a quorum has confirmed all that this replica has applied.
   *
   * ensures T23: while the members may differ, a call is answered only from a state that a quorum has confirmed
   */
  admits(hasCallers: boolean): boolean {
    const { appliedWatermark, applier, confirmation, replica } = this.#group;
    this.#isWaiting = false;
    if (!applier.isObservable) return false;
    if (appliedWatermark === this.#confirmed) return true;
    if (!hasCallers) return false;
    if (this.#roundEnd === NONE) this.#roundEnd = replica.state.commitWatermark;
    if (appliedWatermark < this.#roundEnd) return false;
    if (appliedWatermark !== this.#asked) this.#ask();
    if (!confirmation.isConfirmed) return this.#wait();
    this.#confirmed = appliedWatermark;
    this.#roundEnd = NONE;
    return true;
  }

  #ask(): void {
    const group = this.#group;
    this.#asked = group.appliedWatermark;
    this.#firstAskedAt = this.#lastAskedAt = group.replica.state.tick;
    // The followers can compare the newest slots only once they know that these are chosen.
    if (group.replica.isLeader) group.beginReadRound();
    group.confirmation.request();
  }

  #wait(): false {
    const { confirmation, replica } = this.#group;
    const { tick, timing, commitWatermark } = replica.state;
    replica.quiescence.recordActivity();
    if (tick - this.#lastAskedAt >= timing.heartbeatTicks) {
      this.#lastAskedAt = tick;
      confirmation.askAgain();
    }
    // Members that are far ahead, or have loaded a snapshot, can confirm only a later watermark.
    const isFutile = confirmation.isOutrun || this.#isOverdue;
    if (isFutile && commitWatermark > this.#asked) this.#roundEnd = commitWatermark;
    else this.#isWaiting = true;
    return false;
  }
}
