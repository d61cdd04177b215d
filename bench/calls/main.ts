/**
 * Measures the calls that applications write, in turns with their floor, other engines and optionally an earlier build.
 * Prints Markdown tables of medians, and draws the latency curves.
 *
 *   node dist/bench/calls/main.js [--base BUILT_CHECKOUT] [--svg FILE] [--seconds 1] [--only TEXT]
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import * as synod from '../../src/index.ts';
import { buildRaft, type PeerLoad, type PeerRun, runRaft } from '../peers/c-raft.ts';
import { missingRedis, runRedis } from '../peers/redis.ts';
import { type Curve, latencyChart } from './chart.ts';
import { type Call, closedLoop, fixedRate, KEYS, keyAt, medianAlone, promiseFloor, type RatePoint } from './load.ts';

const ROUNDS = 3;
const CALLERS = 4096;
const BATCH = 256;
const SMALL = Buffer.alloc(64, 'v').toString();
const LARGE = Buffer.alloc(1024, 'v').toString();

const text = { type: 'string' } as const;
const { values: flags } = parseArgs({ options: { base: text, svg: text, seconds: text, only: text } });
const seconds = Number(flags.seconds ?? 1);
if (!(seconds > 0)) throw new Error(`Invalid --seconds: expected a positive number, got ${flags.seconds}.`);
const ms = 1000 * seconds;

mkdirSync('.synod-bench', { recursive: true });
const root = mkdtempSync(resolve('.synod-bench', 'calls-'));
const scratch = (): string => mkdtempSync(join(root, 'run-'));

type Measure = () => Promise<number>;
type Store = synod.Store;

interface Case {
  name: string;
  unit: '/s' | ' µs';
  measure(store: Store): Promise<number> | undefined;
  beside: Record<string, Measure | undefined>;
}

const raft = buildRaft(root);
const redisProblem = missingRedis();

/** A peer that is not installed has no entry in the table. */
function peers(payloadBytes: number, inFlight: number, figure: keyof PeerRun): Case['beside'] {
  const load: PeerLoad = { payloadBytes, inFlight, seconds: Math.max(1, seconds) };
  return {
    'C raft': 'missing' in raft ? undefined : async () => (await runRaft(raft.program, scratch(), load))[figure],
    redis: redisProblem === undefined ? async () => (await runRedis(scratch(), load))[figure] : undefined,
  };
}

/** lmdb is not a dependency. It is measured if `npm install --no-save lmdb` has installed it. */
async function lmdbGets(): Promise<Measure | undefined> {
  const name = 'lmdb';
  const lmdb = await import(name).catch(() => undefined);
  if (lmdb === undefined) return undefined;
  const database = lmdb.open({ path: scratch(), encoding: 'string' });
  await Promise.all(KEYS.map((key) => database.put(key, SMALL)));
  return () => closedLoop((n) => database.get(keyAt(n)), 1, ms);
}

function putMany(store: Store): Promise<number> | undefined {
  if (store.putMany === undefined) return undefined;
  const batches = Array.from({ length: Math.floor(KEYS.length / BATCH) }, (_, batch) =>
    Array.from({ length: BATCH }, (_, n) => [keyAt(batch * BATCH + n), SMALL] as const),
  );
  return closedLoop((n) => store.putMany(batches[n % batches.length]), CALLERS / BATCH, ms).then(
    (rate) => rate * BATCH,
  );
}

function rateCase(name: string, callers: number, callOf: (store: Store) => Call, beside: Case['beside']): Case {
  return { name, unit: '/s', measure: (store) => closedLoop(callOf(store), callers, ms), beside };
}

const putOf =
  (value: string, options?: { ttlMs: number }) =>
  (store: Store): Call =>
  (n) =>
    store.put(keyAt(n), value, options);

async function cases(): Promise<Case[]> {
  const floor = { 'floor P': () => closedLoop(promiseFloor(SMALL), CALLERS, ms) };
  const counters = KEYS.map((key) => `n-${key}`);
  return [
    rateCase('`put`, 4,096 callers', CALLERS, putOf(SMALL), floor),
    rateCase('`put` with `ttlMs`', CALLERS, putOf(SMALL, { ttlMs: 3_600_000 }), floor),
    rateCase('`increment`', CALLERS, (store) => (n) => store.increment(counters[n % counters.length]), floor),
    {
      name: '`putMany` of 256',
      unit: '/s',
      measure: putMany,
      beside: { ...floor, ...peers(64, CALLERS, 'opsPerSecond') },
    },
    rateCase('`put` of 1 KiB, 2,048 callers', 2048, putOf(LARGE), {}),
    rateCase('`get`, one caller', 1, (store) => (n) => store.get(keyAt(n)), { lmdb: await lmdbGets() }),
    {
      name: '`put`, one caller, median',
      unit: ' µs',
      measure: (store) => medianAlone(putOf(SMALL)(store), ms),
      beside: peers(64, 1, 'p50'),
    },
  ];
}

