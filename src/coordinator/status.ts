/** Builds the result of `status()` from shared memory, without involving the workers. */

import {
  type ClusterStatus,
  type LinkStatus,
  type MemoryStatus,
  type NodeStatus,
  type ReplicaStatus,
  ROLES,
  type SnapshotStatus,
  STAGE_NAMES,
  type StageStatus,
  type WorkerStatus,
} from '../api/status/status.ts';
import { withoutQuote } from '../base/machine-quotes.ts';
import type { NodeConfig } from '../config/index.ts';
import {
  SNAPSHOT_AT_MS,
  SNAPSHOT_BYTES,
  SNAPSHOT_DISK_BYTES,
  SNAPSHOT_DURATION_MS,
  SNAPSHOT_FAILURES,
  SNAPSHOT_INSTALLED_COUNT,
  SNAPSHOT_KEPT_BYTES,
  SNAPSHOT_PUBLISHED_COUNT,
  SNAPSHOT_REWIND_BYTES,
  SNAPSHOT_REWIND_MS,
  SNAPSHOT_SENT_BYTES,
  SNAPSHOT_WATERMARK,
} from '../rings/layout.ts';
import type { StageTimes } from '../rings/stage-times.ts';
import type { StatusReader } from '../rings/status-block.ts';
import { readLinkStatus } from '../transport/link-status.ts';
import type { Router } from './calls/router.ts';
import type { OverloadReport } from './overload-report.ts';
import type { StateComparison } from './rollout/machine-state-comparison.ts';
import type { IndexReports } from './workers/index-reports.ts';
import type { WorkerSlot } from './workers/supervisor.ts';
import { logsOfWorker, preferredMember, type Topology, workerOfGroup } from './workers/topology.ts';

const LOG_STATES = ['sound', 'full', 'slow', 'failed'] as const;

/** The parts of a handle that a status is read from. */
export interface StatusParts {
  durability: string;
  topology: Topology;
  router: Router;
  slots: readonly WorkerSlot[];
  states?: Pick<StateComparison, 'describe'> | undefined;
  overload?: Pick<OverloadReport, 'refusedCalls'>;
  indexes?: Pick<IndexReports, 'incomplete'> | undefined;
}

export function describeCluster(parts: StatusParts, shards: number): ClusterStatus {
  const { durability, topology, router } = parts;
  return {
    durability,
    memory: describeMemory(router),
    shards: Array.from({ length: shards }, (_, shard) => ({
      shard,
      leader: router.leaderOf(shard),
      preferred: preferredMember(shard, shards, topology),
      error: router.failureOf(shard)?.message,
      ...mismatchesOf(parts, shard),
      refusal: router.describeRefusal(shard),
      refusedCalls: parts.overload?.refusedCalls(shard) ?? 0,
      replicas: topology.hosted.map((replica) => describeReplica(parts, shard, replica)),
    })),
    workers: describeWorkers(parts, shards),
  };
}

export function describeNode(
  parts: StatusParts,
  { id, shards }: Pick<NodeConfig, 'id' | 'shards'>,
  listen: NodeStatus['listen'],
): Omit<NodeStatus, 'links' | 'epoch' | 'isChanging' | 'members'> {
  const { durability, topology, router } = parts;
  const { nodeIds } = topology;
  return {
    id,
    durability,
    listen,
    memory: describeMemory(router),
    ...describeRewind(parts),
    shards: Array.from({ length: shards }, (_, shard) => {
      const { replica: _replica, error: _error, ...status } = describeReplica(parts, shard, 0);
      return {
        shard,
        leader: nodeIds[router.leaderOf(shard)] ?? 0,
        preferred: nodeIds[preferredMember(shard, shards, topology)] ?? 0,
        error: router.failureOf(shard)?.message,
        ...mismatchesOf(parts, shard),
        refusal: router.describeRefusal(shard),
        refusedCalls: parts.overload?.refusedCalls(shard) ?? 0,
        ...status,
      };
    }),
    workers: describeWorkers(parts, shards),
  };
}

function describeRewind({ topology, router }: StatusParts): Pick<NodeStatus, 'rewind'> {
  const logs = Array.from({ length: topology.logs }, (_, log) => router.statusOf(log, 0));
  const times = logs.map((status) => status.snapshot(SNAPSHOT_REWIND_MS) - 1);
  if (times.includes(-1)) return {};
  const bytes = logs.reduce((sum, status) => sum + status.snapshot(SNAPSHOT_REWIND_BYTES), 0);
  return { rewind: { earliestAt: Math.max(...times), bytes } };
}

function mismatchesOf(
  { states, topology, router }: StatusParts,
  shard: number,
): { divergence?: string; isForked?: boolean } {
  const divergence = states?.describe(shard);
  const isForked = topology.hosted.some((_, replica) => router.statusOf(shard, replica).isForked);
  return { ...(divergence !== undefined && { divergence }), ...(isForked && { isForked }) };
}

export function describeLinks({ nodeIds, hosted }: Topology, linkStatus: SharedArrayBuffer): LinkStatus[] {
  return nodeIds.flatMap((node, member) =>
    node === 0 || hosted.includes(member) ? [] : [{ node, ...readLinkStatus(linkStatus, member) }],
  );
}

