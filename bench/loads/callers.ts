/** Runs the callers of one process for a round, which tinybench times. */
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import { HISTOGRAM_BYTES, Histogram } from '../../src/base/histogram.ts';
import type { Prng } from '../../src/base/prng.ts';
import { sampleRate, WINDOW_MS } from '../harness/sampling.ts';

export interface CallersResult {
  calls: number;
  perSecond: number;
  /** The memory of a histogram in microseconds. */
  latency: ArrayBuffer;
}

/** Starts calls until `signal` is aborted, and resolves when all have ended. */
type Drive = (next: () => Promise<void>, signal: AbortSignal) => Promise<unknown>;

/** Like a request handler, each caller starts its next call from a new turn of the event loop. */
export function inTurn(callers: number): Drive {
  const callInTurn: Drive = async (next, signal) => {
    while (!signal.aborted) {
      await next();
      await nextTurn();
    }
  };
  return (next, signal) => Promise.all(Array.from({ length: callers }, () => callInTurn(next, signal)));
}

/** Each caller starts its next call as soon as the last one has ended. */
export function backToBack(callers: number): Drive {
  const callOn: Drive = async (next, signal) => {
    while (!signal.aborted) await next();
  };
  return (next, signal) => Promise.all(Array.from({ length: callers }, () => callOn(next, signal)));
}

/** Starts calls at random times, as independent users do. */
export function atRate(perSecond: number, prng: Prng): Drive {
  const gapMs = (): number => (-1000 * Math.log(1 - prng.float())) / perSecond;
  return async (next, signal) => {
    const calls: Promise<void>[] = [];
    for (let dueMs = performance.now(); !signal.aborted; await pause(Math.max(1, dueMs - performance.now())))
      for (const now = performance.now(); dueMs <= now; dueMs += gapMs()) calls.push(next());
    await Promise.all(calls);
  };
}

/** Leaves nothing in flight. Each `call` must record its latency once, which also counts it. */
export async function runCallers(
  call: (latency: Histogram) => Promise<void>,
  drive: Drive,
  ms: number,
): Promise<CallersResult> {
  const memory = new ArrayBuffer(HISTOGRAM_BYTES);
  const [latency, stop] = [new Histogram(memory), new AbortController()];
  let running: Promise<unknown> | undefined;
  let counted = 0;
  const takeCount = (): number => {
    const fresh = latency.count - counted;
    counted += fresh;
    return fresh;
  };
  const window = (): Promise<number> => {
    running ??= drive(() => call(latency), stop.signal);
    return pause(Math.min(ms, WINDOW_MS)).then(takeCount);
  };
  const drain = async (): Promise<number> => {
    stop.abort();
    await running;
    return takeCount();
  };
  const perSecond = await sampleRate(window, ms, drain).finally(drain);
  return { calls: latency.count, perSecond, latency: memory };
}
