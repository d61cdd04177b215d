/**
 * Load generators for the calls benchmark: closed loops, fixed arrival rates, and a baseline that measures the minimum
 * cost of any promise-based call.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Histogram } from '../../../src/base/histogram.ts';

/** Makes one call. `n` counts the calls and selects the key. */
export type Call = (n: number) => unknown;

/** Runs `callers` loops that each await one call at a time. Returns calls per second. */
export async function closedLoop(call: Call, callers: number, ms: number): Promise<number> {
  const start = performance.now();
  let count = 0;
  let isOver = false;
  const loop = async (): Promise<void> => {
    while (!isOver) {
      await call(count++);
      if ((count & 31) === 0 && performance.now() - start > ms) isOver = true;
    }
  };
  await Promise.all(Array.from({ length: callers }, loop));
  return (1000 * count) / (performance.now() - start);
}

/** The median time of a call with no other in flight, in microseconds. */
export async function medianAlone(call: Call, ms: number): Promise<number> {
  const latency = new Histogram();
  const end = performance.now() + ms;
  for (let n = 0, start = performance.now(); start < end; n++, start = performance.now()) {
    await call(n);
    latency.record(1000 * (performance.now() - start));
  }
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
