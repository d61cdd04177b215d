/**
 * The time that sampled commands spent in each stage at a leader. The worker writes it and the application thread reads
 * it. A row that is read during a write may mix two commands, which does not noticeably affect the quantiles.
 *
 *   Float64 layout   COUNT │ STAGE_ROWS rows of milliseconds per stage (circular) │ per stage: buckets, sum
 */
import { assert } from '../base/assert.ts';
import type { StageHistogram } from '../base/histogram.ts';
import { STAGE_ROWS, STAGES, WORKER_STAGES_WORD, WORKER_STIRS_WORD } from './layout.ts';

// An import of `node:process` would open stdin, and pm2 then no longer lets an idle process exit.
const { hrtime } = process;

/** The placeholder for the duration of a stage that was not timed. */
export const UNKNOWN_MS = -1;

/** The upper bounds of the latency histogram's buckets. One further bucket counts longer times. */
const BOUNDS_MS = Float64Array.of(0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 1000);
const SUM = BOUNDS_MS.length + 1;
const HISTOGRAMS = 1 + STAGE_ROWS * STAGES;
const FIGURES = HISTOGRAMS + STAGES * (SUM + 1);

/** Returns milliseconds on a clock that all threads of the process share. */
export function processMs(): number {
  const [seconds, nanoseconds] = hrtime();
  return seconds * 1e3 + nanoseconds / 1e6;
}

export class StageTimes {
  readonly #figures: Float64Array;

  /** `block` is the worker thread's shared control block (WORKER_* in rings/layout). */
  constructor(block: SharedArrayBuffer) {
    assert(
      WORKER_STAGES_WORD + 2 * FIGURES <= WORKER_STIRS_WORD,
      'the stage times must fit in their part of the block',
    );
    this.#figures = new Float64Array(block, WORKER_STAGES_WORD * 4, FIGURES);
  }

  /** The number of commands recorded so far. */
  get count(): number {
    return this.#figures[0];
  }

  /**
   * Records one command, whose stage times are in `ms` starting at index `from`. A negative time counts as unknown. It
   * can result from the clocks of two threads, which some runtimes do not share.
   */
  add(ms: Float64Array, from: number): void {
    assert(ms.length >= from + STAGES, 'a row must have a time for each stage');
    const figures = this.#figures;
    const row = 1 + (figures[0] % STAGE_ROWS) * STAGES;
    for (let stage = 0; stage < STAGES; stage++) {
      const isKnown = ms[from + stage] >= 0;
      figures[row + stage] = isKnown ? ms[from + stage] : UNKNOWN_MS;
      if (isKnown) this.#tally(stage, row + stage);
    }
    figures[0] = figures[0] + 1;
  }

  #tally(stage: number, index: number): void {
    const figures = this.#figures;
    const at = HISTOGRAMS + stage * (SUM + 1);
    let bucket = 0;
    while (bucket < BOUNDS_MS.length && figures[index] > BOUNDS_MS[bucket]) bucket += 1;
    figures[at + bucket] += 1;
    figures[at + SUM] += figures[index];
  }

  histogram(stage: number): StageHistogram {
    assert(stage >= 0 && stage < STAGES, 'the stage index must be valid');
    const own = this.#figures.subarray(HISTOGRAMS + stage * (SUM + 1));
    const within: number[] = [];
    for (let bucket = 0; bucket < SUM; bucket++) within.push((within.at(-1) ?? 0) + own[bucket]);
    return { boundsMs: [...BOUNDS_MS], within: within.slice(0, -1), count: within[SUM - 1], sumMs: own[SUM] };
  }

  /**
   * Returns the durations, in milliseconds and in ascending order, that recently sampled commands spent in `stage`.
   * Commands for which that stage was not timed are left out.
   */
  sorted(stage: number): Float64Array {
    assert(stage >= 0 && stage < STAGES, 'the stage index must be valid');
    const rows = Math.min(this.count, STAGE_ROWS);
    const all = Float64Array.from({ length: rows }, (_, row) => this.#figures[1 + row * STAGES + stage]);
    return all.filter((ms) => ms !== UNKNOWN_MS).sort();
  }
}
