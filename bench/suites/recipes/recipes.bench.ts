/**
 * Measures the cost of watches, locks, leases and queues. Most results are ratios between two measurements of the same
 * run. They compare CPU time unless stated otherwise.
 *
 *   idle-watch-N     percent of a core used by N shards with an idle watch and queue worker, and with a lock waiter
 *   watch-delay      wall time from a write's acknowledgement to its watch event, divided by the write's latency
 *   job-cost         cost of a job with 100,000 delayed jobs queued, and at concurrency 200, relative to a lone job
 *   lock-hand-over   cost of passing a lock to the next of 1,000 waiters, relative to the next of 10
 *   lease            commands per second needed to keep a lease with 100,000 keys alive
 *   queue-bullmq-N   jobs per second on N replicas, relative to BullMQ on Redis with `appendfsync always`
 *   memory           peak resident memory after filling the store with values of many sizes in turn, relative to
 *                    the single fill that needs the most
 */
import { execFile } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { assert } from '../../../src/base/assert.ts';
import { lock, type Queue, queue } from '../../../src/client/recipes/index.ts';
import { type Cluster, kv, openCluster } from '../../../src/index.ts';
import type { Settings } from '../../harness/flags.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { missingRedis, withRedis } from '../../peers/redis.ts';

const FULL = {
  rounds: 3,
  jobs: 5000,
  delayedJobs: 100_000,
  waiters: 1000,
  leaseKeys: 100_000,
  leaseMs: 3000,
  writes: 1000,
  /**
   * How long to wait before idle CPU time is measured, so that the shards have gone idle and V8 has finished compiling.
   */
  settleMs: 6000,
  /**
   * The length of one sample of idle CPU time. It equals the interval at which a lock with the default time to live is
   * renewed.
   */
  idleMs: 3334,
  shards: 256,
  fillBytes: 100e6,
  valueSizes: [200, 4000, 6000, 9000, 13_000, 20_000, 30_000, 45_000],
};
type Scale = typeof FULL;
const SMOKE: Scale = {
  ...{ rounds: 1, jobs: 50, delayedJobs: 200, waiters: 20, leaseKeys: 200, leaseMs: 3000, writes: 10 },
  ...{ settleMs: 0, idleMs: 10, shards: 8, fillBytes: 1e5, valueSizes: [4000] },
};
const IN_FLIGHT = 100;
const LONG_MS = 3_600_000;

export function recipesCases({ smoke }: Settings): BenchCase[] {
  const scale = smoke ? SMOKE : FULL;
  const named = (name: string, run: (scale: Scale, context: Context) => Promise<Figures>): BenchCase => ({
    suite: 'recipes',
    name,
    run: (context) => run(scale, context),
  });
  return [
    ...[4, scale.shards].map((shards) => named(`idle-watch-${shards}`, () => idleWatch(scale, shards))),
    named('watch-delay', watchDelay),
    named('job-cost', jobCost),
    named('lock-hand-over', lockHandOver),
    named('lease', leaseRenewal),
    ...[1, 3].map((replicas) =>
      named(`queue-bullmq-${replicas}`, (_, context) => queueAndPeer(scale, context, replicas)),
    ),
    named('memory', memoryAfterFills),
  ];
}

const inMemory = (shards = 1): Promise<Cluster> =>
  openCluster({ durability: 'memory', replicas: 1, shards, spinUs: 0 });
const round = (value: number): number => Number(value.toPrecision(3));
const median = (values: number[]): number => round(values.sort((a, b) => a - b)[values.length >> 1]);

