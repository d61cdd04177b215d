/** The events that a cluster or a node emits. */
import type { SynodError } from '../base/errors.ts';

/** The bytes that a worker allocated, and the commands that it applied, during a measurement. */
export interface WorkerAllocation {
  replica: number;
  worker: number;
  bytes: number;
  commands: number;
}

/**
 * The events of a `Cluster` or `Node`, with the arguments that their listeners receive.
 *
 * @example
 * cluster.on('leader', ({ shard, node }) => console.log(`node ${node} leads shard ${shard}`));
 */
export interface EngineEvents {
  /** A shard has a new leader. `replica` is the leader's member index, and `node` is its node id. */
  leader: [{ shard: number; replica: number; node: number }];
  /** A worker thread has failed and is being restarted. */
  down: [{ replica: number; worker: number; error: unknown }];
  /** A worker thread has been restarted. */
  restart: [{ replica: number; worker: number }];
  /** A starting worker has read `bytes` of its log or snapshot, out of at most `total`. */
  progress: [{ replica: number; worker: number; what: 'log' | 'snapshot'; bytes: number; total: number }];
  /** A shard has stopped on one replica. It stays available as long as a majority of its replicas runs. */
  stopped: [{ shard: number; replica: number; error: SynodError }];
  /** The link to another node has come up or gone down. */
  link: [{ node: number; isUp: boolean; transport: string; reason: string }];
  /**
   * A problem that does not stop the cluster but may need attention. The same text goes to the `logger`. Without a
   * logger or a listener, it is shown once through `process.emitWarning`.
   */
  warning: [string];
}
