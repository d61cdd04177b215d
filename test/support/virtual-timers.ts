/**
 * Replaces the global timeouts, intervals and clocks with ones that a test advances. Immediates stay real. So does the
 * time of work that began earlier, such as the renewal of a lock that another test file in this process still holds.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate as turn } from 'node:timers/promises';

interface Timer {
  dueMs: number;
  periodMs: number | undefined;
  run(): void;
  ref(): Timer;
  unref(): Timer;
}

export class VirtualTimers implements Disposable {
  nowMs: number;
  /** How far the wall clock is ahead of `performance.now()`. */
  wallOffsetMs: number;
  readonly #timers = new Set<Timer>();
  readonly #real = { setTimeout, setInterval, clearTimeout, clearInterval };
  readonly #realDateNow = Date.now;
  readonly #isOwn = new AsyncLocalStorage<true>();

  /** `performance.now()` starts at `startMs`. */
  constructor(startMs = 0) {
    this.nowMs = startMs;
    this.wallOffsetMs = Date.now() - startMs;
    this.#isOwn.enterWith(true);
    const start =
      (repeats: boolean) =>
      (callback: (...args: unknown[]) => void, ms: number, ...args: unknown[]): Timer | NodeJS.Timeout => {
        if (!this.#isOwn.getStore())
          return (repeats ? this.#real.setInterval : this.#real.setTimeout)(callback, ms, ...args);
        const timer: Timer = {
          ...{ dueMs: this.nowMs + ms, periodMs: repeats ? ms : undefined },
          ...{ run: () => callback(...args), ref: () => timer, unref: () => timer },
        };
        this.#timers.add(timer);
        return timer;
      };
    const clear = (timer: Timer): void => {
      if (!this.#timers.delete(timer)) this.#real.clearTimeout(timer as never);
    };
    const fakes = { setTimeout: start(false), setInterval: start(true), clearTimeout: clear, clearInterval: clear };
    Object.assign(globalThis, fakes);
    const realNow = performance.now.bind(performance);
    performance.now = () => (this.#isOwn.getStore() ? this.nowMs : realNow());
    Date.now = () => (this.#isOwn.getStore() ? this.nowMs + this.wallOffsetMs : this.#realDateNow());
  }

  get count(): number {
    return this.#timers.size;
  }

  /** Runs the timers that are due within `ms`, each in an event loop iteration of its own. */
  async pass(ms: number): Promise<void> {
    const endMs = this.nowMs + ms;
    for (await turn(); ; await turn()) {
      const [next] = [...this.#timers].sort((a, b) => a.dueMs - b.dueMs);
      if (next === undefined || next.dueMs > endMs) break;
      this.#run(next);
    }
    this.nowMs = endMs;
  }

  /** Blocks the thread for `ms`. As in Node.js, each overdue timer then runs once, before any input is read. */
  block(ms: number): void {
    this.nowMs += ms;
    for (const timer of [...this.#timers]) if (timer.dueMs <= this.nowMs && this.#timers.has(timer)) this.#run(timer);
  }

  #run(timer: Timer): void {
    this.nowMs = Math.max(this.nowMs, timer.dueMs);
    if (timer.periodMs === undefined) this.#timers.delete(timer);
    else timer.dueMs = this.nowMs + timer.periodMs;
    timer.run();
  }

  [Symbol.dispose](): void {
    this.#isOwn.disable();
    Object.assign(globalThis, this.#real);
    Reflect.deleteProperty(performance, 'now');
    Date.now = this.#realDateNow;
  }
}