/** Opens and fills a new cluster of each build, so that no case inherits the log or the keys of another. */
async function withStores<Result>(
  builds: (typeof synod)[],
  run: (stores: Store[]) => Promise<Result>,
): Promise<Result> {
  const directory = scratch();
  const clusters: synod.Cluster[] = [];
  try {
    const stores: Store[] = [];
    for (const [index, build] of builds.entries()) {
      clusters.push(await build.openCluster({ directory: join(directory, `${index}`), replicas: 3, shards: 4 }));
      const store = build.kv(clusters[index]);
      for (let n = 0; n < KEYS.length; n += CALLERS)
        await Promise.all(KEYS.slice(n, n + CALLERS).map((key) => store.put(key, SMALL)));
      stores.push(store);
    }
    return await run(stores);
  } finally {
    await Promise.all(clusters.map((cluster) => cluster.close()));
    rmSync(directory, { recursive: true });
  }
}

const median = (values: number[]): number => values.sort((a, b) => a - b)[values.length >> 1];
const shown = (value: number): string => Number(value.toPrecision(3)).toLocaleString('en-US');

async function row({ name, unit, measure, beside }: Case, stores: Store[]): Promise<string> {
  const results = new Map<string, number[]>();
  const note = (who: string, value: number | undefined): void => {
    if (value !== undefined) results.set(who, [...(results.get(who) ?? []), value]);
  };
  // The first windows let V8 compile the engine.
  for (const store of [...stores, ...stores]) await measure(store);
  for (let round = 0; round < ROUNDS; round++) {
    for (const [index, store] of stores.entries())
      note(index === 0 ? 'own' : 'the earlier build', await measure(store));
    for (const [who, other] of Object.entries(beside))
      note(who, await other?.().catch((error) => void console.error(`${who} failed: ${error.message}`)));
  }
  const [own, ...others] = [...results].map(([who, values]) => ({ who, value: median(values) }));
  const ratios = others.map(({ who, value }) => `${(own.value / value).toFixed(2)} × ${who} (${shown(value)})`);
  return `| ${name} | ${shown(own.value)}${unit} | ${ratios.join('; ')} |`;
}

async function latencyCurves(stores: Store[]): Promise<Curve[]> {
  console.log('\n| Build | Load | Puts/s | Median, ms | p99, ms |\n| --- | --- | --- | --- | --- |');
  const curves: Curve[] = [];
  for (const [index, store] of stores.entries()) {
    const name = index === 0 ? 'this build' : 'earlier build';
    const put = putOf(SMALL)(store);
    await closedLoop(put, CALLERS, 2 * ms);
    const maximum = await closedLoop(put, CALLERS, ms);
    const points: RatePoint[] = [];
    for (const percent of [10, 50, 90]) {
      const point = await fixedRate(put, (maximum * percent) / 100, 2 * ms);
      const figures = [point.perSecond, point.p50Us / 1000, point.p99Us / 1000].map(shown);
      console.log(`| ${name} | ${percent} % | ${figures.join(' | ')} |`);
      points.push(point);
    }
    curves.push({ name, points });
  }
  return curves;
}

try {
  const builds = [synod];
  if (flags.base !== undefined) builds.push(await import(pathToFileURL(resolve(flags.base, 'dist/src/index.js')).href));
  if ('missing' in raft) console.error(`C raft is skipped: ${raft.missing}`);
  if (redisProblem !== undefined) console.error(`redis is skipped: ${redisProblem}`);
  console.log('| Call | Result | Ratio to others (their result) |\n| --- | --- | --- |');
  for (const one of await cases())
    if (one.name.includes(flags.only ?? '')) console.log(await withStores(builds, (stores) => row(one, stores)));
  if ('latency'.includes(flags.only ?? '')) {
    const curves = await withStores(builds, latencyCurves);
    if (flags.svg !== undefined) writeFileSync(flags.svg, latencyChart(curves));
  }
} finally {
  rmSync(root, { recursive: true, force: true });
}
