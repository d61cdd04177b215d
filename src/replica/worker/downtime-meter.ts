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
/**
 * The monotonic clock minus log time, which grows while log time does not advance, at the last calendar that kept the
 * pace. Any other may be from before the outage, and have been applied only at its end.
 */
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
  readonly #ms = Float64Array.of(Number.NaN, Number.NaN, Number.NEGATIVE_INFINITY);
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
    if (this.#clockMs[0] - ms[JUDGED_AT] < PACE_MS) return;
    const lead = this.#clockMs[0] - this.#applied.logTimeMs;
    this.#paced = Math.abs(lead - ms[JUDGED_LEAD]) < PACE_MS ? Math.min(this.#paced + 1, PACED_CALENDARS) : 0;
    if (this.#paced === PACED_CALENDARS) ms[LEAD] = lead;
    ms[JUDGED_LEAD] = lead;
    ms[JUDGED_AT] = this.#clockMs[0];
  }

  /** Returns how long log time has not advanced since it last kept the pace, or Infinity if this replica cannot tell. */
  limitMs(): number {
    if (Number.isNaN(this.#ms[LEAD])) return Number.POSITIVE_INFINITY;
    return this.#clockMs[0] - this.#applied.logTimeMs - this.#ms[LEAD];
  }
}
