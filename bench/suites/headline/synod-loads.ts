/** Opens the clusters of the headline cases, and creates the loads that run on them. */
import { randomUUID } from 'node:crypto';
import { groupOfKey } from '../../../src/api/routing.ts';
import { Histogram } from '../../../src/base/histogram.ts';
import { Prng } from '../../../src/base/prng.ts';
import { EncodedCommands } from '../../../src/cli/load/command-table.ts';
import {
  awaitAnswers,
  completedBy,
  drive,
  makeClients,
  pollAll,
  refusedBy,
  yieldLoop,
} from '../../../src/cli/load/drive.ts';
import { watchChanges } from '../../../src/cli/load/store-changes.ts';
import { acceptedKeys, isNumbered, type KeyAt } from '../../../src/cli/load/user-commands.ts';
import type { Cluster, Store } from '../../../src/index.ts';
import type { Settings } from '../../harness/flags.ts';
import type { Context } from '../../harness/harness.ts';
import type { Reading, Round } from '../../harness/rounds.ts';
import { sampleRate, WINDOW_MS } from '../../harness/sampling.ts';
import { NodesUnderLoad } from '../../loads/nodes-under-load.ts';
import { zipfian } from '../../loads/zipfian.ts';
import { type Call, closedLoop } from '../calls/load.ts';
import { type Closers, fillStore, keysOf, textOf, type Version } from '../calls/setup.ts';
import { BATCH, CALLERS, type Load, type Setup, SKEWED_CALLERS } from './cases.ts';
import { commandsOf, firstCommandError, machineOf, templateOf } from './user-machine.ts';

type Handle = Pick<Cluster, 'lane' | 'propose' | 'proposeMany'>;

const REPLY_MS_MAX = 30_000;
/** The store's keys differ from those of the lanes, whose commands expect values of their own. */
const KEY_PREFIX = 'entry-';
const NEW_PREFIX = 'new/';

/** Opens a setup, and returns a function that creates each of its loads. */
export async function openSetup(
  setup: Setup,
  version: Version,
  context: Context,
  stack: Closers,
): Promise<(load: Load) => Round> {
  const { settings } = context;
  const isStore = setup === 'store' || setup === 'nodes';
  const machine = isStore ? 'kv' : machineOf(settings, version.dist);
  const open = setup === 'store' || setup === 'machine' ? openInProcess : openNodes;
  const handle = await open(machine, version, context, stack);
  if (!isStore) return machineLoads(handle, settings);
  const store = version.build.kv(handle as Cluster);
  await fillStore(store, keysOf(settings.keys, KEY_PREFIX).all, textOf(settings.payload));
  return (load) => (load === 'lanes' ? lanes(handle, settings) : storeLoad(load, store, settings));
}

function optionsOf(machine: string, { options, machineOptions }: Settings): Settings['options'] {
  return { ...options, machine, ...(machine !== 'kv' && machineOptions !== undefined && { machineOptions }) };
}

export async function openInProcess(
  machine: string,
  { build }: Version,
  context: Context,
  stack: Closers,
): Promise<Handle> {
  const { replicas, shards, workers, durability } = context.settings;
  const cluster = await build.openCluster({
    ...(durability !== 'memory' && { directory: context.scratch() }),
    ...{ replicas, shards, workers, durability: durability as 'auto' },
    ...optionsOf(machine, context.settings),
  });
  stack.push(() => cluster.close());
  return cluster;
}

/** The calling node leads every shard, as C raft's does, so that no leader moves between the rounds. */
export async function openNodes(machine: string, { dist }: Version, context: Context, stack: Closers): Promise<Handle> {
  const { settings, scratch } = context;
  const options = { ...optionsOf(machine, settings), ...settings.nodeOptions };
  const plan = { settings, directory: scratch(), durability: settings.durability, options, dist };
  const nodes = await NodesUnderLoad.open({ ...plan, leader: 'here' });
  stack.push(() => nodes.close());
  return nodes.node;
}

function storeLoad(load: Load, store: Store, settings: Settings): Round {
  const [{ at }, value] = [keysOf(settings.keys, KEY_PREFIX), textOf(settings.payload)];
  if (load === 'get') return calls((n) => store.get(at(n)), 1, { timedEach: 16 });
  if (load === 'put-new') return newKeys(store, value);
  if (load === 'skewed') return skewedMix(store, settings);
  if (load !== 'put-many') return calls((n) => store.put(at(n), value), load === 'put' ? CALLERS : 1);
  return batches<readonly [string, string]>(
    (entries) => store.putMany(entries),
    (n) => [at(n), value] as const,
    settings,
  );
}

/** Each round ends by deleting its keys, so that the other cases of the cluster do not run on a growing store. */
function newKeys(store: Store, value: string): Round {
  const round = calls(() => store.put(NEW_PREFIX + randomUUID(), value), CALLERS);
  return (ms) => round(ms).finally(() => store.clear(NEW_PREFIX, { timeout: REPLY_MS_MAX }));
}

/** Half of the calls read and half update, as in mix F of the YCSB benchmark. */
function skewedMix(store: Store, { keys, seed }: Settings): Round {
  const [{ at }, rankAt] = [keysOf(keys, KEY_PREFIX), zipfian(keys, new Prng(seed))];
  const change = (value = ''): string => (value[0] === 'v' ? 'w' : 'v') + value.slice(1);
  const call: Call = (n) => (n % 2 === 0 ? store.get(at(rankAt(n))) : store.update(at(rankAt(n)), change));
  return calls(call, SKEWED_CALLERS, { timedEach: 7 });
}

