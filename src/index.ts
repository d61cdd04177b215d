/** The public API of synod; re-exports only. */

export type { EngineEvents, WorkerAllocation } from './api/events.ts';
export type {
  ClusterStatus,
  LinkStatus,
  MemberStatus,
  NodeShardStatus,
  NodeStatus,
  ReplicaStatus,
  ShardStatus,
  WorkerStatus,
} from './api/status.ts';
export { type Restored, type RestoreOptions, restore } from './backup/restore-backup.ts';
export type { BackupOptions, BackupProgress } from './backup/take-backup.ts';
export { ERROR_CODES, type ErrorCode, SynodError } from './base/errors.ts';
export {
  type Address,
  type ClusterOptions,
  type Config,
  type ConfigSources,
  type Durability,
  type LoadedConfig,
  type Logger,
  loadConfig,
  loadNodeConfig,
  type Member,
  type NativeUse,
  type NodeConfig,
  type NodeOptions,
  SETTINGS,
} from './config/index.ts';
export type { CallTrace } from './engine/calls/call-meter.ts';
export { openPort, type ThreadHandle } from './engine/calls/thread-handle.ts';
export { Cluster } from './engine/cluster.ts';
export { Engine } from './engine/engine.ts';
export type { Inspection } from './engine/inspections.ts';
export { type MetricsRegistry, registerMetrics } from './engine/metrics-registry.ts';
export { Node } from './engine/node.ts';
export type { ChangeOptions, MembersWanted } from './engine/node-members.ts';
export { openCluster } from './engine/open-cluster.ts';
export { openNode } from './engine/open-node.ts';
export type {
  Command,
  CommandBatch,
  MachineModule,
  MachineOptions,
  Replies,
  Reply,
  StateMachine,
} from './group/state-machine.ts';
export { Lane } from './lane/lane.ts';
export type { OnCompleted } from './lane/lane-client.ts';
export type { Consistency, LaneOptions, ProposeOptions, ReadOptions, SessionOptions } from './lane/options.ts';
export { Session } from './lane/session.ts';
export { bytes, type Codec, json, type Schema, text } from './store/codecs.ts';
export { kv, type StoreOptions } from './store/open-store.ts';
export { structured } from './store/structured.ts';
export type * from './store/types.ts';
export { type ApplyContext, defineMachine, type Machine, type MachineDefinition } from './typed/define-machine.ts';
export type { Opened } from './typed/typed-handle.ts';
