/**
 * Logs the progress of resharding: one line when each step begins, and one line per second while the step runs. A node
 * also says what it is waiting for.
 */
import { plural } from '../base/plural.ts';
import type { Logger } from '../config/index.ts';

const REPORT_MS = 1000;
const REPEAT_WAIT_MS = 10_000;

const STEPS = {
  ahead: 'getting ready while the old shards serve',
  recover: 'recovering the old shards',
  read: 'reading the old shards',
  write: 'writing the new shards',
  prepare: 'agreeing on the switch',
  switch: 'switching to the new shards',
  done: 'done',
  abandon: 'abandoned, because a member has left the attempt or took too long',
} as const;

export class ReshardProgress {
  readonly #logger: Logger | undefined;
  readonly #from: number;
  readonly #to: number;
  readonly #show: (text: string) => void;
  #step: keyof typeof STEPS = 'recover';
  #total = 0;
  #reportedMs = 0;
  #awaited = '';
  /** The number of shards that the current step has finished. */
  done = 0;
  /** Called whenever the builder reports that it is still working. */
  onAdvance: () => void = () => {};

  /** `show` also receives each line. */
  constructor(logger: Logger | undefined, from: number, to: number, show = (_text: string): void => {}) {
    this.#show = show;
    this.#logger = logger;
    this.#from = from;
    this.#to = to;
  }

  begin(step: keyof typeof STEPS): void {
    this.#step = step;
    this.#total = step === 'recover' || step === 'read' ? this.#from : this.#to;
    this.done = step === 'recover' || step === 'read' || step === 'write' ? 0 : this.#total;
    this.#report();
  }

  /** Notes how many shards of `step` are finished, and begins that step if it is a new one. */
  advance(step: keyof typeof STEPS, done: number): void {
    if (step !== this.#step) this.begin(step);
    this.done = done;
    this.onAdvance();
    this.tick();
  }

  /** Logs the progress of resharding, unless it was already logged within the last second. */
  readonly tick = (): void => {
    if (performance.now() - this.#reportedMs >= REPORT_MS) this.#report();
  };

  /** Logs what the node is waiting for, within a second of a change, and otherwise every ten seconds. */
  wait(awaited: string): void {
    if (performance.now() - this.#reportedMs < (awaited === this.#awaited ? REPEAT_WAIT_MS : REPORT_MS)) return;
    this.#log('wait', `waiting for ${awaited}`);
    this.#awaited = awaited;
  }

  #report(): void {
    const count = this.done < this.#total ? ` (${this.done} of ${this.#total} done)` : '';
    this.#log(this.#step, `${STEPS[this.#step]}${count}`);
    this.#awaited = '';
  }

  #log(step: string, text: string): void {
    const fields = { from: this.#from, to: this.#to, step, done: this.done, total: this.#total };
    this.#reportedMs = performance.now();
    const change =
      this.#from === this.#to
        ? 'to change the number of workers'
        : `from ${this.#from} to ${plural(this.#to, 'shard')}`;
    const line = `Resharding ${change}: ${text}.`;
    this.#show(line);
    try {
      this.#logger?.info(fields, line);
    } catch {
      // reason: a logger that throws must not interrupt resharding.
    }
  }
}
