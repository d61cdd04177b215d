/**
 * Benchmarks three durable `kv` nodes in three processes on this host, over TCP, TLS, shared memory or libfabric.
 *
 *   lane-*      saturates one lane (a ring buffer for submitting commands) per shard, either at the node that leads
 *               all shards or at a node that forwards to the leaders, in alternating rounds with the same load on
 *               three replicas in one process (`inProcessTimes` is the ratio of the rates)
 *   promise-*   one promise per command, 10,000 in flight
 *   lone-*      one command at a time, compared with a quorum append, a loopback round trip and four thread wake-ups
 *   read-*      linearizable gets of existing keys, with 1,000 promises in flight or with saturated lanes
 *   failover    the leader's process is killed repeatedly
 *   restart     the leader's process is shut down cleanly
 *   change      a member repeatedly loses and regains its vote
 *   replace     a new node replaces one that has `--state-mb` of state
 *   backup      `--state-mb` of state are backed up and restored
 *   catch-up-*, rolling-restart   what a returning member costs the others (nodes-return.ts)
 *   return-*, limited-links       the same with pinned nodes, and the gain of spread leaders (nodes-hosts.ts)
 *   idle        the CPU time of unused shards, and the latency of the first command to an idle shard
 */
import { Histogram } from '../../../src/base/histogram.ts';
import { LOG_BLOCK_BYTES } from '../../../src/base/limits.ts';
import { EncodedCommands } from '../../../src/cli/load/command-table.ts';
import { awaitAnswers, completedBy, drive, makeClients, refusedBy } from '../../../src/cli/load/drive.ts';
import { RawDisk } from '../../floors/raw-medium.ts';
import { compare, type Measure } from '../../harness/compare.ts';
import { DEFAULTS, type Settings } from '../../harness/flags.ts';
import { type BenchCase, type Context, quantiles, type Subject, windowed } from '../../harness/harness.ts';
import { ROUNDS, type Round, SETTLE_MS, windowMs } from '../../harness/rounds.ts';
import type { Figures } from '../../harness/row.ts';
import { warmUp } from '../../harness/thread-time.ts';
import { EngineCluster } from '../../loads/engine-cluster.ts';
import { hasFabric } from '../../loads/has-fabric.ts';
import { type NodesPlan, NodesUnderLoad } from '../../loads/nodes-under-load.ts';
import { type Call, PromiseLoad } from '../../loads/promise-load.ts';
import { QueryMix, writeKeys } from '../../loads/query-mix.ts';
import { type Closers, closing, warmUp as warmUpAll } from '../calls/setup.ts';
import { lanes } from '../headline/synod-loads.ts';
import { LoopbackEcho } from './loopback-echo.ts';
import { changeCases } from './nodes-change.ts';
import { failoverCase, restartCase } from './nodes-failover.ts';
import { hostsCases } from './nodes-hosts.ts';
import { idleCase } from './nodes-idle.ts';
import { returnCases } from './nodes-return.ts';

const WINDOW_MS = 50;
const SINGLE_PER_WINDOW = 16;
const READS_IN_FLIGHT = 1000;
const PROMISES_IN_FLIGHT = 10_000;
const MAJORITY = 2;
/**
 * The number of thread wake-ups in the minimum latency of a command. The command wakes a worker thread and a transport
 * thread, and its response wakes both kinds again.
 */
const WAKES = 4;

/** The transports other than sockets. */
const CARRIERS = [
  { name: 'shm', options: { transport: 'shm' } },
  { name: 'rdma-tcp', options: { transport: 'rdma', rdmaProvider: 'tcp' } },
  { name: 'rdma-shm', options: { transport: 'rdma', rdmaProvider: 'shm' } },
] as const;