async function cpuMs(work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

/** Calls `work` `count` times, with IN_FLIGHT calls pending. */
async function repeat(count: number, work: (index: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const loop = async (): Promise<void> => {
    while (next < count) await work(next++);
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, loop));
}

/**
 * Runs the measurements in alternation for several rounds, discards the first round as a warm-up, and returns the
 * median of each measurement.
 */
async function interleave({ rounds }: Scale, ...measures: (() => Promise<number>)[]): Promise<number[]> {
  const results = measures.map((): number[] => []);
  for (let turn = 0; turn <= rounds; turn++)
    for (const [at, measure] of measures.entries()) results[at].push(await measure());
  return results.map((values) => median(values.slice(1)));
}

/**
 * Measures the CPU use of the whole process in three idle states: with a watch and a queue worker, with a held lock
 * added, and with a waiter for that lock added. The held lock is measured separately because its time to live already
 * keeps its shard active, and that cost should not be attributed to the waiter.
 */
async function idleWatch({ settleMs, idleMs }: Scale, shards: number): Promise<Figures> {
  await using cluster = await inMemory(shards);
  const sample = async (): Promise<number> => (100 * (await cpuMs(() => pause(idleMs)))) / idleMs;
  const idlePercent = async (): Promise<number> => {
    await pause(settleMs);
    return median([await sample(), await sample(), await sample()]);
  };
  const stop = new AbortController();
  await using changes = kv(cluster).watch('flag');
  const first = changes[Symbol.asyncIterator]().next();
  const jobs = queue(cluster, 'jobs');
  const working = jobs.process(async () => stop.abort(), { signal: stop.signal });
  const watchAndWorkerPercent = await idlePercent();
  const held = await lock(cluster, 'line');
  const heldLockPercent = await idlePercent();
  const waiting = lock(cluster, 'line');
  const withWaiterPercent = await idlePercent();
  await Promise.all([kv(cluster).put('flag', 'on'), jobs.add('job'), held.release(), working]);
  assert((await first).value.key === 'flag', 'the idle watch must still report a change');
  await (await waiting).release();
  return { shards, watchAndWorkerPercent, heldLockPercent, withWaiterPercent };
}

async function watchDelay({ writes: count }: Scale, { scratch }: Context): Promise<Figures> {
  await using cluster = await openCluster({ directory: scratch(), shards: 4 });
  const store = kv(cluster);
  await using watch = store.watch('flag');
  const changes = watch[Symbol.asyncIterator]();
  const [writes, delays]: number[][] = [[], []];
  for (let i = 0; i < count; i++) {
    const notifiedAt = changes.next().then(() => performance.now());
    const sent = performance.now();
    await store.put('flag', `${i}`);
    const acknowledged = performance.now();
    writes.push(acknowledged - sent);
    delays.push((await notifiedAt) - acknowledged);
  }
  return { writeMs: median(writes), delayMs: median(delays), ratio: round(median(delays) / median(writes)) };
}

async function drain(jobs: Queue<number>, count: number, concurrency: number): Promise<void> {
  const stop = new AbortController();
  let done = 0;
  await jobs.process(async () => void (++done === count && stop.abort()), { concurrency, signal: stop.signal });
}

async function jobCost(scale: Scale): Promise<Figures> {
  await using cluster = await inMemory();
  const [plain, crowded] = ['plain', 'crowded'].map((name) => queue<number>(cluster, name));
  await repeat(scale.delayedJobs, (i) => crowded.add(i, { delayMs: LONG_MS }));
  const cost = (jobs: Queue<number>, concurrency: number) => async (): Promise<number> => {
    await repeat(scale.jobs, (i) => jobs.add(i));
    return (await cpuMs(() => drain(jobs, scale.jobs, concurrency))) / scale.jobs;
  };
  const [aloneMs, delayed, concurrent] = await interleave(scale, cost(plain, 1), cost(crowded, 1), cost(plain, 200));
  return { aloneMs, delayedRatio: round(delayed / aloneMs), concurrencyRatio: round(concurrent / aloneMs) };
}

async function lockHandOver(scale: Scale): Promise<Figures> {
  await using cluster = await inMemory();
  const turns = 3 * scale.waiters;
  // Each caller requests the lock again right after releasing it, so the number of waiters stays constant.
  const cost = (waiters: number) => async (): Promise<number> => {
    let left = turns - waiters;
    const loop = async (): Promise<void> => {
      do await (await lock(cluster, 'line', { ttlMs: LONG_MS })).release();
      while (left-- > 0);
    };
    return (await cpuMs(() => Promise.all(Array.from({ length: waiters }, loop)))) / turns;
  };
  const [tenMs, thousandMs] = await interleave(scale, cost(10), cost(scale.waiters));
  return { tenMs, thousandMs, ratio: round(thousandMs / tenMs) };
}

async function leaseRenewal({ leaseKeys, leaseMs, idleMs }: Scale): Promise<Figures> {
  await using cluster = await inMemory(4);
  const store = kv(cluster);
  const lease = await store.lease({ ttlMs: leaseMs });
  await repeat(leaseKeys, (i) => store.put(`service/${i}`, '', { lease }));
  const commands = (): number => cluster.status().shards.reduce((sum, { replicas }) => sum + replicas[0].commands, 0);
  const before = commands();
  const heldPercent = round((100 * (await cpuMs(() => pause(idleMs)))) / idleMs);
  const commandsPerSecond = round((1000 * (commands() - before)) / idleMs);
  const keysKept = await store.count('service/');
  const since = performance.now();
  await lease.release();
  const releaseMs = round(performance.now() - since);
  assert(
    keysKept === leaseKeys && (await store.count('service/')) === 0,
    'the keys must exist exactly as long as their lease',
  );
  return { shards: 4, keysKept, heldPercent, commandsPerSecond, releaseMs };
}

/**
 * Compares the throughput of Synod's job queue on durable replicas with BullMQ on one unreplicated Redis server. Both
 * fsync each write before they answer.
 */
async function queueAndPeer(scale: Scale, { scratch }: Context, replicas: number): Promise<Figures> {
  const missing = missingRedis();
  if (missing !== undefined) return { skipped: missing };
  // Synod and BullMQ each need about this many jobs before V8 has optimized their code.
  const jobs = 2 * scale.jobs;
  const perSecond = async (run: () => Promise<unknown>): Promise<number> => {
    const since = performance.now();
    await run();
    return (1000 * jobs) / (performance.now() - since);
  };
  const bull = await import('bullmq');
  return withRedis(scratch(), async (port) => {
    await using cluster = await openCluster({ directory: scratch(), replicas, shards: 1 });
    const own = queue<number>(cluster, 'jobs');
    const connection = { host: '127.0.0.1', port: Number(port) };
    const theirs = new bull.Queue('jobs', { connection, defaultJobOptions: { removeOnComplete: true } });
    const worker = new bull.Worker('jobs', async () => {}, { connection, concurrency: IN_FLIGHT });
    const completed = (): Promise<void> =>
      new Promise((resolve) => {
        let done = 0;
        worker.removeAllListeners('completed').on('completed', () => ++done === jobs && resolve());
      });
    const [synod, bullmq] = await interleave(
      scale,
      () => perSecond(() => Promise.all([drain(own, jobs, IN_FLIGHT), repeat(jobs, (i) => own.add(i))])),
      () => perSecond(() => Promise.all([completed(), repeat(jobs, (i) => theirs.add('job', i))])),
    ).finally(() => Promise.all([worker.close(), theirs.close()]));
    return { operation: 'jobs', opsPerSecond: synod, bullmqPerSecond: bullmq, ratio: round(synod / bullmq) };
  });
}

/**
 * Checks whether freed memory is reused. It compares the peak memory of filling and clearing a store with several value
 * sizes in turn against a single fill with the smallest values. That single fill needs the most memory, because all
 * fills write the same total of value bytes.
 */
async function memoryAfterFills({ fillBytes, valueSizes }: Scale, { scratch }: Context): Promise<Figures> {
  const program = fileURLToPath(new URL('recipes-memory.js', import.meta.url));
  const peakMb = async (sizes: number[]): Promise<number> => {
    const args = [program, scratch(), fillBytes, ...sizes].map(String);
    return round(Number((await promisify(execFile)(process.execPath, args)).stdout) / 1e6);
  };
  const aloneMb = await peakMb(valueSizes.slice(0, 1));
  const sequenceMb = await peakMb([...valueSizes, valueSizes[0]]);
  return { aloneMb, sequenceMb, ratio: round(sequenceMb / aloneMb) };
}
