/**
 * Benchmarks the manual's own machines on three durable replicas, in rounds that alternate with C raft.
 *
 *   seats                 machines.md: a hold that sets a timer, a refused hold, and a payment with an id
 *   ledger                machines.md: the plain-state ledger, with 4,096 callers of `propose`
 *   ledger-workers        machine-speed.md, step 1: the same with four workers per replica
 *   ledger-propose-many   step 2: the same with `proposeMany`, and one worker
 *   ledger-lanes          step 3: the raw ledger, through the example's own loop on one lane per shard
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
/** The raw ledger has this many accounts, and account 0 is the cash. */
const ACCOUNTS = 100_000;
const BATCH = 1024;
const TRANSFER_BYTES = 12;

type Handle = Awaited<ReturnType<typeof openCluster<Machine<unknown, unknown, unknown>>>>;
/** Runs a load for about `ms` milliseconds, and returns its commands per second. */
type Round = (ms: number) => Promise<number>;

interface Example {
  page: string;
  file: string;
  options: ClusterOptions;
  load(cluster: Handle, modules: string): Round | Promise<Round>;
}

const LEDGER = { page: 'machines.md', file: 'ledger.ts', options: { shards: SHARDS, workers: 1 } };
const EXAMPLES: Readonly<Record<string, Example>> = {
  seats: { ...LEDGER, file: 'seats.mjs', load: bookings },
  ledger: { ...LEDGER, load: singleTransfers },
  'ledger-workers': { ...LEDGER, options: { shards: SHARDS, workers: SHARDS }, load: singleTransfers },
  'ledger-propose-many': { ...LEDGER, load: batchedTransfers },
  'ledger-lanes': { ...LEDGER, page: 'machine-speed.md', file: 'fast-ledger.ts', load: laneTransfers },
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
  const peerLoad = { payloadBytes: 2 * TRANSFER_BYTES, inFlight: IN_FLIGHT, seconds: ms / 1000 };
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

/** Each caller holds a seat, tries to hold it for someone else, and pays for it. */
function bookings(cluster: Handle): Round {
  const steps = new Array<number>(IN_FLIGHT).fill(0);
  const expectTaken = (error: SynodError): void => {
    if (error.machineCode !== 'TAKEN') throw error;
  };
  return callers((caller) => {
    const step = steps[caller]++;
    const [show, seat] = [ROUTING_KEYS[caller % ROUTING_KEYS.length], `${caller}-${Math.floor(step / 3)}`];
    if (step % 3 === 0) return cluster.propose(show, { type: 'hold', seat, user: 'ann' });
    if (step % 3 === 1) return cluster.propose(show, { type: 'hold', seat, user: 'bob' }).catch(expectTaken);
    return cluster.propose(show, { type: 'pay', seat, user: 'ann' }, { id: seat });
  });
}

/** Returns a function that gives the routing key and the command of the next transfer. */
function transfers(): () => [string, object] {
  const names = Array.from({ length: ACCOUNTS }, (_, i) => `account-${i}`);
  let turn = 0;
  return () => {
    turn = (turn + 7919) % ACCOUNTS;
    return [ROUTING_KEYS[turn % ROUTING_KEYS.length], { from: 'cash', to: names[turn], amount: 1 }];
  };
}

function singleTransfers(cluster: Handle): Round {
  const next = transfers();
  return callers(() => cluster.propose(...next()));
}

function batchedTransfers(cluster: Handle): Round {
  const next = transfers();
  return callers(() => cluster.proposeMany(Array.from({ length: BATCH }, next)), BATCH);
}

async function laneTransfers(cluster: Handle, modules: string): Promise<Round> {
  const { sendTransfers } = (await import(saveExample(modules, 'machine-speed.md', 'send-transfers.ts'))) as {
    sendTransfers(lane: Lane, transfers: Int32Array): Promise<number>;
  };
  const count = 4 * ACCOUNTS;
  const list = new Int32Array(3 * count);
  for (let i = 0; i < count; i++) list.set([0, (i * 7919) % ACCOUNTS, 1], 3 * i);
  const keyOfShard = new Map(ROUTING_KEYS.map((key) => [cluster.shardOf(key), key]));
  const lanes = [...keyOfShard.values()].map((key) => cluster.lane(key));
  // Only the transfers that were made are counted.
  const send = async (): Promise<number> =>
    (await Promise.all(lanes.map((lane) => sendTransfers(lane, list)))).reduce((sum, made) => sum + made);
  return (ms) => sampleRate(send, ms);
}
