/** Measures time on two clocks, because `performance.now()` stalls while the host is suspended. */

/** The clocks drift apart by much less than this within the times that are measured. */
const GAP_MS = 1000;

export class Stopwatch {
  #monotonicMs = performance.now();
  #wallMs = Date.now();

  restart(): void {
    this.#monotonicMs = performance.now();
    this.#wallMs = Date.now();
  }

  /** True if `ms` have passed, or if the host was suspended or its clock was set, so that the time is unknown. */
  mayExceed(ms: number): boolean {
    const elapsedMs = performance.now() - this.#monotonicMs;
    return elapsedMs > ms || Math.abs(Date.now() - this.#wallMs - elapsedMs) > GAP_MS;
  }
}
