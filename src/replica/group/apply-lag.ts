/**
 * Measures how long a replica's chosen slots wait to be applied. A worker applies in slices, so a replica that votes and
 * answers promptly can still be seconds behind. One commit watermark at a time is timed until it is applied.
 * @hot
 */
import type { Slot, Tick } from '../../base/types.ts';

export class ApplyLag {
  #timedEnd: Slot = 0;
  #timedTick: Tick = 0;
  /** How long the timed watermark has been seen waiting. */
  #waitedTicks = 0;
  /** The same for the previous one, which counts for as long as some slot is unapplied. */
  #lastTicks = 0;

  get ticks(): number {
    return Math.max(this.#waitedTicks, this.#lastTicks);
  }

  /** How long the timed watermark has waited, or 0 once `applied` has reached it. */
  waitedTicks(applied: Slot): number {
    return applied < this.#timedEnd ? this.#waitedTicks : 0;
  }

  observe(tick: Tick, applied: Slot, commit: Slot): void {
    if (applied >= this.#timedEnd || applied >= commit) {
      this.#lastTicks = applied >= commit ? 0 : this.#waitedTicks;
      this.#timedEnd = commit;
      this.#timedTick = tick;
    }
    this.#waitedTicks = tick - this.#timedTick;
  }
}
