/** The events that a cluster or a node emits. */
import type { SynodError } from '../base/errors.ts';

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
