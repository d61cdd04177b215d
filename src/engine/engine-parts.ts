/**
 * What an engine is made of and what it tells: the parts that a cluster and a node fill in differently.
 */
import type { ImageShelf } from '../backup/image-shelf.ts';
import type { SynodError } from '../base/errors.ts';
import type { GroupId } from '../base/types.ts';
import type { Config } from '../config/index.ts';
import type { Routing } from '../lane/routing.ts';
import type { Engine } from './engine.ts';
import type { Topology } from './placement.ts';
import type { SharedMemory } from './shared-memory.ts';
import type { Supervisor } from './supervisor.ts';

/** Bytes a worker allocated per command between start and stop. */
export interface WorkerAllocation {
  replica: number;
  worker: number;
  bytes: number;
  commands: number;
}

export interface EngineEvents {
  /** A shard has a (new) leader: index among the replicas, and id of its node. */
  leader: [{ shard: number; replica: number; node: number }];
  /** A worker went down and is being restarted. */
  down: [{ replica: number; worker: number; error: unknown }];
  /** A worker is up again. */
  restart: [{ replica: number; worker: number }];
  /** A starting worker reads its log or snapshot: so many bytes of so many at most. */
  progress: [{ replica: number; worker: number; what: 'log' | 'snapshot'; bytes: number; total: number }];
  /** A replica's part of a shard stopped; the shard goes on while a quorum does. */
  stopped: [{ shard: number; replica: number; error: SynodError }];
  /** A node's link to another came up or went down. */
  link: [{ node: number; isUp: boolean; transport: string; reason: string }];
  warning: [string];
}

export interface EngineParts {
  config: EngineConfig;
  topology: Topology;
  routing: Routing;
  memory: Pick<SharedMemory, 'status' | 'clientDoorbell' | 'innerLinks'>;
  /** Makes the workers of this process, which report to the handle; they are started later. */
  makeWorkers(engine: Engine): Supervisor;
  clusterId: number;
  /** What workers learn of leading at their births. */
  leading: { payload: number };
  /** Where a replica here keeps the images of a group. */
  images(replica: number, group: GroupId): ImageShelf;
  /** The last step of closing. */
  release(): void;
}

export type EngineConfig = Pick<
  Config,
  | 'shards'
  | 'machine'
  | 'native'
  | 'payloadBytesMax'
  | 'laneBytes'
  | 'completionBytes'
  | 'timeoutMs'
  | 'waitersMax'
  | 'closeTimeoutMs'
  | 'logger'
>;
