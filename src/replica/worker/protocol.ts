/**
 * The startup data and the control messages of a group worker. All shared state is in SharedArrayBuffers that the
 * application thread owns, so that it outlives the worker (S22).
 */

import type { MessagePort } from 'node:worker_threads';
import type { MemberSet } from '../../paxos/member-set.ts';
import type { ImageMemory } from '../../platform/memory/volatile-memory.ts';
import type { LockOwner } from '../../storage/datadir/lock-heartbeat.ts';
import type { PublishTask } from '../../storage/snapshot/file-store.ts';
import type { PeerLinkData } from '../../transport/transport.ts';
import type { SharedTurn } from '../snapshot/throttle.ts';

/** One lane as this worker sees it: the shared request ring and this replica's completion ring. */
export interface LaneData {
  laneId: number;
  groupId: number;
  lane: SharedArrayBuffer;
  completions: SharedArrayBuffer;
  /**
   * The shared memory through which the lane's client thread is woken. It is absent if the client is the thread that
   * opened the engine.
   */
  doorbell?: SharedArrayBuffer;
}

/** One WAL of the replica. */
export interface LogData {
  logNumber: number;
  /** The directory of the WAL's segments; empty for a volatile log. */
  directory: string;
  /** The requested mode. With 'auto', the worker probes the directory. */
  durability: 'auto' | 'dax' | 'direct' | 'buffered' | 'fs' | 'memory';
  clusterId: number;
  nodeId: number;
  /** The directory was lost or rolled back, so its groups rejoin (S12). */
  hasLostState: boolean;
  /** The directory is unverified: it may be a stale copy, or the replacement of a lost one (I24). */
  isUnverified: boolean;
  /**
   * True if the directory is known to be rolled back: healthy members have seen responses from this member that are
   * newer than its stored state (rule S12).
   */
  isRolledBack?: boolean;
  /**
   * The position at which the WAL ended when the directory was closed, or 0 if unknown. If the WAL now ends earlier,
   * its files were replaced by an older copy, and the replica is treated as unverified.
   */
  end?: number;
  /**
   * The chunks of the in-memory tail, LOG_SEGMENT_BYTES each. They are page-aligned WebAssembly memories if the device
   * needs that.
   */
  chunks: SharedArrayBuffer[];
  /** For a volatile log, the control block that survives a restart of the worker (S4). */
  volatileControl: SharedArrayBuffer;
  /**
   * For a volatile log, the memory for each group's snapshots. Without it no snapshots are taken, and the log is never
   * truncated.
   */
  images?: ReadonlyMap<number, ImageMemory>;
}

/** A WAL and the groups that write to it. A group never moves to another WAL (S15). */
export interface HostedLog {
  log: LogData;
  groups: GroupData[];
}

/** The snapshot settings of the replica's groups. */
export interface SnapshotData {
  /**
   * The path of the directory that holds one snapshot subdirectory per group. It is the empty string for a volatile
   * log, whose snapshots are in memory.
   */
  directory: string;
  /**
   * The log bytes and the milliseconds after which a group takes a snapshot. If both are 0, it takes one only on
   * request.
   */
  everyBytes: number;
  everyMs: number;
  /** The number of published snapshots kept per group. */
  kept: number;
  /** The worker's rate limit for sending snapshots to peers; 0 means no limit. */
  sendBytesPerSecond: number;
  /** The permit that lets one worker of the process take a snapshot at a time. */
  turn: SharedTurn;
}

export interface GroupData {
  groupId: number;
  /** Member index of the replica that should lead when all are healthy. */
  preferredMember: number;
  /** False if the application wants other members to lead. */
  mayLead: boolean;
  status: SharedArrayBuffer;
  lanes: LaneData[];
}

/**
 * What the node knows about whether its view of the membership is outdated. See the fields of the same names in
 * `ReplicaState`.
 */
export interface EpochStatus {
  announcedEpoch: number;
  isHeld: boolean;
}

/** The machine versions that all members have announced support for (engine/machine-rollout). */
export interface Agreement {
  /** Every member runs the same machine, version and options as this process. */
  isAgreed: boolean;
  /** The highest version of the kv machine that every member supports. */
  kvVersion: number;
}

/** What a worker needs to know about the deployment of a user machine. */
export interface MachineSetup {
  /** The machine was added to a cluster that had kv data. */
  beganAsKv?: boolean | undefined;
  /** The machine already had a version when this directory first used it. */
  beganVersioned?: boolean | undefined;
  machineOptions?: unknown;
  agreement?: Agreement;
  /**
   * If true, the worker writes checkpoints of the reply digest to the WAL. At startup it compares the replayed replies
   * with them, unless `acceptChangedReplies` is set.
   */
  checksReplay?: boolean;
  acceptChangedReplies?: boolean;
}

export interface WorkerData {
  /** A counter that increases with each start of this worker. */
  ownerEpoch: number;
  memberIndex: number;
  /** This replica's index within its process. Clients use it to route their lanes to this replica. */
  laneReplica: number;
  /**
   * True on a node of a networked cluster. Clients then always use this replica, which forwards their commands to the
   * leader, and their lane routes name `ownerEpoch` instead of a leadership.
   */
  forwards: boolean;
  /** The node ids of the first epoch by member index; empty if this node joined later. */
  memberNodeIds: number[];
  /** The number of voting members. */
  memberCount: number;
  epochStatus?: EpochStatus | undefined;
  /** The number of shards in the cluster. */
  shards: number;
  block: SharedArrayBuffer;
  /** The application thread's doorbell (Atomics.waitAsync), rung after completions. */
  clientDoorbell: SharedArrayBuffer;
  control: MessagePort;
  /** This worker's share of the WALs, whose total number was fixed when the directory was created. */
  logs: HostedLog[];
  snapshots: SnapshotData;
  peers: PeerLinkData[];
  /** An application-defined number that is sent with this replica's promises and heartbeat responses. */
  votePayload: number;
  /** The machine's module path, URL or built-in name. */
  machine: string;
  machineSetup?: MachineSetup | undefined;
  seed: number;
  native: 'auto' | 'required' | 'off';
  tuning: Tuning;
  /** The directory's lock, if another process could take it over. The worker checks it before it writes. */
  lock?: LockOwner | undefined;
}

