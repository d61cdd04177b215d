/**
 * Limits the downtime that a new leader logs. Two leaders' wall clocks show that time plus their difference, which would
 * shorten every TTL at each change to the clock that is ahead. A replica that saw the shard run can measure the time by
 * its own monotonic clock. One that has just started cannot, because the slots that it applies may be of any age.
 * @hot
 */
import type { Slot } from '../../base/types.ts';

/** A replica has seen the shard run once this many calendars in a row have arrived at the pace of their log times. */
const PACED_CALENDARS = 3;
/** The error that this pace may have, and the least distance between those calendars. Checkpoints are 1 s apart. */
const PACE_MS = 500;

// Indexes into `#ms`.
/** The monotonic clock minus log time at the last calendar. It grows while log time stands still. */
const LEAD = 0;
/** The same, and the monotonic time, at the last calendar whose pace was judged. */
const JUDGED_LEAD = 1;
const JUDGED_AT = 2;

interface AppliedTimes {
  readonly calendarEnd: Slot;
  readonly logTimeMs: number;
}

export class DowntimeMeter {
  readonly #applied: AppliedTimes;
  readonly #clockMs: Float64Array;
  readonly #ms = Float64Array.of(0, Number.NaN, Number.NEGATIVE_INFINITY);
  #calendarEnd: Slot = 0;
  #paced = 0;

  constructor(applied: AppliedTimes, clockMs: Float64Array) {
    this.#applied = applied;
    this.#clockMs = clockMs;
  }

  onApplied(): void {
    if (this.#applied.calendarEnd === this.#calendarEnd) return;
    this.#calendarEnd = this.#applied.calendarEnd;
    const ms = this.#ms;
    ms[LEAD] = this.#clockMs[0] - this.#applied.logTimeMs;
    if (this.#paced === PACED_CALENDARS || this.#clockMs[0] - ms[JUDGED_AT] < PACE_MS) return;
    this.#paced = Math.abs(ms[LEAD] - ms[JUDGED_LEAD]) < PACE_MS ? this.#paced + 1 : 0;
    ms[JUDGED_LEAD] = ms[LEAD];
    ms[JUDGED_AT] = this.#clockMs[0];
  }

  /** Returns how long log time has stood still since the last calendar, or Infinity if this replica cannot tell. */
  limitMs(): number {
    if (this.#paced < PACED_CALENDARS) return Number.POSITIVE_INFINITY;
    return this.#clockMs[0] - this.#applied.logTimeMs - this.#ms[LEAD];
  }
}
