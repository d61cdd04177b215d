/** Decides from the status of a cluster or node whether clients should use it. */
import type { ServedHandle, ServedStatus } from './served-handle.ts';

/** The shards that have no known leader or have stopped on this node. */
export function unreadyShards(status: ServedStatus): number[] {
  const firstId = status.id === undefined ? 0 : 1;
  return status.shards.filter(({ leader, error }) => leader < firstId || error !== undefined).map(({ shard }) => shard);
}

/**
 * Returns a test that holds until a restored node has first been part of a majority. Until then the restore may be a
 * mistake at a minority, and must not draw clients away from the cluster that still serves. A promise is the evidence,
 * because a campaign needs the pre-votes of a majority, and a promise survives restarts.
 */
export function unconfirmedRestore(target: Pick<ServedHandle, 'peers' | 'status'>): () => boolean {
  let isUnconfirmed = target.peers?.members.restoredAt !== undefined;
  return () => {
    isUnconfirmed &&= target.status().shards.every(({ ballot, leader }) => ballot === 0 && leader === 0);
    return isUnconfirmed;
  };
}
