/** Tells news from what was said moments ago: a flood of the same makes a counter run, not a log. */

/** The same is news again after so long. */
const QUIET_MS = 5000;
/** So many are remembered; beyond it all others share one place. */
const REMEMBERED_MAX = 256;

export class LogThrottle {
  readonly #lastMs = new Map<string, number>();
  readonly #now: () => number;

  /** `now`: monotonic milliseconds. */
  constructor(now: () => number) {
    this.#now = now;
  }

  shouldLog(wanted: string): boolean {
    const now = this.#now();
    const full = this.#lastMs.size >= REMEMBERED_MAX;
    const key = full && !this.#lastMs.has(wanted) ? 'others' : wanted;
    const last = this.#lastMs.get(key);
    if (last !== undefined && now - last < QUIET_MS) return false;
    if (full) this.#forget(now);
    this.#lastMs.set(key, now);
    return true;
  }

  #forget(now: number): void {
    for (const [key, last] of this.#lastMs) if (now - last >= QUIET_MS) this.#lastMs.delete(key);
  }
}