export function nodesCases(): BenchCase[] {
  const read = (consistency: 'linearizable'): MakeCall => {
    return ({ node, queries, keys }) =>
      (next) =>
        node.read(keys[next], queries[next], { consistency });
  };
  const propose: MakeCall =
    ({ node, commands, keys }) =>
    (next) =>
      node.propose(keys[next], commands[next]);
  return [
    laneCase('tcp', { leader: 'here', options: {} }),
    laneCase('tls', { leader: 'here', options: {}, isSecret: true }),
    ...CARRIERS.map(({ name, options }) => laneCase(name, { leader: 'here', options })),
    laneCase('forwarded', { leader: 'elsewhere', options: {} }),
    windowed('nodes', 'promise-tcp', (context) => callSubject(context, 'commands', PROMISES_IN_FLIGHT, propose)),
    windowed('nodes', 'lone-tcp', singleCommandSubject),
    windowed('nodes', 'read-linearizable', (context) =>
      callSubject(context, 'reads', READS_IN_FLIGHT, read('linearizable')),
    ),
    windowed('nodes', 'read-lanes', readLanesSubject),
    failoverCase(),
    ...changeCases(),
    restartCase(),
    ...returnCases(),
    ...hostsCases(),
    idleCase(),
  ];
}

type Variant = Pick<NodesPlan, 'leader' | 'options' | 'isSecret'>;

function open({ settings, scratch }: Context, variant: Variant): Promise<NodesUnderLoad> {
  return NodesUnderLoad.open({ settings, directory: scratch(), durability: settings.durability, ...variant });
}

function conditions(nodes: NodesUnderLoad, settings: Settings): Figures {
  const { workers, links } = nodes.node.status();
  return {
    replicas: 3,
    shards: settings.shards,
    workers: settings.workers,
    payloadBytes: settings.payload,
    keys: settings.keys,
    machine: 'kv',
    transport: links[0]?.transport,
    device: workers[0]?.device,
    durable: workers.every(({ durable }) => durable),
    durability: settings.durability,
  };
}

function laneCase(name: string, variant: Variant): BenchCase {
  return {
    suite: 'nodes',
    name: `lane-${name}`,
    async run(context) {
      const provider = variant.options.rdmaProvider;
      if (provider !== undefined && !(await hasFabric(provider))) return { skipped: 'libfabric is not installed' };
      return closing((stack) => compareLanes(context, variant, stack));
    },
  };
}

async function compareLanes(context: Context, variant: Variant, stack: Closers): Promise<Figures> {
  const { settings, scratch } = context;
  const { durability, shards, inFlight, smoke } = settings;
  const nodes = await open(context, variant);
  stack.push(() => nodes.close());
  const plan = { settings: { ...settings, replicas: 3 }, directory: scratch(), durability, shards };
  const local = new EngineCluster(plan, new Histogram());
  stack.push(() => local.close());
  const [latency, roundLatency] = [new Histogram(), new Histogram()];
  const inProcess = settled(lanes(await local.open(), settings));
  const onNodes = settled(lanes(nodes.node, settings, roundLatency));
  await warmUpAll(settings, [onNodes, inProcess]);
  const own: Measure = async (ms) => {
    const perSecond = await onNodes(ms);
    latency.merge(roundLatency);
    return perSecond;
  };
  const rounds = { rounds: smoke ? 1 : ROUNDS, ms: windowMs(settings), unit: 'PerSecond' } as const;
  const figures = await compare(own, { inProcess }, rounds);
  return { ...conditions(nodes, settings), inFlight, ...figures, latencyUs: quantiles(latency) };
}

/** Runs the load briefly before each round, so that the round does not begin with sleeping threads. */
function settled(round: Round): Measure {
  return async (ms) => {
    await round(Math.min(ms, SETTLE_MS));
    return (await round(ms)).perSecond;
  };
}

async function readLanesSubject(context: Context): Promise<Subject> {
  const { settings } = context;
  const latency = new Histogram();
  const nodes = await open(context, { leader: 'here', options: {} });
  await writeKeys(nodes.node, nodes.promiseCommands());
  const mixes = nodes.tables.map((table) => new QueryMix(EncodedCommands.toPromiseCommands([table]), settings.seed));
  const clients = makeClients(nodes.node, mixes, settings.inFlight, latency, { reads: 'linearizable' });
  await awaitAnswers(clients);
  await warmUp((ms) => drive(clients, ms), settings.seconds);
  return {
    operation: 'reads',
    isAsync: true,
    latency,
    window: () => drive(clients, WINDOW_MS),
    figures: () => ({
      ...conditions(nodes, settings),
      inFlight: settings.inFlight,
      refused: refusedBy(clients),
      missingShare: clients.reduce((sum, { failed }) => sum + failed, 0) / completedBy(clients),
    }),
    close: () => nodes.close(),
  };
}

