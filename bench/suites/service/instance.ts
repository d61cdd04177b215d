/** The process of one instance of the service. It opens its backend, fills its share of the keys, and runs rounds on request. */
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import { HISTOGRAM_BYTES, Histogram } from '../../../src/base/histogram.ts';
import { Prng } from '../../../src/base/prng.ts';
import { sampleRate, WINDOW_MS } from '../../harness/sampling.ts';
import { zipfian } from '../../loads/zipfian.ts';
import { type InstancePlan, openBackend } from './backends.ts';
import { INSTANCES, type Load } from './cases.ts';

export interface RoundRequest {
  load: Load;
  ms: number;
}

export interface RoundResult {
  calls: number;
  perSecond: number;
  cpuUs: number;
  /** The memory of a histogram in microseconds. */
  latency: ArrayBuffer;
}

const FILL_CALLS = 500;

process.on('disconnect', () => process.exit());
const plan: InstancePlan = JSON.parse(process.argv[2]);
const prng = new Prng(plan.seed).fork(`instance ${plan.index}`);
const keys = Array.from({ length: plan.keys }, (_, n) => `user-${n}`);
const rankAt = zipfian(plan.keys, prng);
const backend = await openBackend(plan);
let made = 0;

async function call({ writeEvery, isSkewed }: Load, latency: Histogram): Promise<void> {
  const n = made++;
  const key = isSkewed ? keys[rankAt(n)] : prng.pick(keys);
  const start = performance.now();
  if (n % writeEvery === 0) await backend.write(key);
  else if (!(await backend.read(key))) throw new Error(`A read did not find ${key}.`);
  latency.record(1000 * (performance.now() - start));
}

/** Like a request handler, a caller starts each call from a new turn of the event loop. */
async function callInTurn(next: () => Promise<void>, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await next();
    await nextTurn();
  }
}

/** Starts calls at random times, as independent users do. */
async function callAtRate(next: () => Promise<void>, perSecond: number, signal: AbortSignal): Promise<void> {
  const gapMs = (): number => (-1000 * Math.log(1 - prng.float())) / perSecond;
  const calls: Promise<void>[] = [];
  for (let dueMs = performance.now(); !signal.aborted; await pause(Math.max(1, dueMs - performance.now())))
    for (const now = performance.now(); dueMs <= now; dueMs += gapMs()) calls.push(next());
  await Promise.all(calls);
}

async function cpuUs(): Promise<number> {
  const { user, system } = process.cpuUsage();
  return user + system + ((await backend.serverCpuUs?.()) ?? 0);
}

async function runRound({ load, ms }: RoundRequest): Promise<RoundResult> {
  const memory = new ArrayBuffer(HISTOGRAM_BYTES);
  const [latency, stop, cpuBefore] = [new Histogram(memory), new AbortController(), await cpuUs()];
  const next = (): Promise<void> => call(load, latency);
  const { pace } = load;
  let running: Promise<unknown> | undefined;
  let counted = 0;
  const takeCount = (): number => {
    const fresh = latency.count - counted;
    counted += fresh;
    return fresh;
  };
  const window = (): Promise<number> => {
    running ??=
      'callers' in pace
        ? Promise.all(Array.from({ length: pace.callers / INSTANCES }, () => callInTurn(next, stop.signal)))
        : callAtRate(next, pace.perSecond / INSTANCES, stop.signal);
    return pause(Math.min(ms, WINDOW_MS)).then(takeCount);
  };
  const drain = async (): Promise<number> => {
    stop.abort();
    await running;
    return takeCount();
  };
  const perSecond = await sampleRate(window, ms, drain).finally(drain);
  return { calls: latency.count, perSecond, cpuUs: (await cpuUs()) - cpuBefore, latency: memory };
}

for (let at = plan.index * FILL_CALLS; at < keys.length; at += INSTANCES * FILL_CALLS)
  await Promise.all(keys.slice(at, at + FILL_CALLS).map((key) => backend.write(key)));
// A failed call is an unhandled rejection, which ends the process and so fails the case.
process.on('message', async (request: RoundRequest) => process.send?.(await runRound(request)));
process.send?.('ready');
