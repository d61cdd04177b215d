/**
 * The list of suites. To add a suite, give it a folder, an entry here and a name in `SUITES`. Suites are imported on
 * demand, so that a run loads only the modules that it needs.
 */
import type { Settings, SuiteName } from '../harness/flags.ts';
import type { BenchCase } from '../harness/harness.ts';
import type { Step } from '../harness/step.ts';

/** A suite has independent cases, or else steps whose cases share their clusters. */
export type Suite = {
  /** What the suite measures, for `--list`. */
  about: string;
} & (
  | { cases(settings: Settings): Promise<BenchCase[]> }
  | { steps(settings: Settings, isSelected: (name: string) => boolean): Promise<Step[]> }
);

export const SUITE_LIST: Readonly<Record<SuiteName, Suite>> = {
  headline: {
    about: 'the calls that users choose between; the default',
    steps: async (...args) => (await import('./headline/headline.bench.ts')).headlineSteps(...args),
  },
  service: {
    about: 'three processes with default settings and callers at each, beside Redis and a bare exchange',
    steps: async (...args) => (await import('./service/service.bench.ts')).serviceSteps('service', ...args),
  },
  replicated: {
    about: "puts, gets and a machine's commands beside PostgreSQL, Valkey and etcd, each with three durable copies",
    steps: async (...args) => (await import('./replicated/replicated.bench.ts')).replicatedSteps(...args),
  },
  workloads: {
    about: "an application's loads on three nodes and in one process, beside Redis and BullMQ doing the same work",
    steps: async (...args) => (await import('./workloads/workloads.bench.ts')).workloadsSteps(...args),
  },
  distance: {
    about: 'round trips per call and the rate of a full pipeline, with 2 and 60 ms between three nodes, beside etcd',
    steps: async (...args) => (await import('./distance/distance.bench.ts')).distanceSteps(...args),
  },
  overload: {
    about:
      'goodput against offered load on three nodes, from half to ten times their capacity; pacing for a slower host',
    cases: async (settings) => (await import('./overload/overload.bench.ts')).overloadCases(settings),
  },
  transfers: {
    about: 'atomic transfers on three nodes, uniform and skewed, beside other designs; calls between keys',
    cases: async () => (await import('./transfers/transfers.bench.ts')).transfersCases(),
  },
  tenants: {
    about: 'a machine with partitions and a load like TPC-C, by shards and workers, beside SQLite',
    steps: async (...args) => (await import('./tenants/tenants.bench.ts')).tenantsSteps(...args),
  },
  breadth: {
    about: 'CPU time of each feature through each interface, on small and large inputs, with the worst ratios first',
    steps: async (...args) => (await import('./breadth/breadth.bench.ts')).breadthSteps(...args),
  },
  calls: {
    about: 'more calls of the store: large values, an HTTP server, latency under load, and a start',
    cases: async () => (await import('./calls/calls.bench.ts')).callsCases(),
  },
  ring: {
    about: 'records through a ring and a lane, in one thread and between two',
    cases: async () => (await import('./ring/ring.bench.ts')).ringCases(),
  },
  paxos: {
    about: 'three Paxos cores in one thread, with 100 commands per slot',
    cases: async () => (await import('./paxos/paxos.bench.ts')).paxosCases(),
  },
  apply: {
    about: 'sessions, state machine and digest of one replica',
    cases: async () => (await import('./apply/apply.bench.ts')).applyCases(),
  },
  log: {
    about: 'the time from append to durable by device, value size and queue depth, beside plain writes in C++',
    cases: async (settings) => (await import('./log/log.bench.ts')).logCases(settings),
  },
  recovery: {
    about: 'the WAL scan at startup, beside plain reads of the same files',
    cases: async (settings) => (await import('./recovery/recovery.bench.ts')).recoveryCases(settings),
  },
  transport: {
    about: 'round trips and streams between two processes over TCP, TLS, shared memory and libfabric',
    cases: async () => (await import('./transport/transport.bench.ts')).transportCases(),
  },
  limits: {
    about: 'the most that this machine could do with the same bytes',
    cases: async () => (await import('./limits/limits.bench.ts')).limitsCases(),
  },
  engine: {
    about: 'whole commands through lanes and promises, and reads',
    cases: async (settings) => (await import('./engine/engine.bench.ts')).engineCases(settings),
  },
  counts: {
    about: 'iterations, visits of groups, wake-ups and allocated bytes per command, at a leader and its followers',
    steps: async (...args) => (await import('./counts/counts.bench.ts')).countsSteps(...args),
  },
  nodes: {
    about: 'three processes over loopback: throughput, fail-over, member changes, backup and idle shards',
    cases: async () => (await import('./nodes/nodes.bench.ts')).nodesCases(),
  },
  shards: {
    about: 'lanes, puts and restarts for each shard count in --sweep, and two loads for each number of workers',
    cases: async (settings) => (await import('./shards/shards.bench.ts')).shardsCases(settings),
  },
  reshard: {
    about: 'changing 4 shards to 7 in one process and on three nodes, beside a backup plus a restore; a rolling pause',
    cases: async (settings) => (await import('./reshard/reshard.bench.ts')).reshardCases(settings),
  },
  snapshots: {
    about: 'latency during a snapshot, and the speed of writing, loading and sending one',
    cases: async () => (await import('./snapshots/snapshots.bench.ts')).snapshotsCases(),
  },
  archive: {
    about: 'the continuous backup: writes lost with all hosts, its cost in throughput, its requests and its memory',
    cases: async () => (await import('./archive/archive.bench.ts')).archiveCases(),
  },
  growth: {
    about: 'the memory budget, and the bytes written per byte of commands',
    cases: async () => (await import('./growth/growth.bench.ts')).growthCases(),
  },
  cold: {
    about: 'a state beyond memory: appends, cold reads, a start, stalls, the cost while it fits, and PostgreSQL',
    cases: async () => (await import('./cold/cold.bench.ts')).coldCases(),
  },
  store: {
    about: '10,000 watches, a listing over 64 shards, and memory per key',
    cases: async () => (await import('./store/store.bench.ts')).storeCases(),
  },
  recipes: {
    about: 'watches, locks, leases and queues',
    cases: async (settings) => (await import('./recipes/recipes.bench.ts')).recipesCases(settings),
  },
  machines: {
    about: 'user state machines',
    cases: async () => (await import('./machines/machines.bench.ts')).machinesCases(),
  },
  indexes: {
    about: 'CPU time of kinds and of an index: commands, pages, counts and builds, beside SQLite',
    cases: async () => (await import('./indexes/indexes.bench.ts')).indexesCases(),
  },
  examples: {
    about: "the manual's own machines, and each step that makes its wallets faster, beside C raft",
    cases: async () => (await import('./examples/examples.bench.ts')).examplesCases(),
  },
  model: {
    about: 'CPU time per command by thread, and a prediction for other numbers of cores',
    cases: async (settings) => (await import('./model/model.bench.ts')).modelCases(settings),
  },
  peers: {
    about: 'lanes and network clients, beside C raft and redis',
    cases: async (settings) => [
      ...(await import('./peers/peers.bench.ts')).peersCases(settings),
      ...(await import('./peers/client.bench.ts')).clientCases(),
    ],
  },
};
