/**
 * Benchmarks user-defined state machines on three durable replicas with one shard. With `--base`, an earlier Synod
 * build runs in the same process, and the measurements alternate.
 *
 *   ledger           4,096 callers transfer between 100,000 accounts, kept in a Map or in the kv store
 *   raw              a state machine that works on bytes, called through promises and through the low-level lane API
 *   snapshot-store   the longest command latency during a snapshot of 1,000,000 keys in the kv store
 *   snapshot-plain   the same with the entries in a Map; also the longest stall of a worker, and the elections caused
 */
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { Histogram } from '../src/base/histogram.ts';
import type { Machine, openCluster } from '../src/index.ts';
import type { BenchCase, Context } from './harness.ts';
import { PromiseLoad } from './promise-load.ts';
import type { Figures } from './row.ts';

const CALLERS = 4096;
const ROUNDS = 5;
const FILL_BATCH = 500;
const OWN = new URL('../src/index.js', import.meta.url).href;

const define = (fields: string) => (entry: string) =>
  `import { defineMachine, structured } from '${entry}'; export default defineMachine({ ${fields} });`;

const MACHINES = {
  plain: define(`init: () => new Map(), query: (s, name) => s.get(name) ?? 0,
    apply(s, { from, to, amount }) { const left = (s.get(from) ?? 0) - amount; s.set(from, left); s.set(to, (s.get(to) ?? 0) + amount); return left; }`),
  store: define(`state: 'store', query: (s, name) => s.get(name) ?? 0,
    apply(s, { from, to, amount }) { const left = (s.get(from) ?? 0) - amount; s.put(from, left); s.put(to, (s.get(to) ?? 0) + amount); return left; }`),
  largePlain: define(`codec: structured, init: () => new Map(), query: () => 0,
    apply(s, [from, count]) { for (let i = from; i < from + count; i++) s.set('account-' + i, { balance: i }); return count; }`),
  largeStore: define(`state: 'store', query: () => 0,
    apply(s, [from, count]) { for (let i = from; i < from + count; i++) s.put('account-' + i, { balance: i }); return count; }`),
  raw: () => `export function createMachine() {
    const counts = new Uint32Array(256);
    const query = (command, reply) => { reply.words[reply.offset >> 2] = counts[command.bytes[command.offset]]; reply.length = 4; };
    return { query, apply(command, reply) { counts[command.bytes[command.offset]] += 1; query(command, reply); },
      snapshot: () => [new Uint8Array(counts.slice().buffer)], restore() {} };
  }`,
};

type Opened = Awaited<ReturnType<typeof openCluster<Machine<unknown, unknown, unknown>>>>;
/** Runs a load for about `ms` milliseconds and returns the number of completed commands. */
type Window = (ms: number) => Promise<number>;

export function machinesCases(): BenchCase[] {
  const runs = {
    ledger,
    raw,
    'snapshot-store': (context: Context) => snapshotWaits('largeStore', OWN, context),
    'snapshot-plain': plainSnapshot,
  };
  return Object.entries(runs).map(([name, run]) => ({ suite: 'machines', name, run }));
}

function baseOf({ settings }: Context): string | undefined {
  return settings.base === '' ? undefined : pathToFileURL(resolve(settings.base, 'dist/src/index.js')).href;
}

async function open(name: keyof typeof MACHINES, entry: string, { scratch }: Context): Promise<Opened> {
  const build = (await import(entry)) as { openCluster: typeof openCluster };
  const machine = `data:text/javascript,${encodeURIComponent(MACHINES[name](entry))}`;
  return build.openCluster<Machine<unknown, unknown, unknown>>({ directory: scratch(), shards: 1, machine });
}

function callers(call: () => Promise<unknown>): Window {
  return async (ms) => {
    const load = new PromiseLoad(call, CALLERS, new Histogram());
    load.start();
    await delay(ms);
    await load.stop();
    if (load.error !== undefined) throw load.error;
    return load.completed;
  };
}

function laneWindow(cluster: Opened): Window {
  const lane = cluster.lane('k');
  return async (ms) => {
    let [sent, answered] = [0, 0];
    for (const end = performance.now() + ms; performance.now() < end || answered < sent; await cluster.nextWake()) {
      answered += lane.poll(() => {}, CALLERS);
      for (const isOpen = performance.now() < end; isOpen && sent - answered < CALLERS; sent++) {
        const offset = lane.claim(8);
        if (offset < 0) break;
        lane.memory[offset] = sent;
      }
      lane.publish();
    }
    return answered;
  };
}

/**
 * Runs the given loads in alternating rounds, and returns the median commands per second of each. Rounds numbered below
 * 1 are the warm-up and are not counted.
 */
