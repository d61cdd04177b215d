/** Checks that a program written for the first release still compiles and runs unchanged. */
import { once } from 'node:events';
import type * as api from 'synod';
import {
  Cluster,
  Engine,
  ERROR_CODES,
  kv,
  Lane,
  loadConfig,
  Node,
  openCluster,
  SETTINGS,
  Session,
  SynodError,
} from 'synod';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { COMMANDS } from '../../../src/cli/command-list.ts';
import { ROUTES } from '../../../src/server/http/routes.ts';

/** The types that the first release exports, and the fields that programs read from them. */
export type Old = [
  ...[
    api.Address,
    api.ClusterOptions,
    api.Config,
    api.ConfigSources<api.ClusterOptions>,
    api.Consistency,
    api.Durability,
  ],
  ...[
    api.ErrorCode,
    api.EngineEvents,
    api.LoadedConfig<api.Config>,
    api.Logger,
    api.Member,
    api.NativeUse,
    api.NodeConfig,
  ],
  ...[api.LaneOptions, api.ReadOptions, api.SessionOptions, api.ProposeOptions, api.OnCompleted, api.MachineModule],
];
type ReplicaField =
  'role' | 'ballot' | 'commitWatermark' | 'appliedWatermark' | 'commands' | 'elections' | 'digest' | 'snapshot';
const REPLICA: (ReplicaField | 'replica' | 'error')[] = [
  ...(['replica', 'role', 'ballot', 'commitWatermark', 'appliedWatermark'] as const),
  ...(['commands', 'elections', 'digest', 'error', 'snapshot'] as const),
];
const SNAPSHOT: (keyof api.ReplicaStatus['snapshot'])[] = [
  ...(['watermark', 'bytes', 'ageMs', 'durationMs', 'taken', 'installed', 'failures'] as const),
  ...(['error', 'sentBytes', 'keptBytes', 'diskBytes'] as const),
];
const WORKER: (keyof api.WorkerStatus)[] = [
  ...(['replica', 'worker', 'isUp', 'restarts', 'device', 'deviceReason', 'durable', 'native'] as const),
  ...(['recoveredRecords', 'recoveredBytes', 'log', 'flushMs', 'flushes', 'logBytes', 'logKeptBytes'] as const),
];

/** Uses a node as a program would. It is only type-checked and never called. */
export async function useNode(node: api.Node, engine: api.Engine<never>): Promise<api.LinkStatus | undefined> {
  await node.ready(1000);
  node.transferLeadership(0, 2);
  node.snapshot(0);
  node.terminateWorker(0);
  node.reloadTls();
  const { applied }: api.Inspection = await node.inspect(0, kv.get('a'));
  const { id, durability, listen, shards, workers, links }: api.NodeStatus = node.status();
  const [{ shard, leader, preferred, error, role }] = shards as [api.NodeShardStatus & Record<ReplicaField, unknown>];
  node.on('link', ({ node: peer, isUp, transport, reason }) => console.log(peer, isUp, transport, reason));
  console.log(engine.shardOf('a'), node.id, node.clientUrl, node.metrics(), applied, id, durability, listen?.port);
  console.log(workers.length, shard, leader, preferred, error, role);
  return links.find(({ node: peer, state }) => peer === 2 && state === 'up');
}

/** A machine as written for the first release. */
export function createMachine({ groupId, replicaIndex }: api.MachineOptions): api.StateMachine {
  const sums = new Int32Array([groupId, replicaIndex]);
  return {
    apply(command: api.Command, reply: api.Reply): void {
      sums[0] +=
        command.words[command.offset >> 2] + command.session + command.number + command.slot + command.logTimeMs;
      reply.length = Math.min(0, reply.capacity);
    },
    query: (_query, reply) => void (reply.length = 0),
    snapshot: () => [new Uint8Array(sums.buffer)],
    restore: (chunks) => void [...chunks],
  };
}

const isThere = (object: object, fields: readonly string[]): void =>
  assert.equal(
    fields.filter((field) => !(field in object)),
    [],
  );

const test = suite('integration: first release');

