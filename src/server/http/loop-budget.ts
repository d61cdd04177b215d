/**
 * Limits how long many tasks together may run in one iteration of the event loop. A task that awaits only promises
 * never lets the loop continue, and this thread may also have to send heartbeats and answer probes.
 */

export class LoopBudget {
  readonly #sliceMs: number;
  /** The end of this iteration's slice, or undefined if no task has run in this iteration. */
  #endsAtMs: number | undefined;
  readonly #waiting: (() => void)[] = [];

  constructor(sliceMs: number) {
    this.#sliceMs = sliceMs;
  }

  /** Call it before each short step. If the slice is used up, it returns a promise for the caller's next turn. */
  turn(): Promise<void> | undefined {
    const endsAtMs = this.#endsAtMs ?? this.#beginSlice();
    return performance.now() < endsAtMs ? undefined : new Promise((resolve) => this.#waiting.push(resolve));
  }

  #beginSlice(): number {
    this.#endsAtMs = performance.now() + this.#sliceMs;
    setImmediate(() => void this.#onIteration());
    return this.#endsAtMs;
  }

  /** Resumes the waiting tasks one by one, and at least one of them, because each may use up the new slice. */
  async #onIteration(): Promise<void> {
    this.#endsAtMs = undefined;
    if (this.#waiting.length === 0) return;
    const endsAtMs = this.#beginSlice();
    do {
      this.#waiting.shift()?.();
      await afterMicrotasks();
    } while (this.#waiting.length > 0 && performance.now() < endsAtMs);
  }
}

/** A tick that a microtask requests runs only once no microtask is left. */
const afterMicrotasks = (): Promise<void> => new Promise((resolve) => queueMicrotask(() => process.nextTick(resolve)));
