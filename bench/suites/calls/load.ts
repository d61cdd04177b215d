/**
 * Load generators for the calls benchmark: closed loops, fixed arrival rates, and a baseline that measures the minimum
 * cost of any promise-based call.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Histogram } from '../../../src/base/histogram.ts';
import { sampleRate, WINDOW_MS } from '../../harness/sampling.ts';

/** Makes one call. `n` counts the calls and selects the key. */
export type Call = (n: number) => unknown;

export interface LoopOptions {
  /** Receives the latencies of the timed calls, in microseconds. */
  latency?: Histogram;
  /** One call in this many is timed, because reading the clock would add much to the cost of a fast call. */
  timedEach?: number;
  /** Receives a call's error. The load ends if it throws, as it does by default. */
  onError?(error: unknown): void;
}

/** Runs `callers` loops that each await one call at a time. Returns calls per second. */
export async function closedLoop(call: Call, callers: number, ms: number, options: LoopOptions = {}): Promise<number> {
  const { latency, timedEach = 32, onError } = options;
  let [started, completed, counted] = [0, 0, 0];
  let isOver = false;
  // The callers end each window, because a load that never leaves the microtask queue would starve a timer.
  let windowEnd = Number.POSITIVE_INFINITY;
  let endWindow = (): void => {};
  const loop = async (): Promise<void> => {
    while (!isOver) {
      const n = started++;
      const start = n % timedEach === 0 ? performance.now() : 0;
      try {
        await call(n);
      } catch (error) {
        if (onError === undefined) throw error;
        onError(error);
      }
      completed += 1;
      if (start === 0) continue;
      const now = performance.now();
      latency?.record(1000 * (now - start));
      if (now < windowEnd) continue;
      windowEnd = Number.POSITIVE_INFINITY;
      endWindow();
    }
  };
  const newlyCompleted = (): number => {
    const before = counted;
    counted = completed;
    return counted - before;
  };
  let loops: Promise<unknown> | undefined;
  const window = async (): Promise<number> => {
    windowEnd = performance.now() + Math.min(ms, WINDOW_MS);
    const ended = new Promise<void>((resolve) => {
      endWindow = resolve;
    });
    loops ??= Promise.all(Array.from({ length: callers }, loop));
    await Promise.race([ended, loops]);
    return newlyCompleted();
  };
  const drain = async (): Promise<number> => {
    isOver = true;
    await loops;
    return newlyCompleted();
  };
  try {
    return await sampleRate(window, ms, drain);
  } finally {
    isOver = true;
  }
}

/** The median time of a call with no other in flight, in microseconds. */
export async function medianAlone(call: Call, ms: number): Promise<number> {
  const latency = new Histogram();
  await closedLoop(call, 1, ms, { latency, timedEach: 1 });
  return latency.quantile(0.5);
}

export interface RatePoint {
  perSecond: number;
  p50Us: number;
  p99Us: number;
}

/**
 * The most calls that the fixed-rate generator keeps in flight. Further calls start late, but their latency is still
 * measured from their scheduled start time.
 */
const IN_FLIGHT_MAX = 16_384;

/**
 * Starts calls at a fixed rate. Latency is measured from each call's scheduled start time, so that a stall counts
 * against all the calls that it delays.
 */
export async function fixedRate(call: Call, perSecond: number, ms: number): Promise<RatePoint> {
  const latency = new Histogram();
  const total = Math.ceil((perSecond * ms) / 1000);
  const start = performance.now();
  const errors: unknown[] = [];
  let sent = 0;
  while (latency.count < total) {
    if (errors.length > 0) throw errors[0];
    const due = Math.min(total, ((performance.now() - start) * perSecond) / 1000, latency.count + IN_FLIGHT_MAX);
    for (; sent < due; sent++) {
      const scheduled = start + (1000 * sent) / perSecond;
      (call(sent) as Promise<unknown>).then(
        () => latency.record(1000 * (performance.now() - scheduled)),
        (error) => errors.push(error),
      );
    }
    await nextTurn();
  }
  const achieved = (1000 * total) / (performance.now() - start);
  return { perSecond: achieved, p50Us: latency.quantile(0.5), p99Us: latency.quantile(0.99) };
}

/**
 * Returns a dummy call that shows the minimum cost of any promise-based API (reported as "floor P"). It only writes the
 * key and value to shared memory, and returns a promise that the next event loop iteration resolves.
 */
export function promiseFloor(keyAt: (n: number) => string, value: string): Call {
  const memory = Buffer.from(new SharedArrayBuffer(1 << 20));
  let waiting: ((n: number) => void)[] = [];
  let at = 0;
  const settle = (): void => {
    const all = waiting;
    waiting = [];
    for (let i = 0; i < all.length; i++) all[i](i);
  };
  const enqueue = (resolve: (n: number) => void): void => {
    if (waiting.push(resolve) === 1) setImmediate(settle);
  };
  return (n) => {
    const key = keyAt(n);
    if (at + key.length + value.length > memory.length) at = 0;
    for (let i = 0; i < key.length; i++) memory[at++] = key.charCodeAt(i);
    at += memory.write(value, at);
    return new Promise(enqueue);
  };
}
