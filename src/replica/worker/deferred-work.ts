/**
 * Gives Node's event loop time for the callbacks that a user's machine defers, as most loggers do. They run between the
 * worker's iterations, and so never within a command.
 *
 *   iterations or replay, for one slice ─▶ Node's event loop, until the file writes have caught up ─▶ next slice
 *
 * A file stream moves only a few kilobytes per pass of that loop, so one pass per slice would let its queue grow without
 * bound. The time that writes may take follows the work since they last caught up, so a slow logger slows a busy worker,
 * and a stalled disk delays a single call only by milliseconds.
 */
import { setTimeout as delay, setImmediate as nextPass } from 'node:timers/promises';
import { type BorrowedSources, deterministicSources } from '../../machine/environment/determinism.ts';
import { WORKER_HEARTBEAT_WORD } from '../../rings/layout.ts';
import { flushLoggers, isLoggerBehind } from './logger-threads.ts';
import type { Iterations } from './shared-loop.ts';

const SLICE_MS = 10;
/** Each call of the machine and each iteration is one beat of the worker's heartbeat. */
const WAIT_MS_PER_BEAT = 1;
/** It is well below an election timeout. */
const WAIT_MS_MAX = 50;
/** The longest wait during a replay or at close, when no peer expects an answer. */
const LONG_WAIT_MS = 2000;
/** A wait polls for this long, and then sleeps, which leaves the core to the threads that write. */
const POLL_MS = 0.5;

const hasWrites = (): boolean =>
  isLoggerBehind() || process.getActiveResourcesInfo().some((name) => name.startsWith('FSReq'));

export class DeferredWork {
  /** True if file writes were left at the end of the last pause. The next slice then has only one step. */
  isBehind = false;
  readonly #sources: { isDeferred?: boolean };
  readonly #borrowed: BorrowedSources | undefined;
  readonly #hasWrites: () => boolean;
  readonly #words: Int32Array;
  readonly #clockMs: Float64Array;
  readonly #readClock: () => void;
  #beats: number;
  #dueMs = 0;
  /** The time for file writes that earlier pauses were too short to give. */
  #owedMs = 0;

  /** Pass `borrowed` on the thread of a test. Its file writes are not the machine's, so the worker does not wait for them. */
  constructor(block: SharedArrayBuffer, clockMs: Float64Array, readClock: () => void, borrowed?: BorrowedSources) {
    this.#sources = borrowed ?? deterministicSources();
    this.#borrowed = borrowed;
    this.#hasWrites = borrowed === undefined ? hasWrites : () => false;
    this.#words = new Int32Array(block);
    this.#beats = this.#words[WORKER_HEARTBEAT_WORD];
    this.#clockMs = clockMs;
    this.#readClock = readClock;
  }

  /** True if the slice had ended when the worker last read its clock. */
  get isDue(): boolean {
    return this.isBehind || this.#clockMs[0] >= this.#dueMs;
  }

  /** Returns the result of `work`, which may call the machine. All other code on this thread counts as deferred. */
  admit<Result>(work: () => Result): Result {
    this.#sources.isDeferred = false;
    try {
      return this.#borrowed === undefined ? work() : this.#borrowed.during(work);
    } finally {
      this.#sources.isDeferred = true;
    }
  }

  /** Runs the deferred callbacks, and begins the next slice. */
  pause(limitMs = WAIT_MS_MAX): Promise<void> {
    const beats = (this.#words[WORKER_HEARTBEAT_WORD] - this.#beats) >>> 0;
    const owedMs = Math.min(LONG_WAIT_MS, this.#owedMs + beats * WAIT_MS_PER_BEAT);
    this.#owedMs = Math.max(0, owedMs - limitMs);
    return this.#drain(Math.min(limitMs, owedMs));
  }

  /** Lets the last writes finish before the thread ends. */
  finish(): Promise<void> {
    flushLoggers();
    return this.#drain(LONG_WAIT_MS);
  }

  async #drain(waitMs: number): Promise<void> {
    const startMs = performance.now();
    let waitedMs = 0;
    do {
      if (waitedMs > POLL_MS) await delay(1);
      await nextPass();
      // The end of one write may start the next from an immediate that comes after ours.
      if (this.isBehind) await nextPass();
      this.isBehind = this.#hasWrites();
      waitedMs = performance.now() - startMs;
    } while (this.isBehind && waitedMs < waitMs);
    this.#readClock();
    this.#beginSlice();
  }

  #beginSlice(): void {
    if (!this.isBehind) this.#owedMs = 0;
    this.#beats = this.#words[WORKER_HEARTBEAT_WORD];
    this.#dueMs = this.#clockMs[0] + SLICE_MS;
  }

  /** Runs a replay to its end, with a pause after each slice. */
  async runSteps<Result>(steps: Generator<void, Result>): Promise<Result> {
    for (;;) {
      const step = this.admit(() => steps.next());
      if (step.done === true) return step.value;
      this.#readClock();
      if (this.isDue) await this.pause(LONG_WAIT_MS);
    }
  }

  /** Wraps a worker that runs from Node's event loop anyway, and so has to pause only for file writes. */
  around(loop: Iterations): Iterations {
    let isPaused = false;
    const [turn, runMissedTicks] = [() => loop.turn(), () => loop.runMissedTicks()];
    const resume = (): void => {
      isPaused = false;
    };
    return {
      get isQuiet() {
        return loop.isQuiet;
      },
      get quietMs() {
        return loop.quietMs;
      },
      start: () => loop.start(),
      runMissedTicks: () => this.admit(runMissedTicks),
      turn: () => {
        // Reporting work keeps the loop from sleeping.
        if (isPaused) return 1;
        const work = this.admit(turn);
        if (work === 0 || !this.isDue) return work;
        isPaused = this.isBehind = this.#hasWrites();
        if (isPaused) void this.pause().then(resume);
        else this.#beginSlice();
        return work;
      },
    };
  }
}