async function machineLoads(handle: Handle, settings: Settings): Promise<(load: Load) => Round> {
  const commandAt = await commandsOf(settings);
  const keys = keysOf(settings.keys).all;
  const first = (tried: KeyAt): Promise<unknown> => handle.propose(tried(keys[0], 0), commandAt(0) as Uint8Array);
  const keyAt = await acceptedKeys(settings.machine, first).catch((error) =>
    Promise.reject(firstCommandError(settings, error)),
  );
  const entries = keys.map((key, n) => [keyAt(key, n), commandAt(n) as Uint8Array] as const);
  const at = (n: number): (typeof entries)[number] => entries[(n * 7919) % entries.length];
  const isNew = isNumbered(templateOf(settings));
  // All loads of the cluster share this number, so that none repeats a command of another.
  let number = 0;
  const next = (n: number): ReturnType<typeof at> => (isNew ? [at(n)[0], commandAt(++number) as Uint8Array] : at(n));
  const propose: Call = (n) => {
    const entry = next(n);
    return handle.propose(entry[0], entry[1]);
  };
  const proposeOnce: Call = (n) => {
    const entry = next(n);
    return handle.propose(entry[0], entry[1], { id: randomUUID() });
  };
  const proposeNew: Call = (n) => handle.proposeMany(Array.from({ length: BATCH }, (_, i) => next(n * BATCH + i)));
  const roundOf = (load: Load): CountedRound => {
    if (load !== 'propose-many') return calls(load === 'propose' ? propose : proposeOnce, CALLERS);
    if (isNew) return calls(proposeNew, Math.ceil(settings.inFlight / BATCH), { entries: BATCH });
    return batches((some) => handle.proposeMany(some), at, settings);
  };
  return (load) => (settings.machine === 'kv' ? roundOf(load) : withChanges(roundOf(load), handle as Cluster));
}

/** A round that also returns the number of its commands. */
type CountedRound = (ms: number) => Promise<Reading & { commands: number }>;

function withChanges(round: CountedRound, cluster: Cluster): Round {
  return async (ms) => {
    const unchangedShare = await watchChanges(cluster);
    const reading = await round(ms);
    const share = await unchangedShare(reading.commands);
    return share === null ? reading : { ...reading, unchangedShare: share };
  };
}

/** A closed loop of calls. A call that the machine rejects has been replicated and applied, so it counts. */
export function calls(
  call: Call,
  callers: number,
  { timedEach = callers >= CALLERS ? 8 : 1, entries = 1 } = {},
): CountedRound {
  const latency = new Histogram();
  // Each round continues with the keys after those of the previous one.
  let made = 0;
  const next: Call = () => call(made++);
  return async (ms) => {
    const before = made;
    let rejected = 0;
    const onError = (error: unknown): void => {
      if ((error as { code?: string }).code !== 'ERR_SYNOD_REJECTED') throw error;
      rejected += 1;
    };
    latency.reset();
    const perSecond = entries * (await closedLoop(next, callers, ms, { latency, timedEach, onError }));
    return {
      perSecond,
      ...quantilesOf(latency),
      rejectedShare: rejected / (made - before),
      commands: entries * (made - before),
    };
  };
}

function batches<Entry>(
  send: (entries: Entry[]) => unknown,
  at: (n: number) => Entry,
  settings: Settings,
): CountedRound {
  const all = Array.from({ length: Math.ceil(settings.keys / BATCH) }, (_, batch) =>
    Array.from({ length: BATCH }, (_, n) => at(batch * BATCH + n)),
  );
  return calls((n) => send(all[n % all.length]), Math.ceil(settings.inFlight / BATCH), { entries: BATCH });
}

/** Saturates one lane per shard. `latency` holds the latencies of the most recent round. */
export function lanes(handle: Handle, settings: Settings, latency = new Histogram()): Round {
  const { keys, shards, payload, seed, inFlight } = settings;
  const tables = EncodedCommands.perShard(keys, shards, payload, seed, (key) => groupOfKey(key, shards));
  const clients = makeClients(handle, tables, inFlight, latency);
  const succeeded = (): number => completedBy(clients) - refusedBy(clients);
  return async (ms) => {
    // A new lane takes no commands at first, which may last longer than a short round.
    await awaitAnswers(clients);
    latency.reset();
    const end = performance.now() + ms + REPLY_MS_MAX;
    const window = async (): Promise<number> => {
      const before = succeeded();
      await drive(clients, Math.min(ms, WINDOW_MS));
      return succeeded() - before;
    };
    const drain = async (): Promise<number> => {
      const before = succeeded();
      for (; clients.some(({ ledger }) => ledger.unknown > 0); pollAll(clients)) {
        if (performance.now() > end) throw new Error(`A lane's commands had no reply within ${REPLY_MS_MAX} ms.`);
        await yieldLoop();
      }
      return succeeded() - before;
    };
    const perSecond = await sampleRate(window, ms, drain);
    if (perSecond === 0) throw new Error('Every command of the lanes was refused.');
    return { perSecond, ...quantilesOf(latency) };
  };
}

const quantilesOf = (latency: Histogram): Pick<Reading, 'p50Us' | 'p99Us'> => ({
  p50Us: latency.quantile(0.5),
  p99Us: latency.quantile(0.99),
});
