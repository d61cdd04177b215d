/**
 * A common interface to the stored state of the replicas in one process. It covers both the directory of an in-process
 * cluster and the directory of a single node.
 */
import type { LockOwner } from './lock-heartbeat.ts';
import { nodeBeginsWithSnapshots } from './missing-files.ts';
import type { OpenedNodeDirectory } from './node-metadata.ts';

/**
 * The data directories of this process's replicas. `replica` is an index among those replicas. The paths are empty if
 * the WALs are in memory.
 */
export interface ReplicaDirectories {
  clusterId: number;
  /**
   * Differs at every start of a node, even if its directory was replaced or rolled back. It is absent if all replicas
   * are in this process, because no message then outlives a start.
   */
  startId?: string;
  /** True if a key's hash tag selects its shard. False for directories created before Synod supported hash tags. */
  routesByTag: boolean;
  /** True if a restore or a resharding gave these replicas a snapshot of every shard. */
  beginsWithSnapshots?: boolean;
  logDirectory(replica: number, log: number): string;
  snapshotDirectory(replica: number): string;
  /**
   * True if the replica has lost its state. The loss must be recorded in the replica's WALs before the replica votes.
   */
  hasLostState(replica: number): boolean;
  /** True if the replica's directory may be a stale copy, or replaces a lost one (rule I24). */
  isUnverified(replica: number): boolean;
  /**
   * Returns true if peers have seen responses from this replica that are newer than its directory, which proves that
   * its disk was rolled back (rule S12). The method is absent if all replicas are in this process.
   */
  isRolledBack?(replica: number): boolean;
  /**
   * Records that the replica's directory is no longer suspected of being stale. Call it once each of the replica's
   * groups has caught up with its peers.
   */
  trust(replica: number): void;
  /**
   * The directory lock. Threads that write to the directory must regularly check that this process still holds it.
   * Undefined if no other process can take the lock over.
   */
  lock: LockOwner | undefined;
}

/** Adapts a node's directory to `ReplicaDirectories`, with a single replica. */
export function replicaOfNode(directory: OpenedNodeDirectory): ReplicaDirectories {
  return {
    clusterId: directory.clusterId,
    startId: `${directory.incarnation} ${directory.boots} ${directory.starts.at(-1)?.mark}`,
    routesByTag: directory.routesByTag,
    beginsWithSnapshots: directory.dataDir !== undefined && nodeBeginsWithSnapshots(directory.dataDir),
    logDirectory: (_replica, log) => directory.logDirectory(log),
    snapshotDirectory: () => directory.snapshotDirectory,
    hasLostState: () => directory.hasLostState,
    isUnverified: () => directory.isUnverified,
    isRolledBack: () => directory.isRolledBack,
    trust: () => directory.markVerified(),
    lock: directory.lock,
  };
}