test('the calls, events and status fields of the first release still work', async () => {
  const { config, resolved }: api.LoadedConfig<api.Config> = await loadConfig({
    options: { durability: 'memory', shards: 2, memoryLogBytes: 1 << 26, machine: 'kv' },
  });
  assert.is(resolved.get('shards')?.value, 2);
  const cluster: Cluster = await openCluster(config);
  assert.ok(cluster instanceof Cluster && cluster instanceof Engine && !(cluster instanceof Node));
  const { revision, status } = kv.decodeReply(await cluster.propose('a', kv.put('a', 'x'), { timeout: 10_000 }));
  assert.equal([status, revision], ['ok', 1]);
  await cluster.tryPropose('a', kv.compareAndSwap('a', 1, 'y'));
  assert.is(kv.decodeReply(await cluster.propose('n', kv.increment('n', 2))).number, 2);
  const { value } = kv.decodeReply(await cluster.read('a', kv.get('a'), { consistency: 'lease' }));
  assert.is(new TextDecoder().decode(value), 'y');
  const shard = cluster.shardOf('a');
  const { shards, workers, durability }: api.ClusterStatus = cluster.status();
  assert.equal([durability, shards.length, shards[shard].shard, shards[shard].preferred], ['memory', 2, shard, 0]);
  for (const replica of shards[shard].replicas) {
    isThere(replica, REPLICA);
    isThere(replica.snapshot, SNAPSHOT);
  }
  for (const worker of workers) isThere(worker, WORKER);
  assert.match(cluster.metrics(), /^synod_shard_leader\{/m);
  const { applied, reply }: api.Inspection = await cluster.inspect(shard, shards[shard].leader, kv.get('a'));
  assert.ok(applied > 0 && kv.decodeReply(reply).status === 'ok');
  await cluster.measureAllocation('start');
  isThere((await cluster.measureAllocation('stop'))[0], ['replica', 'worker', 'bytes', 'commands']);
  cluster.snapshot(shard);
  const isLed = once(cluster, 'leader');
  cluster.transferLeadership(shard, (shards[shard].leader + 1) % 3);
  isThere((await isLed)[0], ['shard', 'replica', 'node']);
  const isBack = once(cluster, 'restart');
  cluster.terminateWorker(0, cluster.workerOf(shard));
  isThere((await isBack)[0], ['replica', 'worker']);
  await cluster.close();
  const late = await cluster.propose('a', kv.get('a')).catch((error: unknown) => error);
  assert.ok(late instanceof SynodError && late.code === 'ERR_SYNOD_CLOSED' && !late.retryable);
  assert.throws(() => cluster.lane('a'), /closed/);
});

test('the lanes and sessions of the first release still work', async () => {
  await using cluster = await openCluster({ durability: 'memory', replicas: 1, shards: 1, memoryLogBytes: 1 << 26 });
  const lane = cluster.lane('a');
  assert.instance(lane, Lane);
  const command = kv.put('a', 'x');
  let offset: number;
  while ((offset = lane.claim(command.length)) < 0) await lane.wait();
  lane.memory.set(command, offset);
  lane.publish();
  const heard: number[][] = [];
  while (heard.length === 0) {
    lane.poll((number, status, bytes, at, length) => {
      heard.push([number, status, kv.decodeReply(bytes.slice(at, at + length)).revision]);
    }, 10);
    await lane.wait();
  }
  assert.equal(heard, [[1, 0, 1]]);
  assert.equal([lane.shard, lane.isOpen, lane.inFlight, lane.lastNumber, lane.words.length > 0], [0, true, 0, 1, true]);
  lane.close();
  const session = await cluster.session({ key: 'a' });
  assert.instance(session, Session);
  await session.propose(kv.put('a', 'y'));
  session.detach();
  const again = await cluster.session({ token: session.token });
  assert.equal([again.shard, again.lastApplied, again.lastNumber], [0, 1, 1]);
  again.close();
});

/** The settings of the first release, with their defaults. Only that of `payloadBytesMax` has risen, for new clusters. */
const OLD_SETTINGS = `id members cluster=synod listen directory bootstrap=false replicas=3 shards=4 workers=auto machine=kv durability=auto
  tls.ca tls.cert tls.key tls.revoked insecure=false transport=auto rdmaProvider=auto client.listen=off client.insecure=false payloadBytesMax=1048576
  laneBytes=1048576 completionBytes=4194304 batchBytes=131072 windowSlots=256 waitersMax=1000000 memoryLogBytes=1073741824 snapshotLogBytes=268435456
  snapshotIntervalMs=3600000 snapshotsKept=2 snapshotSendBytesPerSecond=134217728 tickMs=10 heartbeatTicks=5 electionTimeoutTicks=40
  electionJitterTicks=30 leaseMs=auto clockDriftPpm=1000 timeoutMs=30000 startTimeoutMs=60000 closeTimeoutMs=5000 native=auto lostReplicas=refuse
  seed logger`;
/** The error codes of the first release. A plus marks the retryable ones. */
const OLD_ERRORS = `CLOSED CONFIG PAYLOAD_TOO_LARGE KEY FULL+ ABORTED+ TIMEOUT+ OUTCOME_UNKNOWN REPLY_EVICTED SESSION_EXPIRED SESSIONS_FULL+
  MACHINE_FAILED NONDETERMINISTIC MACHINE_MODULE DIRECTORY DIRECTORY_MISMATCH DIRECTORY_LOCKED+ DISK_FULL+ LOG_FAILED+ LOG_DAMAGED SNAPSHOT_DAMAGED
  DURABILITY NO_LEADER+ LISTEN+ TLS UNREACHABLE+ WORKER_START+ INVARIANT`;
const OLD_COMMANDS = 'demo node status get put delete increment propose read transfer snapshot log bench cert config';
const OLD_ROUTES = 'GET/healthz GET/readyz GET/status GET/metrics POST/propose POST/read POST/transfer POST/snapshot';

test('the settings, defaults, error codes, commands and routes of the first release still exist', () => {
  const missing = (old: string, names: readonly string[]): string[] =>
    old.split(/\s+/).filter((name) => !names.includes(name));
  const settings = SETTINGS.map(({ name, default: preset }) => (preset === undefined ? name : `${name}=${preset}`));
  const errors = Object.entries(ERROR_CODES).map(([code, { retryable }]) => code.slice(10) + (retryable ? '+' : ''));
  const routes = [...ROUTES].map(([path, { method }]) => method + path);
  assert.equal(missing(OLD_SETTINGS, settings), []);
  assert.equal(missing(OLD_ERRORS, errors), []);
  assert.equal(missing(OLD_COMMANDS, Object.keys(COMMANDS)), []);
  assert.equal(missing(OLD_ROUTES, routes), []);
});

test.run();
