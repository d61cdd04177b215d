/** Runs long synchronous work without blocking the event loop, which must keep renewing the directory's lock. */
import { setImmediate as turn } from 'node:timers/promises';

const SLICE_MS = 20;

export class StepRunner {
  readonly #onPause: () => void;
  #resumedMs = performance.now();

  /** `onPause` is called each time the runner is about to yield to the event loop. */
  constructor(onPause: () => void = () => {}) {
    this.#onPause = onPause;
  }

  /** Runs a generator to its end, and resolves with its result. */
  async run<Result>(steps: Generator<unknown, Result>): Promise<Result> {
    for (;;) {
      const step = steps.next();
      if (performance.now() - this.#resumedMs >= SLICE_MS) {
        this.#onPause();
        await turn();
        this.#resumedMs = performance.now();
      }
      if (step.done === true) return step.value;
    }
  }
}
