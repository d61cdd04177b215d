/** Benchmarks store calls on an in-process cluster against minimal baselines and other engines. */
import { writeFileSync } from 'node:fs';
import { Histogram } from '../../../src/base/histogram.ts';
import { LOG_BLOCK_BYTES, SUBMISSION_BYTES_MAX } from '../../../src/base/limits.ts';
import type { Store } from '../../../src/index.ts';
import { RawDisk } from '../../floors/raw-medium.ts';
import { type Measure, middle, type Others } from '../../harness/compare.ts';
import type { Context } from '../../harness/harness.ts';
import { ROUNDS, windowMs } from '../../harness/rounds.ts';
import type { Figures } from '../../harness/row.ts';
import { latencyChart } from './chart.ts';
import { type Call, closedLoop, fixedRate, medianAlone, promiseFloor, type RatePoint } from './load.ts';
import { buildsOf, type Closers, inRounds, keysOf, openStore, peersOf, textOf } from './setup.ts';

export type CallsCase = (context: Context, stack: Closers) => Promise<Figures>;

export const CALLERS = 4096;
const BATCH = 256;
/** The cap on the total size of the stored values. Cases with larger values use fewer keys to stay near it. */
const STATE_BYTES = 1e8;
const LOAD_PERCENTS = [10, 30, 50, 70, 90];
const RATE_FIELDS = ['perSecond', 'p50Us', 'p99Us'] as const;

async function storesOf(context: Context, stack: Closers): Promise<Store[]> {
  const stores: Store[] = [];
  for (const build of await buildsOf(context.settings)) stores.push(await openStore(context, stack, build));
  return stores;
}

const looping =
  (call: Call, callers: number): Measure =>
  (ms) =>
    closedLoop(call, callers, ms);

function floorP({ settings }: Context, bytes = settings.payload, callers = CALLERS): Others {
  return { floorP: looping(promiseFloor(keysOf(settings.keys).at, textOf(bytes)), callers) };
}

function putsOf({ settings }: Context, bytes: number): (store: Store) => Call {
  const { at } = keysOf(Math.min(settings.keys, Math.ceil(STATE_BYTES / bytes)));
  const value = textOf(bytes);
  return (store) => (n) => store.put(at(n), value);
}

export function put(callers: number, bytes?: number): CallsCase {
  return async (context, stack) => {
    const payloadBytes = bytes ?? context.settings.payload;
    const calls = (await storesOf(context, stack)).map(putsOf(context, payloadBytes));
    const others = { ...floorP(context, payloadBytes, callers), ...(bytes && (await floorD(context, stack, bytes))) };
    const figures = await inRounds(
      context.settings,
      calls.map((call) => looping(call, callers)),
      others,
    );
    return { inFlight: callers, payloadBytes, ...figures };
  };
}

/**
 * Returns a disk-only baseline (reported as "floor D"): the puts per second that would be possible if the only work
 * were writing each value to one preallocated file per replica.
 */
async function floorD({ settings, scratch }: Context, stack: Closers, bytes: number): Promise<Others> {
  if (settings.smoke) return {};
  const options = { directory: scratch(), files: settings.replicas, threadsPerFile: 2 };
  const disk = await RawDisk.open({ ...options, writeBytes: SUBMISSION_BYTES_MAX });
  stack.push(() => disk.close());
  return { floorD: async (ms) => (disk.write(ms) * SUBMISSION_BYTES_MAX * 1000) / (ms * bytes * settings.replicas) };
}

export const putMany =
  (callers = CALLERS / BATCH): CallsCase =>
  async (context, stack) => {
    const { settings } = context;
    const stores = await storesOf(context, stack);
    const [{ at }, value] = [keysOf(settings.keys), textOf(settings.payload)];
    const batches = Array.from({ length: Math.ceil(settings.keys / BATCH) }, (_, batch) =>
      Array.from({ length: BATCH }, (_, n) => [at(batch * BATCH + n), value] as const),
    );
    const loops = stores.map(
      (store): Measure =>
        async (ms) =>
          BATCH * (await closedLoop((n) => store.putMany(batches[n % batches.length]), callers, ms)),
    );
    const inFlight = callers * BATCH;
    const peers = peersOf(context, { payloadBytes: settings.payload, inFlight }, 'opsPerSecond');
    return { inFlight, ...(await inRounds(settings, loops, { ...floorP(context), ...peers })) };
  };

