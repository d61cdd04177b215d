/** Chooses the number of worker threads per replica for `workers: 'auto'`. */
import { addressSpaceLimit } from '../platform/address-space.ts';
import { workersWithin } from './memory-budget.ts';

export const WORKERS_MAX = 64;

/**
 * A worker spends about three quarters as much CPU time on a put as the thread that calls it. One worker per replica
 * therefore keeps up with the application thread of a cluster, and more would only split the fsyncs, because each
 * worker has its own write-ahead log (WAL). A node also applies the puts of the other nodes' callers, so it gets one
 * worker per this many cores.
 */
const CORES_PER_KV_WORKER = 4;
/** The built-in machines, all of which are about as cheap as kv. */
const BUILT_IN: readonly string[] = ['kv', 'counter', 'audit'];
/** Threads and their WAL caches take memory from the state, so a new directory gives them at most this share. */
const MEMORY_SHARE = 1 / 4;

export interface WorkerDemand {
  machine: string;
  shards: number;
  /** The number of replicas of an in-process cluster, or undefined for a node. */
  replicas: number | undefined;
  /** The number of WALs that the directory has and will keep, or undefined if they are yet to be created. */
  logs: number | undefined;
  cores: number;
  /** The memory that the process may use, or 0 for no limit. */
  budgetBytes: number;
}

/**
 * An existing directory gets one worker per WAL if the cores allow it, because a worker with several WALs syncs them
 * one after another. It never gets more, so a larger host alone does not make `reshard: true` move any data.
 */
export function autoWorkers(demand: WorkerDemand, addressBytes = addressSpaceLimit()): number {
  const { machine, shards, replicas, logs, cores, budgetBytes } = demand;
  // Each worker reserves address space for every replica, so under `ulimit -v` more of them could make opening fail.
  if (replicas !== undefined && Number.isFinite(addressBytes)) return 1;
  // The replicas of a cluster share the cores, and leave one to the application.
  const usable = replicas === undefined ? cores : Math.floor((cores - 1) / replicas);
  const most = Math.max(1, Math.min(usable, shards, WORKERS_MAX));
  if (logs !== undefined && replicas === undefined) return Math.max(1, Math.min(most, logs));
  const affordable = Math.min(most, workersWithin(MEMORY_SHARE * budgetBytes, replicas ?? 1));
  if (logs !== undefined) return Math.max(1, Math.min(affordable, logs));
  if (replicas !== undefined && BUILT_IN.includes(machine)) return 1;
  const wanted = machine === 'kv' ? Math.min(affordable, Math.ceil(cores / CORES_PER_KV_WORKER)) : affordable;
  // The worker with the most shards sets the pace, so three workers are no faster for four shards than two.
  return Math.ceil(shards / Math.ceil(shards / wanted));
}
