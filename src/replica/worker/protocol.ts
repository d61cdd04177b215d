/**
 * What a group worker receives at birth. Everything shared is a SharedArrayBuffer that the coordinator owns, so that it
 * outlives the worker (S22).
 */

import type { MessagePort } from 'node:worker_threads';
import type { MemberSet } from '../../paxos/member-set.ts';
import type { ImageMemory } from '../../platform/memory/volatile-memory.ts';
import type { LockOwner } from '../../storage/datadir/lock-heartbeat.ts';
import type { PublishTask } from '../../storage/snapshot/file-store.ts';
import type { PeerLinkData } from '../../transport/transport.ts';
import type { SharedTurn } from '../snapshot/throttle.ts';

/** How one lane reaches this worker: the shared lane block and the completion ring of this replica. */
export interface LaneData {
  laneId: number;
  groupId: number;
  lane: SharedArrayBuffer;
  completions: SharedArrayBuffer;
  /** Of the thread that it belongs to, where that is another than the engine's. */
  doorbell?: SharedArrayBuffer;
}

/** One log of the replica's directory. */
export interface LogData {
  logNumber: number;
  /** Directory of the log's segments; empty for a volatile log. */
  directory: string;
  /** Asked for; 'auto' lets the worker probe the path. */
  durability: 'auto' | 'dax' | 'direct' | 'buffered' | 'fs' | 'memory';
  clusterId: number;
  nodeId: number;
  /** The directory was lost or rolled back: its groups rejoin (S12). */
  isForgotten: boolean;
  /** The directory may be an old copy, or stands in the place of a lost one (I24). */
  isInDoubt: boolean;
  /** Others that forgot nothing know later answers of this member (S12). */
  isRefuted?: boolean;
  /** The log ended there when its directory was closed: one that ends before was put back alone, and is in doubt. 0 = not known. */
  end?: number;
  /** Chunks of the in-memory tail, LOG_SEGMENT_BYTES each, page-aligned (WebAssembly memories) where the device needs it. */
  chunks: SharedArrayBuffer[];
  /** Volatile logs: control block that survives a restart of the worker (S4). */
  volatileControl: SharedArrayBuffer;
  /** Volatile logs: where the snapshots of their groups live, by group; absent: none are taken, and the log is kept. */
  images?: ReadonlyMap<number, ImageMemory>;
}

/** A log that a worker hosts, with the groups whose records stand in it. A group never changes its log (S15). */
export interface HostedLog {
  log: LogData;
  groups: GroupData[];
}

/** Snapshots of the replica's groups. */
export interface SnapshotData {
  /** One directory per group below it; empty where the log is volatile, and its snapshots are in its memory. */
  directory: string;
  /** Log bytes and milliseconds after which a group takes one; both 0 = only when asked. */
  everyBytes: number;
  everyMs: number;
  /** Published ones kept of each group. */
  kept: number;
  /** What a worker sends of them to peers; 0 = as much as there is room for. */
  sendBytesPerSecond: number;
  /** Whose turn it is among the workers of the process. */
  turn: SharedTurn;
}

export interface GroupData {
  groupId: number;
  /** Member index of the replica that should lead when all are healthy. */
  preferredMember: number;
  /** False where the application wants others to lead. */
  mayLead: boolean;
  status: SharedArrayBuffer;
  lanes: LaneData[];
}

/** What the node knows about being outdated. See the fields of the same names in `ReplicaState`. */
export interface Standing {
  announcedEpoch: number;
  isHeld: boolean;
}

/** What a worker needs to know about the deployment of a user machine. */
export interface MachineSetup {
  /** The machine was added to a cluster that had kv data. */
  beganAsKv?: boolean | undefined;
  /** The machine already had a version when this directory first used it. */
  beganVersioned?: boolean | undefined;
  machineOptions?: unknown;
  /** Every member runs the same machine, version and options. */
  isAgreed?: boolean;
  /** Write reply checkpoints, and compare them at the start unless `acceptChangedReplies` is set. */
  checksReplay?: boolean;
  acceptChangedReplies?: boolean;
}

