/**
 * The slot that a restarted replica must apply before it answers stale reads, so that they never go backward.
 *
 * Earlier reads saw at most what this process has reported as applied. After a restart of the process, they saw at most
 * the slots that the WAL holds. The last of those are only votes, which may never be chosen, so reads wait for them
 * only for UNCONFIRMED_MS. Stale reads thus still work without a majority.
 * @hot
 */
import type { Slot } from '../../base/types.ts';

export const UNCONFIRMED_MS = 1000;

export class StaleFloor {
  readonly #clockMs: Float64Array;
  readonly #chosen: Slot;
  readonly #voted: Slot;
  /** When the first read asked, or -1. Replaying the log may take long, and must not use up the wait. */
  readonly #sinceMs = new Float64Array(1).fill(-1);

  /** All slots below `chosen` are known to be chosen, and the WAL has no slot from `voted` on. */
  constructor(chosen: Slot, voted: Slot, clockMs: Float64Array) {
    this.#chosen = chosen;
    this.#voted = voted;
    this.#clockMs = clockMs;
  }

  /** Returns true if a replica that has applied all slots below `applied` may answer stale reads. */
  isReached(applied: Slot): boolean {
    if (applied < this.#chosen) return false;
    if (applied >= this.#voted) return true;
    if (this.#sinceMs[0] < 0) this.#sinceMs[0] = this.#clockMs[0];
    return this.#clockMs[0] - this.#sinceMs[0] >= UNCONFIRMED_MS;
  }
}
