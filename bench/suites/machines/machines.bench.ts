/**
 * Benchmarks user-defined state machines on three durable replicas with one shard. With `--base`, an earlier Synod
 * build runs in the same process, and the measurements alternate.
 *
 *   ledger           4,096 callers transfer between 100,000 accounts, kept in a Map or in the kv store
 *   number, object, five-keys   one command's work beside a Redis script and plain JavaScript (shapes.ts)
 *   timers           the ledger's time per command with 1,000,000 pending timers and with none; how late a timer fires
 *   messages         the CPU time and latency of a transfer between two shards, against a command on one key
 *   migration        the time to migrate 1,000,000 and 10,000,000 keys of a store-backed machine, and the elections caused
 *   raw              a state machine that works on bytes, called through promises and through the low-level lane API
 *   snapshot-store   the longest command latency during a snapshot of 1,000,000 keys in the kv store
 *   snapshot-plain   the same with the entries in a Map; also the longest stall of a worker, and the elections caused
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { Histogram } from '../../../src/base/histogram.ts';
import type { ClusterOptions, Machine, openCluster } from '../../../src/index.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { sampleRate } from '../../harness/sampling.ts';
import { PromiseLoad } from '../../loads/promise-load.ts';
import { messages } from './messages.ts';
import { compareShape, SHAPES } from './shapes.ts';

const CALLERS = 4096;
const ROUNDS = 5;
const FILL_BATCH = 500;
const OWN = new URL('../../../src/index.js', import.meta.url).href;

const define = (fields: string) => (entry: string) =>
  `import { defineMachine, structured } from '${entry}'; export default defineMachine({ ${fields} });`;

/** Each routing key of the migration case holds this many keys. */
const KEYS_PER_OWNER = 100;
const accounts = (version: number, steps = '') =>
  define(`name: 'accounts', version: ${version}, state: 'store', query: (s) => s.get('0'),
    apply(s, count) { for (let i = 0; i < count; i++) s.put(String(i), 5); },
    migrations: { ${steps} }`);

const MACHINES = {
  accounts1: accounts(1),
  accounts2: accounts(2, '2(s) { for (const { key, value } of s.list()) s.put(key, value * 100); }'),
  timed: define(`state: 'store', query: (s) => s.get('late') ?? null,
    onTimer: (s, { value }) => s.put('late', Date.now() - value),
    apply(s, { from, to, amount, timers, delayMs }, context) {
      if (timers !== undefined) { s.delete('late'); for (let i = 0; i < timers; i++) context.setTimer(from + i, delayMs, Date.now() + delayMs); return; }
      const left = (s.get(from) ?? 0) - amount; s.put(from, left); s.put(to, (s.get(to) ?? 0) + amount); return left;
    }`),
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
  const shapes = Object.entries(SHAPES).map(
    ([name, shape]) => [name, (context: Context) => compareShape(shape, OWN, baseOf(context), context)] as const,
  );
  const runs = {
    ledger,
    ...Object.fromEntries(shapes),
    timers,
    messages,
    migration,
    raw,
    'snapshot-store': (context: Context) => snapshotWaits('largeStore', OWN, context),
    'snapshot-plain': plainSnapshot,
  };
  return Object.entries(runs).map(([name, run]) => ({ suite: 'machines', name, run }));
}

function baseOf({ settings }: Context): string | undefined {
  return settings.base === '' ? undefined : pathToFileURL(resolve(settings.base, 'dist/src/index.js')).href;
}

