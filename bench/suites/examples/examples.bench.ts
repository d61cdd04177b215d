/**
 * Benchmarks the manual's own machines on three durable replicas, in rounds that alternate with C raft.
 *
 *   wallet-holds          machines.md: a hold that sets a timer, a refused hold, and a confirmation with an id
 *   wallet                tutorial.md: deposits, with 4,096 callers of `propose`
 *   wallet-workers        machine-speed.md, step 1: the same with four workers per replica
 *   wallet-propose-many   step 2: the same with `proposeMany`, and one worker
 *   wallet-lanes          step 3: the raw wallets, through the example's own loop on one lane per shard
 *   ledger                plain-state.md: transfers, with 4,096 callers of `propose`
 */
import { Histogram } from '../../../src/base/histogram.ts';
import { type ClusterOptions, type Lane, type Machine, openCluster, type SynodError } from '../../../src/index.ts';
import { compare } from '../../harness/compare.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { sampleRate, WINDOW_MS } from '../../harness/sampling.ts';
import { median } from '../../harness/statistics.ts';
import { warmUp } from '../../harness/thread-time.ts';
import { type Call, PromiseLoad } from '../../loads/promise-load.ts';
import { buildRaft, runRaft } from '../../peers/c-raft.ts';
import { saveExample } from './manual-modules.ts';

/** The calls with promises keep this many commands in flight. So does C raft, which is slower with more. */
const IN_FLIGHT = 4096;
const ROUNDS = 3;
const SHARDS = 4;
const ROUTING_KEYS = Array.from({ length: 64 }, (_, i) => `key-${i}`);
/** The number of wallets, and of the ledger's accounts. */
const CUSTOMERS = 100_000;
const BATCH = 1024;
const PEER_PAYLOAD_BYTES = 24;

type Handle = Awaited<ReturnType<typeof openCluster<Machine<unknown, unknown, unknown>>>>;
/** Runs a load for about `ms` milliseconds, and returns its commands per second. */
type Round = (ms: number) => Promise<number>;

type Entry = [key: string, command: object];
type EntryFor = (customer: string, index: number) => Entry;

interface Example {
  page: string;
  file: string;
  options: ClusterOptions;
  load(cluster: Handle, modules: string): Round | Promise<Round>;
}

const FAST_WALLETS = 'fast-wallets.md';
const WALLET = { page: 'tutorial.md', file: 'wallet.ts', options: { shards: SHARDS, workers: 1 } };
const EXAMPLES: Readonly<Record<string, Example>> = {
  'wallet-holds': { ...WALLET, page: 'machines.md', file: 'wallet-holds.mjs', load: orders },
  wallet: { ...WALLET, load: singleCalls(deposit) },
  'wallet-workers': { ...WALLET, options: { shards: SHARDS, workers: SHARDS }, load: singleCalls(deposit) },
  'wallet-propose-many': { ...WALLET, load: batchedDeposits },
  'wallet-lanes': { ...WALLET, page: FAST_WALLETS, file: 'fast-wallets.ts', load: laneDeposits },
  ledger: { ...WALLET, page: 'plain-state.md', file: 'ledger.ts', load: singleCalls(transfer) },
};

export function examplesCases(): BenchCase[] {
  return Object.entries(EXAMPLES).map(([name, example]) => ({
    suite: 'examples',
    name,
    run: (context) => measure(example, context),
  }));
}

