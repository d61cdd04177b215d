/** The objects that `status()` returns. Their field names are public. */
import type { StageHistogram } from '../base/histogram.ts';
import type { Reason } from './link-reasons.ts';

/** One member, as `status()` tells. */
export interface MemberStatus {
  id: number;
  /** Where the others reach it. */
  host: string;
  port: number;
  /** False for a standby: it follows, answers `session` and `stale` reads, and counts in no majority. */
  votes: boolean;
  /** It follows now, and votes once it has caught up. */
  isLearning?: boolean;
  /** While a change is under way and the member answers: shards that have the newest members there, and chosen slots that it lacks. */
  shardsArrived?: number;
  slotsBehind?: number;
}

export interface ReplicaStatus {
  replica: number;
  role: (typeof ROLES)[number];
  ballot: number;
  commitWatermark: number;
  appliedWatermark: number;
  commands: number;
  elections: number;
  digest: number;
  /** 0, or why the replica's part of the shard stopped. */
  error: number;
  snapshot: SnapshotStatus;
}

/** Snapshots of a shard on one replica; counts are since the worker started. */
export interface SnapshotStatus {
  /** The newest: all slots below are in it; 0 = there is none. */
  watermark: number;
  bytes: number;
  /** Milliseconds since it was published (-1 = there is none), and from its begin until then. */
  ageMs: number;
  durationMs: number;
  taken: number;
  /** Got from other replicas. */
  installed: number;
  failures: number;
  /** Why the last one failed; undefined where it did not. */
  error: string | undefined;
  sentBytes: number;
  /** Most that the machine kept aside while one was taken. */
  keptBytes: number;
  /** What all snapshots of the shard take up here. */
  diskBytes: number;
}

export interface ShardStatus {
  shard: number;
  /** Replica that leads, -1 while none does. */
  leader: number;
  preferred: number;
  error: string | undefined;
  /** Why it takes no commands for now, though it answers reads. */
  refusal: string | undefined;
  replicas: ReplicaStatus[];
}

export interface WorkerStatus {
  replica: number;
  worker: number;
  isUp: boolean;
  restarts: number;
  device: string;
  /** Why it is this device, and how bytes reach the medium. */
  deviceReason: string;
  durable: boolean;
  native: boolean;
  recoveredRecords: number;
  recoveredBytes: number;
  /** 'full': no space for commands; 'slow': much slower than those of other replicas; 'failed': takes nothing until this process is restarted. */
  log: 'sound' | 'full' | 'slow' | 'failed';
  /** Milliseconds from submitting the most recently timed WAL write until the worker saw it durable. */
  flushMs: number;
  /** Log submissions and bytes since the worker started. */
  flushes: number;
  logBytes: number;
  /** Log that is not given back yet. */
  logKeptBytes: number;
  /** Where the time of a command goes while the worker leads; empty before it did. */
  stages: StageStatus[];
}

/** Of the commands that were timed last. */
export interface StageStatus {
  /** Until it is durable here; until a majority has it too; until it is applied; until the replies are in the callers' rings. */
  stage: (typeof STAGE_NAMES)[number];
  /** Commands timed since the start. */
  timed: number;
  p50Ms: number;
  p99Ms: number;
  /** Since the start. */
  duration: StageHistogram;
}

/** The versions of a user machine. */
export interface MachineStatus {
  name: string | null;
  /** The version of the code in this process. */
  version: number;
  /** The lowest version that a shard here has switched to. Commands that this version introduced are safe to send. */
  activeVersion: number;
  /** The version that each other node announced; null if it has announced none. */
  members: { id: number; version: number | null }[];
}

export interface ClusterStatus {
  /** Absent for the kv machine. */
  machine?: MachineStatus;
  calls?: CallStatus;
  durability: string;
  shards: ShardStatus[];
  workers: WorkerStatus[];
}

export interface NodeShardStatus extends Omit<ReplicaStatus, 'replica' | 'error'> {
  shard: number;
  /** Id of the node that leads, 0 while none is known here. */
  leader: number;
  /** Id of the node that should lead when all are healthy. */
  preferred: number;
  /** Why this node's part of the shard stopped, if it did. */
  error: string | undefined;
  /** Why this node takes no commands of the shard for now, though it answers reads. */
  refusal: string | undefined;
}

export interface LinkStatus extends LinkSnapshot {
  /** Id of the node at the other end. */
  node: number;
}

export interface NodeStatus {
  /** Absent for the kv machine. */
  machine?: MachineStatus;
  id: number;
  durability: string;
  /** Where the others reach this node. */
  listen: { host: string; port: number } | undefined;
  shards: NodeShardStatus[];
  workers: WorkerStatus[];
  links: LinkStatus[];
  /** Counts the changes of members, from 1 on. */
  epoch: number;
  /** A change is under way, or shards here have not followed yet. */
  isChanging: boolean;
  members: MemberStatus[];
  /** Ids of former members: none of them comes back. Nodes of earlier versions do not tell them. */
  removed?: number[];
  /** Shards in which this node should vote but does not yet. The node is not ready until there are none. */
  withoutVote?: number[];
  calls?: CallStatus;
}

export interface CallStatus {
  /** The durations of a sample of this handle's calls since it was opened, including failed ones. */
  duration: StageHistogram;
}

export const STAGE_NAMES = ['ring', 'log', 'quorum', 'apply', 'reply'] as const;
export const ROLES = [
  'starting',
  'follower',
  'candidate',
  'leader',
  'stopped',
  'rejoining',
  'joining',
  'removed',
] as const;

export type ChannelKind = 'tcp' | 'tls' | 'shm' | 'rdma';

/** One line, read at a glance: for status pages, allocates. */
export interface LinkSnapshot {
  state: 'down' | 'connecting' | 'up';
  transport: ChannelKind | 'none';
  /** Of libfabric, where the transport is rdma. */
  provider: string;
  linkNumber: number;
  /** Last reason for a refusal or a loss; '' = none yet. */
  reason: Reason | '';
  rttUs: number;
  bulkRttUs: number;
  connects: number;
  refusals: number;
  framesOut: number;
  bytesOut: number;
  burstsOut: number;
  dropsOut: number;
  framesIn: number;
  bytesIn: number;
  burstsIn: number;
  dropsIn: number;
}