async function open(
  name: keyof typeof MACHINES,
  entry: string,
  { scratch }: Context,
  options: ClusterOptions = {},
): Promise<Opened> {
  const build = (await import(entry)) as { openCluster: typeof openCluster };
  const machine = `data:text/javascript,${encodeURIComponent(MACHINES[name](entry))}`;
  return build.openCluster<Machine<unknown, unknown, unknown>>({
    directory: options.directory ?? scratch(),
    shards: 1,
    machine,
    ...options,
  });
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
 * 1 are the warm-up and are not counted. Each round reverses the order, because a load pays for collecting the garbage of
 * the one before it.
 */
async function inTurns(windows: readonly Window[], { settings }: Context): Promise<number[]> {
  const rounds = settings.smoke ? 1 : ROUNDS;
  const rates = windows.map((): number[] => []);
  const order = [...windows.entries()];
  for (let round = settings.smoke ? 1 : -2; round <= rounds; round++) {
    for (const [i, window] of order.reverse()) {
      const ms = (1000 * settings.seconds) / ROUNDS;
      // The load starts and stops within its window, so a round is a single sample.
      const rate = await sampleRate(() => window(ms), 0);
      if (round > 0) rates[i].push(rate);
    }
  }
  return rates.map((all) => all.sort((a, b) => a - b)[rounds >> 1]);
}

function transfers(cluster: Opened, { settings }: Context): Window {
  const names = Array.from({ length: settings.keys }, (_, i) => `account-${i}`);
  let turn = 0;
  return callers(() => {
    turn = (turn + 1) % names.length;
    return cluster.propose('bank', { from: names[turn], to: names[(turn * 7919) % names.length], amount: 1 });
  });
}

async function ledger(context: Context): Promise<Figures> {
  const base = baseOf(context);
  await using plain = await open('plain', OWN, context);
  await using store = await open('store', OWN, context);
  await using basePlain = base === undefined ? undefined : await open('plain', base, context);
  await using baseStore = base === undefined ? undefined : await open('store', base, context);
  const windows = [plain, store, basePlain, baseStore].flatMap((one) => (one ? [transfers(one, context)] : []));
  const [rate, storeRate, baseRate, baseStoreRate] = await inTurns(windows, context);
  return {
    ...{ operation: 'transfers', opsPerSecond: rate, storePerSecond: storeRate, storeOfPlain: storeRate / rate },
    ...(base !== undefined && {
      ...{ basePerSecond: baseRate, timesBase: rate / baseRate },
      ...{ baseStorePerSecond: baseStoreRate, storeTimesBase: storeRate / baseStoreRate },
    }),
  };
}

async function timers(context: Context): Promise<Figures> {
  const pending = 10 * context.settings.keys;
  await using none = await open('timed', OWN, context);
  await using many = await open('timed', OWN, context);
  for (let from = 0; from < pending; from += FILL_BATCH)
    await many.propose('bank', { from: `${from}/`, timers: FILL_BATCH, delayMs: 86_400_000 + from });
  // The handler's `Date.now()` is the leader's time before replication, so lateness is measured by a polling reader.
  const lateness: number[] = [];
  for (let round = 0; round < (context.settings.smoke ? 1 : 10); round++) {
    const delayMs = 50 + 37 * round;
    const dueAt = performance.now() + delayMs;
    await many.propose('alarm', { from: 'a', timers: 1, delayMs });
    await delay(dueAt - performance.now());
    while ((await many.read('alarm', 0, { consistency: 'stale' })) === null) await delay(1);
    lateness.push(performance.now() - dueAt);
  }
  const [rate, manyRate] = await inTurns([transfers(none, context), transfers(many, context)], context);
  return {
    ...{ operation: 'transfers', opsPerSecond: manyRate, withoutTimersPerSecond: rate },
    ...{ pendingTimers: pending, costOfNone: rate / manyRate, latestMs: Math.max(...lateness) },
  };
}

async function migration(context: Context): Promise<Figures> {
  const { keys, smoke } = context.settings;
  // The short migration runs before and after the long one, because the speed of a shared host drifts meanwhile.
  const small = await migrate(smoke ? keys : 10 * keys, context);
  const large = await migrate(smoke ? 2 * keys : 100 * keys, context);
  const again = smoke ? small : await migrate(small.keys, context);
  const smallMs = (small.ms + again.ms) / 2;
  return {
    ...{ smallKeys: small.keys, smallMs, largeKeys: large.keys, largeMs: large.ms },
    ...{ timesSmall: large.ms / smallMs, elections: small.elections + large.elections + again.elections },
  };
}

/** Measures a start that migrates `keys` keys, from the moment at which the replicas have loaded them. */
async function migrate(keys: number, context: Context): Promise<{ keys: number; ms: number; elections: number }> {
  const options = { directory: context.scratch(), timeoutMs: 0 };
  {
    await using cluster = await open('accounts1', OWN, context, options);
    for (let owner = 0; owner < keys / KEYS_PER_OWNER; owner += FILL_BATCH) {
      const length = Math.min(FILL_BATCH, Math.ceil(keys / KEYS_PER_OWNER) - owner);
      await cluster.proposeMany(Array.from({ length }, (_, i) => [`owner-${owner + i}`, KEYS_PER_OWNER] as const));
    }
  }
  let since = 0;
  const onEvent = (message: unknown): void => {
    if ((message as { event: string }).event === 'opened') since = performance.now();
  };
  subscribe('synod:lifecycle', onEvent);
  await using cluster = await open('accounts2', OWN, context, options).finally(() =>
    unsubscribe('synod:lifecycle', onEvent),
  );
  if ((await cluster.read('owner-0', 0)) !== 500) throw new Error('the migration gave a wrong value');
  const ms = performance.now() - since;
  // Every start has one election.
  return { keys, ms, elections: cluster.status().shards[0].replicas.reduce((sum, one) => sum + one.elections, -1) };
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
