/** Suppresses repeated log messages, so that a flood of the same event does not flood the log. */

/** Repeats of a logged message are suppressed for this long. */
const QUIET_MS = 5000;
/**
 * At most this many distinct messages are throttled separately. Any further messages are throttled together, as if they
 * were the same message.
 */
const REMEMBERED_MAX = 256;

export class LogThrottle {
  readonly #lastMs = new Map<string, number>();
  readonly #now: () => number;

  /** `now` returns monotonic milliseconds. */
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
