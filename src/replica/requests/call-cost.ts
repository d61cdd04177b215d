/**
 * Measures the machine time that a lane's recent calls have taken on average.
 * @hot
 */

/** The average covers this much work or this many calls. */
const RECENT_WORK_MS = 250;
const RECENT_CALLS = 1024;
/** A new lane counts as having had this many free calls, because the first real ones are slow until they are compiled. */
const PRIOR_CALLS = 64;

export class CallCost {
  /** The time that the machine has spent on the recent calls. The applier and the read queue add to it. */
  readonly workMs = new Float64Array(1);
  /** The number of those calls. */
  readonly calls = Float64Array.of(PRIOR_CALLS);
  /** The parts of both that precede the last `fade`. */
  readonly #earlierMs = new Float64Array(1);
  readonly #earlierCalls = new Float64Array(1);

  get callsPerMs(): number {
    return this.calls[0] / this.workMs[0];
  }

  /** Like `callsPerMs`, but only for the calls since the last `fade`. */
  get latestCallsPerMs(): number {
    return (this.calls[0] - this.#earlierCalls[0]) / (this.workMs[0] - this.#earlierMs[0]);
  }

  /** Keeps the average, but lowers the weight of the calls so far. */
  fade(): void {
    const kept = Math.min(1, RECENT_WORK_MS / this.workMs[0], RECENT_CALLS / this.calls[0]);
    this.#earlierMs[0] = this.workMs[0] *= kept;
    this.#earlierCalls[0] = this.calls[0] *= kept;
  }
}
