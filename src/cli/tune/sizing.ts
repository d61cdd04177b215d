/** Estimates the shards that a state needs, and the busy threads, memory and disk space of a node that holds it. */
import {
  LOG_SEGMENT_BYTES,
  PEER_CONTROL_RING_BYTES,
  PEER_RING_BYTES,
  SHARD_BYTES_MAX,
  SNAPSHOTS_KEPT,
} from '../../base/limits.ts';
import { budgetFor } from '../../config/memory-budget.ts';

export interface Sized {
  members: number;
  /** False for a replica of an in-process cluster. */
  isNode: boolean;
  workers: number;
  /** The number of keys in all shards. `bytesPerKey` includes the value. */
  keys: number;
  bytesPerKey: number;
  snapshotLogBytes: number;
}

export interface Size {
  /**
   * The number of busy threads: the workers, one log flusher per worker, the application thread and, at a node with
   * several workers, the transport worker.
   */
  threads: number;
  memoryBytes: number;
  diskBytes: number;
}

/** The assumed amount of log written between two snapshots, as a multiple of the snapshot interval. */
const INTERVAL = 1.5;
/** The number of snapshots on disk: the retained ones, plus one that is being written or received. */
const SNAPSHOTS_ON_DISK = SNAPSHOTS_KEPT + 1;
/** What a key takes in memory beyond its size in a snapshot. */
export const KEY_MEMORY_BYTES = 50;
const SEGMENTS_AHEAD = 2;
/** The state may grow by this factor before the shard count has to change. */
const GROWTH = 2;
/** The limits of a plain state: the size of a shard's snapshot, and the number of entries that V8 allows in a `Map`. */
const PLAIN_BYTES_MAX = 2 ** 32;
const MAP_ENTRIES_MAX = 2 ** 24;

/** Returns the lowest power of two of shards that holds the keys with room to grow. */
export function shardsToHold(keys: number, bytesPerKey: number, isUserMachine: boolean): number {
  const bytes = bytesPerKey + KEY_MEMORY_BYTES;
  const keysPerShard = isUserMachine ? Math.min(PLAIN_BYTES_MAX / bytes, MAP_ENTRIES_MAX) : SHARD_BYTES_MAX / bytes;
  return 2 ** Math.max(0, Math.ceil(Math.log2((GROWTH * keys) / keysPerShard)));
}

export function sizeOf({ members, isNode, workers, keys, bytesPerKey, snapshotLogBytes }: Sized): Size {
  const state = keys * bytesPerKey;
  const rings = 2 * (members - 1) * (PEER_RING_BYTES + PEER_CONTROL_RING_BYTES);
  const log =
    SNAPSHOTS_KEPT * INTERVAL * Math.max(snapshotLogBytes, state / workers) + SEGMENTS_AHEAD * LOG_SEGMENT_BYTES;
  return {
    threads: 2 * workers + (isNode && workers > 1 ? 2 : 1),
    memoryBytes: budgetFor(state + keys * KEY_MEMORY_BYTES, workers) + workers * rings,
    diskBytes: SNAPSHOTS_ON_DISK * state + workers * log,
  };
}