function describeMemory({ memory, capacityBytes, isFull, cold }: Router): MemoryStatus {
  const { usedBytes, budgetBytes, coldBytes, coldLimitBytes } = memory;
  const reads = { coldReads: cold.reads, coldReadMs: cold.readUs / 1000 };
  return { usedBytes, limitBytes: capacityBytes, budgetBytes, isFull, coldBytes, coldLimitBytes, ...reads };
}

function describeWorkers({ topology, router, slots }: StatusParts, shards: number): WorkerStatus[] {
  return slots.map((slot) => {
    const logs = logsOfWorker(slot.worker, topology.logs, topology.workers);
    const worker = describeWorker(
      slot,
      logs.map((log) => router.statusOf(log, slot.replica)),
    );
    // No space for a snapshot is a full disk, although the log may have some left.
    for (let shard = 0; shard < shards && worker.log !== 'failed'; shard++)
      if (workerOfGroup(shard, topology) === slot.worker && router.statusOf(shard, slot.replica).lacksSnapshotSpace)
        worker.log = 'full';
    return worker;
  });
}

function describeReplica(parts: StatusParts, shard: number, replica: number): ReplicaStatus {
  const status = parts.router.statusOf(shard, replica);
  const { indexes } = status;
  const incomplete = [...(parts.indexes?.incomplete(replica, shard) ?? [])];
  return {
    replica,
    role: ROLES[status.role] ?? 'starting',
    ballot: status.ballot,
    commitWatermark: status.commit,
    appliedWatermark: status.applied,
    slotsBehind: status.slotsBehind,
    commands: status.commands,
    elections: status.elections,
    digest: status.sampleApplied() >= 0 ? status.sampledDigest : 0,
    error: status.error,
    keys: status.keys,
    stateBytes: status.storeBytes,
    stuckGroups: status.stuckGroups,
    snapshot: describeSnapshot(status),
    ...describeMessages(status),
    ...(indexes !== undefined && { indexes: { ...indexes, ...(incomplete.length > 0 && { incomplete }) } }),
    ...(status.marks !== undefined && { readGrants: status.marks.figures }),
  };
}

function describeMessages({ messages }: StatusReader): Pick<ReplicaStatus, 'messages'> {
  if (messages === undefined) return {};
  const { outbox, ...counts } = messages;
  const oldestMs = outbox.pending === 0 ? 0 : Math.max(0, Date.now() - outbox.oldestMs);
  return { messages: { pending: outbox.pending, oldestMs, ...counts } };
}

function describeSnapshot(status: StatusReader): SnapshotStatus {
  const publishedAt = status.snapshot(SNAPSHOT_AT_MS);
  return {
    watermark: status.snapshot(SNAPSHOT_WATERMARK),
    bytes: status.snapshot(SNAPSHOT_BYTES),
    ageMs: publishedAt === 0 ? -1 : Math.max(0, Date.now() - publishedAt),
    durationMs: status.snapshot(SNAPSHOT_DURATION_MS),
    taken: status.snapshot(SNAPSHOT_PUBLISHED_COUNT),
    installed: status.snapshot(SNAPSHOT_INSTALLED_COUNT),
    failures: status.snapshot(SNAPSHOT_FAILURES),
    error: withoutQuote(status.snapshotFailure) || undefined,
    sentBytes: status.snapshot(SNAPSHOT_SENT_BYTES),
    keptBytes: status.snapshot(SNAPSHOT_KEPT_BYTES),
    diskBytes: status.snapshot(SNAPSHOT_DISK_BYTES),
    isNeeded: status.needsSnapshot,
  };
}

/**
 * Builds a worker's entry in `status()`. `logs` has one status reader for each of the worker's WALs (the statistics of
 * WAL n are stored in the status of group n). The entry shows the worst health and the longest fsync time among these
 * WALs, and the sums of their counters.
 */
function describeWorker(slot: WorkerSlot, logs: readonly StatusReader[]): WorkerStatus {
  const sum = (figure: (status: StatusReader) => number): number =>
    logs.reduce((total, status) => total + figure(status), 0);
  const most = (figure: (status: StatusReader) => number): number => Math.max(0, ...logs.map(figure));
  return {
    replica: slot.replica,
    worker: slot.worker,
    isUp: slot.isUp,
    restarts: slot.restarts,
    device: slot.ready?.device ?? 'unknown',
    deviceReason: slot.ready?.deviceReason ?? 'the worker has not started yet',
    durable: slot.ready?.durable ?? false,
    native: slot.ready?.native ?? false,
    recoveredRecords: slot.ready?.recoveredRecords ?? 0,
    recoveredBytes: slot.ready?.recoveredBytes ?? 0,
    log: LOG_STATES[most(({ logState }) => logState)] ?? 'sound',
    flushMs: most(({ flushMs }) => flushMs),
    flushes: sum(({ flushes }) => flushes),
    logBytes: sum(({ logBytes }) => logBytes),
    logKeptBytes: sum(({ logKept }) => logKept),
    heapBytes: sum(({ heapBytes }) => heapBytes),
    stages: describeStages(slot.stages),
  };
}

function describeStages(times: StageTimes): StageStatus[] {
  const timed = times.count;
  if (timed === 0) return [];
  return STAGE_NAMES.map((stage, index) => {
    const sorted = times.sorted(index);
    const quantile = (share: number): number =>
      sorted[Math.min(sorted.length - 1, Math.floor(share * sorted.length))] ?? 0;
    return { stage, timed, p50Ms: quantile(0.5), p99Ms: quantile(0.99), duration: times.histogram(index) };
  });
}