export const get: CallsCase = async (context, stack) => {
  const { settings, scratch } = context;
  const { all, at } = keysOf(settings.keys);
  const loops = (await storesOf(context, stack)).map((store) => looping((n) => store.get(at(n)), 1));
  // The package lmdb is optional. Importing it through a variable keeps TypeScript from failing if it is not installed.
  const name = 'lmdb';
  const database = (await import(name).catch(() => undefined))?.open({ path: scratch(), encoding: 'string' });
  stack.push(() => database?.close());
  await Promise.all(all.map((key) => database?.put(key, textOf(settings.payload))));
  const lmdb = database === undefined ? 'npm install --no-save lmdb' : looping((n) => database.get(at(n)), 1);
  return { inFlight: 1, ...(await inRounds(settings, loops, { lmdb })) };
};

export const singlePut: CallsCase = async (context, stack) => {
  const { settings, scratch } = context;
  const calls = (await storesOf(context, stack)).map(putsOf(context, settings.payload));
  const files = (settings.replicas >> 1) + 1;
  const disk = await RawDisk.open({ directory: scratch(), files, threadsPerFile: 1, writeBytes: LOG_BLOCK_BYTES });
  stack.push(() => disk.close());
  const floorQ: Measure = async (ms) => {
    const times = new Histogram();
    for (const end = performance.now() + ms; times.count === 0 || performance.now() < end;)
      times.record(disk.append(files));
    return times.quantile(0.5);
  };
  const peers = peersOf(context, { payloadBytes: settings.payload, inFlight: 1 }, 'p50');
  const medians = calls.map(
    (call): Measure =>
      (ms) =>
        medianAlone(call, ms),
  );
  return { inFlight: 1, ...(await inRounds(settings, medians, { floorQ, ...peers }, 'P50Us')) };
};

/**
 * Measures put latency at fixed rates, in alternating rounds. The rates are percentages of the maximum throughput of the
 * slower build, so that both get the same load. If `--svg` names a file, a chart of the results is written to it.
 */
export const latency: CallsCase = async (context, stack) => {
  const { settings } = context;
  const calls = (await storesOf(context, stack)).map(putsOf(context, settings.payload));
  const loops = calls.map((call) => looping(call, CALLERS));
  const saturated = await inRounds(settings, loops, {});
  const maximum = Math.min(Number(saturated['opsPerSecond']), Number(saturated['basePerSecond'] ?? Infinity));
  const curves = calls.map((_, index) => ({ name: index === 0 ? 'this build' : 'base', points: [] as RatePoint[] }));
  const figures: Figures = {};
  for (const percent of LOAD_PERCENTS) {
    const rounds = calls.map((): RatePoint[] => []);
    for (let round = 0; round < (settings.smoke ? 1 : ROUNDS); round++)
      for (const [index, call] of calls.entries())
        rounds[index].push(await fixedRate(call, (maximum * percent) / 100, windowMs(settings)));
    for (const [index, points] of rounds.entries()) {
      const [perSecond, p50Us, p99Us] = RATE_FIELDS.map((field) => middle(points.map((point) => point[field])));
      const name = `${index === 0 ? 'at' : 'baseAt'}${percent}`;
      Object.assign(figures, { [`${name}PerSecond`]: perSecond, [`${name}P50Us`]: p50Us, [`${name}P99Us`]: p99Us });
      curves[index].points.push({ perSecond, p50Us, p99Us });
    }
    const [own, base] = rounds;
    if (base !== undefined)
      figures[`baseAt${percent}Times`] = middle(own.map(({ p50Us }, round) => p50Us / base[round].p50Us));
  }
  if (settings.svg !== undefined) writeFileSync(settings.svg, latencyChart(curves));
  return figures;
};
