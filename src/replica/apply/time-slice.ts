/**
 * Bounds the time for which one iteration of a worker runs a user's machine, so that the worker keeps voting and sending
 * heartbeats whatever the work costs. The worker's groups share one slice, and take turns once it is spent.
 *
 *   reset ─▶ begin ─▶ call, charge ─▶ call, charge ─▶ isOver: the slot or the batch of queries pauses
 * @hot
 */
import { SLOW_CALL_MS, slowCalls } from '../../machine/environment/slow-calls.ts';

/** The length of a slice. It is a small part of the election timeout, and long enough to make a pause cheap. */
export const SLICE_MS = 10;
/** After a step that took less than this, the clock is read only once in CHEAP_CALLS calls of the machine. */
const CHEAP_MS = 0.1;
const CHEAP_CALLS = 4;
/** CHEAP_CALLS calls of this length could cause an election, so after one the next WARY_CALLS are timed one by one. */
const LONG_MS = 50;
const WARY_CALLS = 1 << 16;
/** Reading the CPU time is a system call, so the steps of this long share one reading. */
const CPU_READING_MS = 10;

/** `read` writes monotonic milliseconds to `ms[0]`. */
export interface SliceClock {
  readonly ms: Float64Array;
  read(): void;
  /** Returns the CPU time of this thread. A simulated clock lacks it, and all its time then counts as CPU time. */
  cpuMs?(): number;
}

/** While a follower lags, queries get one part in this many of its worker's machine time. */
const QUERY_PARTS = 20;

const END = 0;
const MARK = 1;
/** Values of `usedMs[0]`: when the present queries began, and when all queries so far are paid for. */
const QUERIES_BEGAN = 2;
const QUERIES_PAID = 3;
/** The last reading of the CPU time, and when it was taken. */
const CPU = 4;
const CPU_READ = 5;

export class TimeSlice {
  /** True once the caller must pause. */
  isOver = false;
  /** True once any caller has had to pause in this iteration. Further groups then wait for the next one. */
  isSpent = false;
  /** True while a follower of this worker lags behind its log. Commands then go first. */
  isLagging = false;
  /** The number of the worker's groups. */
  groups = 1;
  /** The number of calls of the machine that may share one `charge`. It is a power of two. */
  stride = 1;
  /** The time for which this worker has run its machines since it started, and the part of that for timers. */
  readonly usedMs = new Float64Array(2);
  readonly #clock: SliceClock;
  readonly #lengthMs: number;
  readonly #ms = new Float64Array(6).fill(Number.NEGATIVE_INFINITY, CPU_READ);
  #waryCalls = 0;

  constructor(clock: SliceClock, lengthMs = SLICE_MS) {
    this.#clock = clock;
    this.#lengthMs = lengthMs;
  }

  /** Starts an iteration. The slice starts with its first work, so an idle iteration does not read the clock. */
  reset(): void {
    this.isSpent = false;
    this.#renew();
  }

  #renew(): void {
    this.isOver = false;
    this.#ms[END] = 0;
  }

  /**
   * Returns false if a group's queries must wait for the commands. Otherwise they get a slice of their own if the first is
   * spent, or they would starve under load. `turnMs[0]` is the group's place in line, which `endQueries` sets.
   */
  beginQueries(turnMs: Float64Array): boolean {
    if (this.isLagging && this.usedMs[0] < turnMs[0]) return false;
    if (this.isSpent) this.#renew();
    this.#ms[QUERIES_BEGAN] = this.usedMs[0];
    return true;
  }

  /**
   * Puts the group behind the others whose queries wait, so that all of them share one part of the time. A group within
   * its equal share of that part does not wait for the others, or one costly query would hold up the reads of all.
   */
  endQueries(turnMs: Float64Array): void {
    const ms = this.#ms;
    const elapsedMs = this.usedMs[0] - ms[QUERIES_BEGAN];
    if (elapsedMs === 0) return;
    if (!this.isLagging || ms[QUERIES_PAID] < ms[QUERIES_BEGAN]) ms[QUERIES_PAID] = ms[QUERIES_BEGAN];
    ms[QUERIES_PAID] += QUERY_PARTS * elapsedMs;
    turnMs[0] = Math.min(ms[QUERIES_PAID], ms[QUERIES_BEGAN] + QUERY_PARTS * this.groups * elapsedMs);
  }

  /** Must precede a series of calls. The first of them runs even if the slice has ended, so each series progresses. */
  begin(): void {
    const ms = this.#ms;
    this.#clock.read();
    this.isOver = false;
    this.stride = 1;
    slowCalls.clear();
    ms[MARK] = this.#clock.ms[0];
    if (ms[END] === 0) ms[END] = ms[MARK] + this.#lengthMs;
    if (ms[MARK] - ms[CPU_READ] > CPU_READING_MS) this.#readCpu();
  }

  #readCpu(): void {
    this.#ms[CPU] = this.#clock.cpuMs?.() ?? this.#ms[MARK];
    this.#ms[CPU_READ] = this.#ms[MARK];
  }

  /** Reports the step that has just ended, with the CPU time that it has certainly used. */
  #reportSlow(elapsedMs: number): void {
    const ms = this.#ms;
    const cpuBeforeMs = ms[CPU] + (ms[MARK] - elapsedMs - ms[CPU_READ]);
    this.#readCpu();
    slowCalls.report(elapsedMs, Math.max(0, Math.min(elapsedMs, ms[CPU] - cpuBeforeMs)));
  }

  /** Ends the slice now, whatever time is left. */
  end(): void {
    this.#ms[END] = Number.NEGATIVE_INFINITY;
    this.isOver = this.isSpent = true;
  }

  /** Adds the time since `begin` or the last charge to `workMs[0]`, and returns true if the caller must pause. */
  charge(workMs?: Float64Array): boolean {
    const ms = this.#ms;
    this.#clock.read();
    const elapsedMs = this.#clock.ms[0] - ms[MARK];
    ms[MARK] = this.#clock.ms[0];
    this.usedMs[0] += elapsedMs;
    if (workMs !== undefined) workMs[0] += elapsedMs;
    if (elapsedMs > SLOW_CALL_MS) this.#reportSlow(elapsedMs);
    else if (ms[MARK] - ms[CPU_READ] > CPU_READING_MS) this.#readCpu();
    slowCalls.clear();
    if (elapsedMs >= LONG_MS) this.#waryCalls = WARY_CALLS;
    else if (this.#waryCalls > 0) this.#waryCalls -= 1;
    this.stride = elapsedMs < CHEAP_MS && this.#waryCalls === 0 ? CHEAP_CALLS : 1;
    this.isOver = ms[MARK] >= ms[END];
    this.isSpent ||= this.isOver;
    return this.isOver;
  }
}
