/** The stored state of the replicas in one process, which is the same for both layouts of a data directory. */
import type { LockOwner } from './lock-heartbeat.ts';
import type { OpenedNodeDirectory } from './node-metadata.ts';

/** `replica` is an index among the local replicas. The paths are empty if logs are volatile. */
export interface ReplicaDirectories {
  clusterId: number;
  /** True if a key's hash tag decides its shard. False for directories created before hash tags existed. */
  routesByTag: boolean;
  logDirectory(replica: number, log: number): string;
  snapshotDirectory(replica: number): string;
  /** True if the replica has lost its state. Its logs must record that before it votes. */
  hasLostState(replica: number): boolean;
  /** True if the replica's directory may be a stale copy, or replaces a lost one (I24). */
  isUnverified(replica: number): boolean;
  /** True if peers know of later responses from this replica (S12). Absent if all replicas are local. */
  isRolledBack?(replica: number): boolean;
  /** The position that a log must reach at least (T18), or 0 if it is unknown. */
  endOf(replica: number, log: number): number;
  /** Marks the replica as verified, once each of its groups has caught up with its peers. */
  trust(replica: number): void;
  /** The lock that writers must recheck; undefined if no other process can take the directory over. */
  lock: LockOwner | undefined;
}

/** Presents a node's directory as that of its only replica. `onVerified` is called once that state is stored. */
export function replicaOfNode(directory: OpenedNodeDirectory, onVerified: () => void): ReplicaDirectories {
  return {
    clusterId: directory.clusterId,
    routesByTag: directory.routesByTag === true,
    logDirectory: (_replica, log) => directory.logDirectory(log),
    snapshotDirectory: () => directory.snapshotDirectory,
    hasLostState: () => directory.hasLostState,
    isUnverified: () => directory.isUnverified,
    isRolledBack: () => directory.isRolledBack,
    endOf: (_replica, log) => directory.endOf(log),
    trust: () => {
      directory.markVerified();
      onVerified();
    },
    lock: directory.lock,
  };
}
