/**
 * Limits how long many tasks together may run in one iteration of the event loop. A task that awaits only promises
 * never lets the loop continue, and this thread may also have to send heartbeats and answer probes.
 *
 * The slice grows with the time that the rest of the iteration took. A fixed one would starve the tasks on a thread
 * that yields only a few times per second.
 */

/** Below 1, because two budgets each count the other's slice as the rest of the iteration. */
const SHARE_OF_REST = 1 / 2;
const SLICE_MS_MAX = 100;

export class LoopBudget {
  readonly #sliceMs: number;
  /** The end of this iteration's slice, or undefined if no task has run in this iteration. */
  #endsAtMs: number | undefined;
  /** The end of the running task's turn. A long slice has several turns, so that one backlog does not take all of it. */
  #turnEndsAtMs = 0;
  readonly #waiting: (() => void)[] = [];

  /** `sliceMs` is the shortest slice, and the longest turn. */
  constructor(sliceMs: number) {
    this.#sliceMs = sliceMs;
  }

  /** Call it before each short step. If the slice is used up, it returns a promise for the caller's next turn. */
  turn(): Promise<void> | undefined {
    if (this.#endsAtMs === undefined) this.#turnEndsAtMs = this.#beginSlice(this.#sliceMs);
    return performance.now() < this.#turnEndsAtMs ? undefined : new Promise((resolve) => this.#waiting.push(resolve));
  }

  #beginSlice(ms: number): number {
    this.#endsAtMs = performance.now() + ms;
    setImmediate(() => void this.#onIteration());
    return this.#endsAtMs;
  }

  /** Resumes the waiting tasks one by one, and at least one of them, because each may use up the new slice. */
  async #onIteration(): Promise<void> {
    const restMs = performance.now() - (this.#endsAtMs as number);
    this.#endsAtMs = undefined;
    if (this.#waiting.length === 0) return;
    const endsAtMs = this.#beginSlice(Math.max(this.#sliceMs, Math.min(SHARE_OF_REST * restMs, SLICE_MS_MAX)));
    do {
      this.#turnEndsAtMs = Math.min(endsAtMs, performance.now() + this.#sliceMs);
      this.#waiting.shift()?.();
      await afterMicrotasks();
    } while (this.#waiting.length > 0 && performance.now() < endsAtMs);
  }
}

/** A tick that a microtask requests runs only once no microtask is left. */
const afterMicrotasks = (): Promise<void> => new Promise((resolve) => queueMicrotask(() => process.nextTick(resolve)));
