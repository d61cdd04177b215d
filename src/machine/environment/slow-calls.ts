/**
 * Finds the handlers that have held their worker for long. It reads no clock: the worker's time slice measures each step
 * anyway, and this file records which handlers that step has run. Cheap calls share a step.
 *
 *   clear ─▶ note, note, … ─▶ report, if the step was slow ─▶ the machine's warning
 * @hot
 */

export const SLOW_CALL_MS = 100;
/** A power of two above the number of handlers in one step. */
const NOTED_MAX = 512;

/** A handler, and the definition of its kind. */
export interface NotedHandler {
  definition: unknown;
  handler: unknown;
}

export interface SlowCallReporter {
  warnOfSlowStep(handlers: NotedHandler[], elapsedMs: number): void;
}

/** A machine may come from another copy of this package, so it reaches this object through its sources (determinism.ts). */
export class SlowCalls {
  /** Reports the steps of a raw machine, which has no handlers. */
  rawMachine: SlowCallReporter | undefined = undefined;
  readonly #noted: NotedHandler[] = [];
  #count = 0;
  #machine: SlowCallReporter | undefined = undefined;

  note(machine: SlowCallReporter, definition: unknown, handler: unknown): void {
    const at = this.#count & (NOTED_MAX - 1);
    if (at === this.#noted.length) this.#noted.push({ definition, handler });
    const noted = this.#noted[at];
    noted.definition = definition;
    noted.handler = handler;
    this.#count = at + 1;
    this.#machine = machine;
  }

  clear(): void {
    this.#count = 0;
    this.#machine = undefined;
  }

  /** Call it for a step of more than SLOW_CALL_MS, before `clear`. */
  report(elapsedMs: number): void {
    (this.#machine ?? this.rawMachine)?.warnOfSlowStep(this.#noted.slice(0, this.#count), elapsedMs);
  }
}

/** The steps of one thread never overlap, so its workers share this. */
export const slowCalls = new SlowCalls();
