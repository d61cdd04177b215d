/**
 * Load generators for promise-based calls. They keep either a fixed number of calls in flight, or one call at a time.
 */
import type { Histogram } from '../../src/base/histogram.ts';

/**
 * Only one in this many concurrent callers is timed, because reading the clock would add a tenth to the cost of each
 * call.
 */
const TIMED_EACH = 8;

export type Call = (slot: number) => Promise<unknown>;

/** Makes one call after another for `ms`, and returns their number. */
export async function callAlone(call: () => Promise<unknown>, ms: number, latency: Histogram): Promise<number> {
  const end = performance.now() + ms;
  let calls = 0;
  for (let start = performance.now(); start < end; start = performance.now()) {
    await call();
    latency.record((performance.now() - start) * 1e3);
    calls += 1;
  }
  return calls;
}

export class PromiseLoad {
  completed = 0;
  /** The first rejection, which fails the case. */
  error: unknown;
  readonly #call: Call;
  readonly #latency: Histogram;
  readonly #starts: Float64Array;
  readonly #onSettled: (() => void)[];
  readonly #onRejected: (error: unknown) => void;
  #isOpen = true;
  #running = 0;
  #onIdle: (() => void) | undefined;

  constructor(call: Call, slots: number, latency: Histogram) {
    this.#call = call;
    this.#latency = latency;
    this.#starts = new Float64Array(slots);
    this.#onSettled = Array.from({ length: slots }, (_, slot) => () => this.#settle(slot));
    this.#onRejected = (error) => {
      this.error ??= error;
      this.#isOpen = false;
      this.#leave();
    };
  }

  start(): void {
    for (let slot = 0; slot < this.#starts.length; slot++) {
      this.#running++;
      this.#starts[slot] = performance.now();
      this.#issue(slot);
    }
  }

  /**
   * Waits for `ms` and for at least one completion, and returns the number of completions. Throws the first rejection.
   */
  async window(ms: number): Promise<number> {
    const before = this.completed;
    const end = performance.now() + ms;
    while (performance.now() < end || this.completed === before) {
      await new Promise((resolve) => setImmediate(resolve));
      if (this.error !== undefined) throw this.error;
    }
    return this.completed - before;
  }

  /** Starts no more calls, and waits for those in flight. */
  stop(): Promise<void> {
    this.#isOpen = false;
    return new Promise((resolve) => {
      if (this.#running === 0) resolve();
      else this.#onIdle = resolve;
    });
  }

  #issue(slot: number): void {
    this.#call(slot).then(this.#onSettled[slot], this.#onRejected);
  }

  #settle(slot: number): void {
    if (slot % TIMED_EACH === 0) this.#time(slot);
    this.completed++;
    if (this.#isOpen) this.#issue(slot);
    else this.#leave();
  }

  /**
   * Records the latency of the call that just completed for concurrent caller number `slot`, and starts timing that
   * caller's next call.
   */
  #time(slot: number): void {
    const now = performance.now();
    this.#latency.record((now - this.#starts[slot]) * 1e3);
    this.#starts[slot] = now;
  }

  #leave(): void {
    this.#running--;
    if (this.#running === 0) this.#onIdle?.();
  }
}
