/**
 * The time that this replica's machine has spent on each prefix of a group's log. Slots have no fixed cost, so this is how
 * a leader converts the slots that a follower has yet to apply into time. It keeps a fixed number of points, which are
 * further apart the older they are, and interpolates between them.
 * @hot
 */
import type { Slot } from '../../base/types.ts';

const POINTS_MAX = 64;
/** The least work between two points. */
const POINT_MS = 10;

export class WorkHistory {
  /** The work so far, including that on a paused slot. The driver adds to it. */
  readonly totalMs = new Float64Array(1);
  /** The points, as watermarks and the work below them. The last one moves with each slot. */
  readonly #slots = new Float64Array(POINTS_MAX);
  readonly #ms = new Float64Array(POINTS_MAX);
  #last = 0;

  /** Starts over at a snapshot, whose slots this replica has not timed. */
  restart(watermark: Slot): void {
    this.#last = 0;
    this.#slots[0] = watermark;
    this.#ms[0] = this.totalMs[0];
  }

  onApplied(watermark: Slot): void {
    if (this.#last === 0 || this.totalMs[0] - this.#ms[this.#last - 1] > POINT_MS) {
      if (this.#last === POINTS_MAX - 1) this.#dropPoint();
      else this.#last += 1;
    }
    this.#slots[this.#last] = watermark;
    this.#ms[this.#last] = this.totalMs[0];
  }

  /** Returns the work on the complete slots from `watermark` on. Slots before the first point count with the mean cost. */
  msFrom(watermark: Slot): number {
    const slots = this.#slots;
    const ms = this.#ms;
    const last = this.#last;
    if (last === 0 || watermark >= slots[last]) return 0;
    let low = last - 1;
    while (low > 0 && slots[low] > watermark) low -= 1;
    const high = watermark < slots[0] ? last : low + 1;
    return ms[last] - ms[high] + ((ms[high] - ms[low]) * (slots[high] - watermark)) / (slots[high] - slots[low]);
  }

  /** Drops the point whose neighbors are closest, relative to their age. */
  #dropPoint(): void {
    const ms = this.#ms;
    let best = 1;
    let least = Number.POSITIVE_INFINITY;
    for (let i = 1; i < this.#last; i++) {
      const gap = (ms[i + 1] - ms[i - 1]) / (this.totalMs[0] - ms[i + 1] + POINT_MS);
      if (gap >= least) continue;
      least = gap;
      best = i;
    }
    ms.copyWithin(best, best + 1);
    this.#slots.copyWithin(best, best + 1);
  }
}