async function inTurns(windows: readonly Window[], { settings }: Context): Promise<number[]> {
  const rounds = settings.smoke ? 1 : ROUNDS;
  const rates = windows.map((): number[] => []);
  for (let round = settings.smoke ? 1 : -2; round <= rounds; round++) {
    for (const [i, window] of windows.entries()) {
      const start = performance.now();
      const commands = await window((1000 * settings.seconds) / ROUNDS);
      if (round > 0) rates[i].push((1000 * commands) / (performance.now() - start));
    }
  }
  return rates.map((all) => all.sort((a, b) => a - b)[rounds >> 1]);
}

async function ledger(context: Context): Promise<Figures> {
  const names = Array.from({ length: context.settings.keys }, (_, i) => `account-${i}`);
  const transfers = (cluster: Opened): Window => {
    let turn = 0;
    return callers(() => {
      turn = (turn + 1) % names.length;
      return cluster.propose('bank', { from: names[turn], to: names[(turn * 7919) % names.length], amount: 1 });
    });
  };
  const base = baseOf(context);
  await using plain = await open('plain', OWN, context);
  await using store = await open('store', OWN, context);
  await using earlier = base === undefined ? undefined : await open('plain', base, context);
  const [rate, storeRate, baseRate] = await inTurns(
    [plain, store, ...(earlier ? [earlier] : [])].map(transfers),
    context,
  );
  return {
    ...{ operation: 'transfers', opsPerSecond: rate, storePerSecond: storeRate, storeOfPlain: storeRate / rate },
    ...(earlier && { basePerSecond: baseRate, timesBase: rate / baseRate, storeTimesBase: storeRate / baseRate }),
  };
}

async function raw(context: Context): Promise<Figures> {
  const base = baseOf(context);
  await using own = await open('raw', OWN, context);
  await using earlier = base === undefined ? undefined : await open('raw', base, context);
  const command = new Uint8Array(8);
  const windows = [own, ...(earlier ? [earlier] : [])].flatMap((cluster) => [
    callers(() => cluster.propose('k', command)),
    laneWindow(cluster),
  ]);
  const [rate, laneRate, baseRate, baseLaneRate] = await inTurns(windows, context);
  return {
    ...{ opsPerSecond: rate, lanePerSecond: laneRate },
    ...(earlier && { timesBase: rate / baseRate, laneTimesBase: laneRate / baseLaneRate }),
  };
}

async function plainSnapshot(context: Context): Promise<Figures> {
  const own = await snapshotWaits('largePlain', OWN, context);
  const base = baseOf(context);
  if (base === undefined) return own;
  const { longestWaitMs, longestBlockMs, elections } = await snapshotWaits('largePlain', base, context, [1]);
  const ofBaseBlock = own.longestBlockMs / longestBlockMs;
  return { ...own, baseWaitMs: longestWaitMs, baseBlockMs: longestBlockMs, baseElections: elections, ofBaseBlock };
}

/**
 * Measures how long commands wait while all replicas take a snapshot. It runs once for each number of concurrent
 * callers in `loads`.
 */
async function snapshotWaits(name: 'largePlain' | 'largeStore', entry: string, context: Context, loads = [1, CALLERS]) {
  const entries = 10 * context.settings.keys;
  await using cluster = await open(name, entry, context);
  const replicas = () => cluster.status().shards[0].replicas;
  const countElections = (): number => replicas().reduce((sum, { elections }) => sum + elections, 0);
  for (let from = 0; from < entries; from += 4 * FILL_BATCH)
    await Promise.all([0, 1, 2, 3].map((n) => cluster.propose('k', [from + n * FILL_BATCH, FILL_BATCH])));
  const electionsBefore = countElections();
  const waits: number[] = [];
  const blocks: number[] = [];
  let loadedMedianMs = 0;
  let turn = 0;
  for (const slots of loads) {
    const latency = new Histogram();
    const load = new PromiseLoad(() => cluster.propose('k', [(++turn * 7919) % entries, 1]), slots, latency);
    load.start();
    await load.window(300 * context.settings.seconds);
    const slot = Math.min(...replicas().map(({ appliedWatermark }) => appliedWatermark));
    latency.reset();
    cluster.snapshot(0);
    let block = 0;
    while (load.error === undefined && replicas().some(({ snapshot }) => snapshot.watermark < slot)) {
      // Time a query to estimate how long the workers are blocked, because a worker answers only between iterations of
      // its event loop.
      const start = performance.now();
      await Promise.allSettled(replicas().map((_, replica) => cluster.inspect(0, replica, new Uint8Array(0))));
      block = Math.max(block, performance.now() - start);
      await delay(5);
    }
    blocks.push(block);
    await load.stop();
    if (load.error !== undefined) throw load.error;
    loadedMedianMs = latency.quantile(0.5) / 1000;
    waits.push(latency.max / 1000);
  }
  const elections = countElections() - electionsBefore;
  return {
    entries,
    longestBlockMs: blocks[0],
    longestWaitMs: waits[0],
    loadedWaitMs: waits[1],
    loadedMedianMs,
    elections,
  };
}
