/** Builds the startup data of a single-replica worker with one group, an in-memory log and the counter machine. */
import type { MessagePort } from 'node:worker_threads';
import { ENTRY_CHUNKS, LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import { alignedMemory } from '../../src/platform/memory/aligned-memory.ts';
import type { GroupData, HostedLog, WorkerData } from '../../src/replica/worker/protocol.ts';
import { DOORBELL_WORDS, SNAPSHOT_TURN_BYTES, WORKER_WORDS } from '../../src/rings/layout.ts';
import { createStatusBlock } from '../../src/rings/status-block.ts';
import { TIMING } from './core.ts';
import { COUNTER_MACHINE } from './counter-path.ts';

/** Describes an in-memory log and the groups that share it. */
export function makeHostedLog(logNumber: number, groups: GroupData[]): HostedLog {
  const log: HostedLog['log'] = {
    logNumber,
    directory: '',
    durability: 'memory',
    clusterId: 1,
    nodeId: 1,
    chunks: Array.from({ length: ENTRY_CHUNKS }, () => alignedMemory(LOG_SEGMENT_BYTES)),
    volatileControl: new SharedArrayBuffer(4096),
    hasLostState: false,
    isUnverified: false,
  };
  return { log, groups };
}

export function makeWorkerData(control: MessagePort, overrides: Partial<WorkerData> = {}): WorkerData {
  const { heartbeatTicks, electionTimeoutTicks, electionJitterTicks, windowSlotsMax } = TIMING;
  return {
    ownerEpoch: 1,
    memberIndex: 0,
    laneReplica: 0,
    forwards: false,
    memberNodeIds: [1],
    memberCount: 1,
    shards: 1,
    block: new SharedArrayBuffer(WORKER_WORDS * 4),
    clientDoorbell: new SharedArrayBuffer(DOORBELL_WORDS * 4),
    control,
    snapshots: {
      directory: '',
      everyBytes: 0,
      everyMs: 0,
      kept: 2,
      logs: 1,
      sendBytesPerSecond: 0,
      turn: { block: new SharedArrayBuffer(SNAPSHOT_TURN_BYTES), worker: 0 },
    },
    logs: [
      makeHostedLog(0, [{ groupId: 0, preferredMember: 0, mayLead: true, status: createStatusBlock(), lanes: [] }]),
    ],
    peers: [],
    votePayload: 0,
    machine: COUNTER_MACHINE,
    seed: 1,
    native: 'off',
    tuning: {
      tickMs: 10,
      heartbeatTicks,
      electionTimeoutTicks,
      electionJitterTicks,
      leaseMs: 100,
      clockDriftPpm: 1000,
      windowSlotsMax,
      batchBytesTarget: 1 << 14,
      payloadBytesMax: 1 << 12,
    },
    ...overrides,
  };
}
