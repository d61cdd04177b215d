/** The rule of `workers: 'auto'` for spending the cores. layout-plan.ts adds the limits of memory and volume. */

export const WORKERS_MAX = 64;

/**
 * A worker spends about three quarters as much CPU time on a put as the thread that calls it. One worker per replica
 * therefore keeps up with the application thread of a cluster, and more would only split the fsyncs, because each
 * worker has its own write-ahead log (WAL). A node also applies the puts of the other nodes' callers, so it gets one
 * worker per this many cores.
 */
const CORES_PER_KV_WORKER = 4;
/** With any other machine, a node leaves half of the cores to the application, the transport and the garbage collector. */
const CORES_PER_WORKER = 2;
/** The built-in machines, all of which are about as cheap as kv. */
const BUILT_IN: readonly string[] = ['kv', 'audit'];

export interface WorkerDemand {
  machine: string;
  shards: number;
  /** The number of replicas of an in-process cluster, or undefined for a node. */
  replicas: number | undefined;
  /** True if the directory has WALs and will keep them. */
  hasLogs: boolean;
  /** The most workers that the memory and the volume allow, and no more than the WALs that are kept. */
  affordable: number;
  cores: number;
  /** The limit of `ulimit -v`, or Infinity. */
  addressBytes: number;
}

/**
 * An existing directory gets one worker per WAL if the host allows it, because a worker with several WALs syncs them
 * one after another. It never gets more, so a larger host alone does not make `reshard: true` move any data.
 */
export function autoWorkers(demand: WorkerDemand): number {
  const { machine, shards, replicas, hasLogs, affordable, cores, addressBytes } = demand;
  // Each worker reserves address space for every replica, so under `ulimit -v` more of them could make opening fail.
  if (replicas !== undefined && Number.isFinite(addressBytes)) return 1;
  // The replicas of a cluster share the cores, and leave one to the application.
  const usable = replicas === undefined ? cores : Math.floor((cores - 1) / replicas);
  const most = Math.max(1, Math.min(usable, shards, affordable, WORKERS_MAX));
  if (hasLogs) return most;
  if (replicas !== undefined && BUILT_IN.includes(machine)) return 1;
  const share = machine === 'kv' ? Math.ceil(cores / CORES_PER_KV_WORKER) : Math.floor(cores / CORES_PER_WORKER);
  const wanted = replicas === undefined ? Math.max(1, Math.min(most, share)) : most;
  // The worker with the most shards sets the pace, so three workers are no faster for four shards than two.
  return Math.ceil(shards / Math.ceil(shards / wanted));
}
