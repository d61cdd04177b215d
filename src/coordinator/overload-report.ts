/** Counts the calls that the threads of this process have refused because of overload, and warns of them. */
import { describeBottleneck } from './calls/errors.ts';

/** The least time between two warnings, whatever their shards. */
const WARNING_MS = 30_000;

export class OverloadReport {
  readonly #warn: (text: string) => void;
  readonly #refused = new Map<number, number>();
  #warnedAtMs = Number.NEGATIVE_INFINITY;

  constructor(warn: (text: string) => void) {
    this.#warn = warn;
  }

  refusedCalls(shard: number): number {
    return this.#refused.get(shard) ?? 0;
  }

  /** `bottleneck` is one of BOTTLENECK_* (rings/layout). */
  note(shard: number, count: number, bottleneck: number): void {
    this.#refused.set(shard, this.refusedCalls(shard) + count);
    if (performance.now() - this.#warnedAtMs < WARNING_MS) return;
    this.#warnedAtMs = performance.now();
    this.#warn(
      `Shard ${shard} is overloaded, and refuses the calls that it cannot answer in time. ${describeBottleneck(bottleneck)} Lower the load, or see overload.md.`,
    );
  }
}