async function measure({ page, file, options, load }: Example, { settings, scratch }: Context): Promise<Figures> {
  const modules = scratch();
  const raft = buildRaft(modules);
  const machine = saveExample(modules, page, file);
  await using cluster = await openCluster<Machine<unknown, unknown, unknown>>({
    ...options,
    directory: scratch(),
    machine,
    timeoutMs: 0,
  });
  const round = await load(cluster, modules);
  const rounds = settings.smoke ? 1 : ROUNDS;
  if (!settings.smoke) await warmUp(round, settings.seconds);
  const cpuUs: number[] = [];
  const own: Round = async (ms) => {
    const [cpuBefore, start] = [process.cpuUsage(), performance.now()];
    const rate = await round(ms);
    const { user, system } = process.cpuUsage(cpuBefore);
    cpuUs.push((user + system) / ((rate * (performance.now() - start)) / 1000));
    return rate;
  };
  const ms = (1000 * settings.seconds) / rounds;
  const peerLoad = { payloadBytes: PEER_PAYLOAD_BYTES, inFlight: IN_FLIGHT, seconds: ms / 1000 };
  const cRaft =
    'missing' in raft ? raft.missing : async () => (await runRaft(raft.program, scratch(), peerLoad)).opsPerSecond;
  const figures = await compare(own, { cRaft }, { rounds, ms, unit: 'PerSecond' });
  return { ...options, ...figures, cpuUsPerCommand: median(cpuUs) };
}

/** Keeps `IN_FLIGHT` commands in flight, through calls that each send `commandsPerCall`. */
function callers(call: Call, commandsPerCall = 1): Round {
  return async (ms) => {
    const load = new PromiseLoad(call, IN_FLIGHT / commandsPerCall, new Histogram());
    load.start();
    try {
      return commandsPerCall * (await sampleRate(() => load.window(WINDOW_MS), ms));
    } finally {
      await load.stop();
    }
  };
}

/** Each caller holds money for an order, is refused a second hold for it, and confirms it. */
async function orders(cluster: Handle): Promise<Round> {
  await cluster.proposeMany(ROUTING_KEYS.map((key) => [key, { type: 'deposit', amount: 1e12 }]));
  const steps = new Array<number>(IN_FLIGHT).fill(0);
  const expectHeld = (error: SynodError): void => {
    if (error.machineCode !== 'HELD') throw error;
  };
  return callers((caller) => {
    const step = steps[caller]++;
    const [wallet, order] = [ROUTING_KEYS[caller % ROUTING_KEYS.length], `${caller}-${Math.floor(step / 3)}`];
    if (step % 3 === 2) return cluster.propose(wallet, { type: 'confirm', order }, { id: order });
    const held = cluster.propose(wallet, { type: 'hold', order, amount: 1 });
    return step % 3 === 0 ? held : held.catch(expectHeld);
  });
}

function deposit(customer: string): Entry {
  return [customer, { type: 'deposit', amount: 1 }];
}

function transfer(customer: string, index: number): Entry {
  return [ROUTING_KEYS[index % ROUTING_KEYS.length], { from: 'cash', to: customer, amount: 1 }];
}

/** Returns a function that gives the entry of the next customer. */
function entries(entryFor: EntryFor): () => Entry {
  const names = Array.from({ length: CUSTOMERS }, (_, i) => `customer-${i}`);
  let turn = 0;
  return () => {
    turn = (turn + 7919) % CUSTOMERS;
    return entryFor(names[turn], turn);
  };
}

function singleCalls(entryFor: EntryFor): Example['load'] {
  return (cluster) => {
    const next = entries(entryFor);
    return callers(() => cluster.propose(...next()));
  };
}

function batchedDeposits(cluster: Handle): Round {
  const next = entries(deposit);
  return callers(() => cluster.proposeMany(Array.from({ length: BATCH }, next)), BATCH);
}

async function laneDeposits(cluster: Handle, modules: string): Promise<Round> {
  const { sendPayments } = (await import(saveExample(modules, FAST_WALLETS, 'send-payments.ts'))) as {
    sendPayments(lane: Lane, payments: Int32Array): Promise<number>;
  };
  const count = 4 * CUSTOMERS;
  const list = new Int32Array(2 * count);
  for (let i = 0; i < count; i++) list.set([(i * 7919) % CUSTOMERS, 1], 2 * i);
  const keyOfShard = new Map(ROUTING_KEYS.map((key) => [cluster.shardOf(key), key]));
  const lanes = [...keyOfShard.values()].map((key) => cluster.lane(key));
  // Only the payments that were made are counted.
  const send = async (): Promise<number> =>
    (await Promise.all(lanes.map((lane) => sendPayments(lane, list)))).reduce((sum, made) => sum + made);
  return (ms) => sampleRate(send, ms);
}