interface CallParts {
  node: NodesUnderLoad['node'];
  keys: string[];
  commands: Uint8Array[];
  queries: Uint8Array[];
}

type MakeCall = (parts: CallParts) => (next: number) => ReturnType<Call>;

async function callSubject(context: Context, operation: string, slots: number, makeCall: MakeCall): Promise<Subject> {
  const { settings } = context;
  const latency = new Histogram();
  const nodes = await open(context, { leader: 'here', options: {} });
  const parts = { node: nodes.node, ...nodes.promiseCommands() };
  const call = makeCall(parts);
  let next = 0;
  const inFlight = settings.inFlight === DEFAULTS.inFlight ? slots : settings.inFlight;
  const load = new PromiseLoad(
    () => {
      next = next + 1 === parts.keys.length ? 0 : next + 1;
      return call(next);
    },
    inFlight,
    latency,
  );
  if (operation === 'reads') await writeKeys(nodes.node, parts);
  load.start();
  await warmUp((ms) => load.window(ms), settings.seconds);
  return {
    operation,
    isAsync: true,
    latency,
    window: () => load.window(WINDOW_MS),
    figures: () => ({ ...conditions(nodes, settings), inFlight }),
    async close() {
      await load.stop();
      await nodes.close();
    },
  };
}

/**
 * Creates a workload that sends one command at a time. Between the timed runs it measures the unavoidable parts of that
 * latency for comparison: a disk write, a loopback round trip and thread wake-ups.
 */
async function singleCommandSubject(context: Context): Promise<Subject> {
  const { settings, scratch } = context;
  const latency = new Histogram();
  const append = new Histogram();
  const roundTrip = new Histogram();
  const wake = new Histogram();
  const disk = await RawDisk.open({
    directory: scratch(),
    files: 3,
    threadsPerFile: 1,
    writeBytes: LOG_BLOCK_BYTES,
  });
  const waker = await RawDisk.open({ directory: undefined, files: 1, threadsPerFile: 1, writeBytes: 0 });
  const echo = await LoopbackEcho.open();
  const nodes = await open(context, { leader: 'here', options: {} });
  const { keys, commands } = nodes.promiseCommands();
  let next = 0;
  return {
    operation: 'commands',
    isAsync: true,
    latency,
    async prepare() {
      for (let round = 0; round < SINGLE_PER_WINDOW; round++) {
        append.record(disk.append(MAJORITY));
        wake.record(waker.append(1) / 2);
        roundTrip.record(await echo.roundTrip());
      }
    },
    async window() {
      for (let count = 0; count < SINGLE_PER_WINDOW; count++) {
        next = next + 1 === keys.length ? 0 : next + 1;
        const start = performance.now();
        await nodes.node.propose(keys[next], commands[next]);
        latency.record((performance.now() - start) * 1e3);
      }
      return SINGLE_PER_WINDOW;
    },
    figures: () => {
      const parts = {
        rawQuorumAppendUs: append.quantile(0.5),
        loopbackRoundTripUs: roundTrip.quantile(0.5),
        threadWakeUs: wake.quantile(0.5),
      };
      const floorUs = parts.rawQuorumAppendUs + parts.loopbackRoundTripUs + WAKES * parts.threadWakeUs;
      const medianUs = latency.quantile(0.5);
      return {
        ...conditions(nodes, settings),
        inFlight: 1,
        medianUs,
        ...parts,
        floorUs,
        ratioToFloor: medianUs / floorUs,
      };
    },
    async close() {
      await Promise.all([disk.close(), waker.close(), echo.close(), nodes.close()]);
    },
  };
}