export interface WorkerData {
  /** Grows with each task that owned this worker's rings. */
  ownerEpoch: number;
  memberIndex: number;
  /** Index of this replica among those of its process: by it the routes of lanes name it. */
  laneReplica: number;
  /** One node of several: lanes stay with this replica whoever leads, routed by `ownerEpoch`; commands go on to the leader. */
  forwards: boolean;
  /** Of the first epoch, by place; empty where this node joined later. */
  memberNodeIds: number[];
  /** Of the present members those that vote. */
  memberCount: number;
  standing?: Standing | undefined;
  /** Of the cluster. */
  shards: number;
  block: SharedArrayBuffer;
  /** The application's doorbell (Atomics.waitAsync): rung after completions. */
  clientDoorbell: SharedArrayBuffer;
  control: MessagePort;
  /** One or several: as many as the directory was made with, spread over the workers of this start. */
  logs: HostedLog[];
  snapshots: SnapshotData;
  peers: PeerLinkData[];
  /** Goes with the votes of this replica. */
  votePayload: number;
  /** Module URL or ready-made name, and what createMachine gets. */
  machine: string;
  machineSetup?: MachineSetup | undefined;
  seed: number;
  native: 'auto' | 'required' | 'off';
  tuning: Tuning;
  /** Of the directory, where another process could take it over; looked at while the worker writes. */
  lock?: LockOwner | undefined;
}

/** Settings that a worker obeys; defaults in config.ts. */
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

/** Coordinator → worker, on the control port; announced by WORKER_CONTROL_WORD. */
export type ControlMessage =
  | { kind: 'lane'; lane: LaneData }
  | { kind: 'closeLane'; laneId: number }
  | { kind: 'suspect'; memberIndex: number }
  /** `isOffer`: only where that member is fit to lead. `last`: command that ends the leadership here. */
  | { kind: 'transfer'; groupId: number; memberIndex: number; isOffer?: boolean; last?: Uint8Array | undefined }
  /** The group has no leader: it shall not rest. */
  | { kind: 'stir'; groupId: number }
  /** Who should lead the group, and whether this replica may. */
  | { kind: 'leading'; groupId: number; preferredMember: number; mayLead: boolean }
  /** Goes with the votes of this replica, in all groups. */
  | { kind: 'payload'; payload: number }
  /** This replica is about to stop: others should lead. */
  | { kind: 'handOver' }
  /** Whether every member runs the same machine, so that leaders may switch to its version. */
  | { kind: 'machineAgreed'; isAgreed: boolean }
  /** The group's present epoch shall end, and `set` be the next; `isAsking`: its leader is told of it, wherever that is. */
  | { kind: 'change'; groupId: number; set: MemberSet; isAsking: boolean }
  | { kind: 'standing'; standing: Standing }
  /** A member came to a place that had no links. */
  | { kind: 'peer'; peer: PeerLinkData }
  /** Log time passes at once: for tests of programs. */
  | { kind: 'advance'; groupId: number; ms: number }
  /** The group's leader finds this replica's replies deviating: stop it here. */
  | { kind: 'deviates'; groupId: number; slot: number }
  /** The group takes a snapshot now. */
  | { kind: 'snapshot'; groupId: number; isFinal?: boolean }
  /** Publishing the snapshot ended; `failure` is empty where it succeeded. */
  | { kind: 'published'; id: number; failure: string }
  | { kind: 'allocation'; phase: 'start' | 'stop' }
  /** A query to this replica's own machine, whatever it has applied so far: for audits, never for clients. */
  | { kind: 'inspect'; requestId: number; groupId: number; query: Uint8Array };

/** Worker → coordinator, on the control port. */
export type WorkerMessage =
  | {
      kind: 'ready';
      device: string;
      deviceReason: string;
      durable: boolean;
      native: boolean;
      recoveredRecords: number;
      recoveredBytes: number;
      /** A log ends before its noted end. */
      isShort?: boolean;
    }
  /** The worker is not ready yet, and not silent either. */
  | { kind: 'starting' }
  | { kind: 'error'; code: string; message: string; groupId: number | undefined; slot: number | undefined }
  | { kind: 'warning'; message: string }
  /** A group is in an epoch of these members; `isFounded`: whoever left it may go (M10). Not told of the first epoch. */
  | { kind: 'members'; groupId: number; set: MemberSet; isFounded: boolean }
  /** None of the worker's groups is in doubt any more, durably. */
  | { kind: 'sure' }
  /** The group's active machine version has changed on this replica. */
  | { kind: 'machineVersion'; groupId: number; version: number }
  /** The worker is recovering: bytes of `what` read so far, of `total` at most. */
  | { kind: 'progress'; what: 'log' | 'snapshot'; bytes: number; total: number }
  /** A written snapshot is to be flushed, verified and named by somebody who may block. */
  | { kind: 'publish'; task: PublishTask }
  /** A leader's finding: the replies of that member differ from most others'. */
  | { kind: 'deviates'; groupId: number; memberIndex: number; slot: number }
  | { kind: 'allocation'; bytes: number; commands: number }
  /** `status` is a REPLY_*; `applied` the watermark at which the machine answered. */
  | { kind: 'inspected'; requestId: number; status: number; applied: number; reply: Uint8Array };
