/**
 * Logs the progress of `openCluster({ reshard: true })`: one line when each step begins, and one line per second while
 * the step runs.
 */
import type { Logger } from '../../config/index.ts';

const REPORT_MS = 1000;

const STEPS = {
  recover: 'recovering the old shards',
  read: 'reading the old shards',
  write: 'writing the new shards',
  switch: 'switching to the new shards',
  done: 'done',
} as const;

export class ReshardProgress {
  readonly #logger: Logger | undefined;
  readonly #from: number;
  readonly #to: number;
  #step: keyof typeof STEPS = 'recover';
  #total = 0;
  #reportedMs = 0;
  /** The number of shards that the current step has finished. */
  done = 0;

  constructor(logger: Logger | undefined, from: number, to: number) {
    this.#logger = logger;
    this.#from = from;
    this.#to = to;
  }

  begin(step: keyof typeof STEPS): void {
    this.#step = step;
    this.#total = step === 'recover' || step === 'read' ? this.#from : this.#to;
    this.done = step === 'switch' || step === 'done' ? this.#total : 0;
    this.#report();
  }

  /** Logs the progress of resharding, unless it was already logged within the last second. */
  readonly tick = (): void => {
    if (performance.now() - this.#reportedMs >= REPORT_MS) this.#report();
  };

  #report(): void {
    const fields = { from: this.#from, to: this.#to, step: this.#step, done: this.done, total: this.#total };
    const count = fields.done < fields.total ? ` (${fields.done} of ${fields.total} done)` : '';
    this.#reportedMs = performance.now();
    try {
      this.#logger?.info(
        fields,
        `Resharding from ${fields.from} to ${fields.to} shards: ${STEPS[fields.step]}${count}.`,
      );
    } catch {
      // reason: a logger that throws must not interrupt resharding.
    }
  }
}