/** The settings that a worker uses. Their defaults are in config/settings.ts. */
export interface Tuning {
  tickMs: number;
  heartbeatTicks: number;
  electionTimeoutTicks: number;
  electionJitterTicks: number;
  leaseMs: number;
  clockDriftPpm: number;
  batchBytesTarget: number;
  windowSlotsMax: number;
  payloadBytesMax: number;
  timeStages?: boolean;
  spinUs?: number;
}

/**
 * Messages from the application thread to a worker. They are sent on the control port and signaled by
 * WORKER_CONTROL_WORD.
 */
export type ControlMessage =
  | { kind: 'lane'; lane: LaneData }
  | { kind: 'closeLane'; laneId: number }
  | { kind: 'suspect'; memberIndex: number }
  /**
   * Transfers the group's leadership to `memberIndex`. With `isOffer`, the transfer happens only if that member is fit
   * to lead. `last` is a final command to propose before the transfer.
   */
  | { kind: 'transfer'; groupId: number; memberIndex: number; isOffer?: boolean; last?: Uint8Array | undefined }
  /** Records activity, so that the group does not stay quiesced. */
  | { kind: 'stir'; groupId: number }
  /**
   * Sets the group's preferred leader, and whether this replica may lead. With `isUrgent`, leadership is transferred to
   * the preferred leader at once.
   */
  | { kind: 'leading'; groupId: number; preferredMember: number; mayLead: boolean; isUrgent?: boolean }
  /** Sets the payload of this replica's votes in all groups. */
  | { kind: 'payload'; payload: number }
  /** This replica is about to stop, so it should transfer its leaderships. */
  | { kind: 'handOver' }
  /** Tells leaders which machine versions all members support, and may therefore be switched to. */
  | { kind: 'machineAgreed'; agreement: Agreement }
  /**
   * Requests that the group's next epoch have the members `set`. With `isAsking`, the request is also sent to a remote
   * leader.
   */
  | { kind: 'change'; groupId: number; set: MemberSet; isAsking: boolean }
  | { kind: 'epochStatus'; epochStatus: EpochStatus }
  /** Adds the transport links to a member that the worker did not know yet. */
  | { kind: 'peer'; peer: PeerLinkData }
  /** Advances log time at once, for application tests. */
  | { kind: 'advance'; groupId: number; ms: number }
  /** The leader found that this replica's replies diverge, so this replica must stop the group. */
  | { kind: 'deviates'; groupId: number; slot: number }
  /** Takes a snapshot now. `isFinal` marks the one at close, which must fail rather than lose any state. */
  | { kind: 'snapshot'; groupId: number; isFinal?: boolean }
  /** A snapshot task has finished. `failure` is empty if it succeeded. */
  | { kind: 'published'; id: number; failure: string }
  | { kind: 'allocation'; phase: 'start' | 'stop' }
  /** Queries this replica's machine at whatever it has applied. It serves audits, not clients. */
  | { kind: 'inspect'; requestId: number; groupId: number; query: Uint8Array };

/** Messages from a worker to the application thread, on the control port. */
export type WorkerMessage =
  | {
      kind: 'ready';
      device: string;
      deviceReason: string;
      durable: boolean;
      native: boolean;
      recoveredRecords: number;
      recoveredBytes: number;
      /** A WAL ends before the position that was recorded at close. */
      isShort?: boolean;
    }
  /** The worker is still starting and making progress. */
  | { kind: 'starting' }
  | { kind: 'error'; code: string; message: string; groupId: number | undefined; slot: number | undefined }
  | { kind: 'warning'; message: string }
  /**
   * A group has entered an epoch with these members. `isFounded` means that removed members may shut down (rule M10).
   * This message is not sent for the first epoch.
   */
  | { kind: 'members'; groupId: number; set: MemberSet; isFounded: boolean }
  /**
   * None of the worker's groups is still rejoining or suspected of being a stale copy, and the records that establish
   * this are durable.
   */
  | { kind: 'sure' }
  /** The group's active machine version has changed on this replica. */
  | { kind: 'machineVersion'; groupId: number; version: number }
  /** A hash of the group's plain state, with all slots below `watermark` applied. */
  | { kind: 'stateHash'; groupId: number; watermark: number; hash: number }
  /** Recovery has read `bytes` of `what`, out of at most `total`. */
  | { kind: 'progress'; what: 'log' | 'snapshot'; bytes: number; total: number }
  /** Asks a thread that may block to flush, verify and rename a snapshot. */
  | { kind: 'publish'; task: PublishTask }
  /** This leader found that the member's replies differ from those of the majority. */
  | { kind: 'deviates'; groupId: number; memberIndex: number; slot: number }
  | { kind: 'allocation'; bytes: number; commands: number }
  /** `status` is a REPLY_* constant, and `applied` is the watermark at which the machine answered. */
  | { kind: 'inspected'; requestId: number; status: number; applied: number; reply: Uint8Array };
