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
  /** True with `coldBytesMax`. */
  isPaged?: boolean;
}

export interface Size {
  /**
   * The number of busy threads: the workers, one log flusher per worker, the application thread and, at a node with
   * several workers, the transport worker.
   */
  threads: number;
  memoryBytes: number;
  /** It includes `coldBytes`. */
  diskBytes: number;
  coldBytes: number;
}

/** The assumed amount of log written between two snapshots, as a multiple of the snapshot interval. */
const INTERVAL = 1.5;
/** The number of snapshots on disk: the retained ones, plus one that is being written or received. */
const SNAPSHOTS_ON_DISK = SNAPSHOTS_KEPT + 1;
/** What a key takes in memory beyond its size in a snapshot. */
export const KEY_MEMORY_BYTES = 50;
const SEGMENTS_AHEAD = 2;
/** With `coldBytesMax`, the state needs this share of its size in memory, and this multiple of it on disk. */
const RESIDENT_SHARE = 1 / 10;
const COLD_FACTOR = 1.3;
/** The state may grow by this factor before the shard count has to change. */
const GROWTH = 2;
/** The limits of a plain state: the size of a shard's snapshot, and the number of entries that V8 allows in a `Map`. */
const PLAIN_BYTES_MAX = 2 ** 32;
const MAP_ENTRIES_MAX = 2 ** 24;

/** Returns the lowest power of two of shards that holds the keys with room to grow. */
export function shardsToHold(keys: number, bytesPerKey: number, isUserMachine: boolean, isPaged = false): number {
  const bytes = (bytesPerKey + KEY_MEMORY_BYTES) * (isPaged ? RESIDENT_SHARE : 1);
  const keysPerShard =
    isUserMachine && !isPaged ? Math.min(PLAIN_BYTES_MAX / bytes, MAP_ENTRIES_MAX) : SHARD_BYTES_MAX / bytes;
  return 2 ** Math.max(0, Math.ceil(Math.log2((GROWTH * keys) / keysPerShard)));
}

export function sizeOf({ members, isNode, workers, keys, bytesPerKey, snapshotLogBytes, isPaged }: Sized): Size {
  const state = keys * bytesPerKey;
  const whole = state + keys * KEY_MEMORY_BYTES;
  const coldBytes = isPaged === true ? COLD_FACTOR * whole : 0;
  const rings = 2 * (members - 1) * (PEER_RING_BYTES + PEER_CONTROL_RING_BYTES);
  const log =
    SNAPSHOTS_KEPT * INTERVAL * Math.max(snapshotLogBytes, state / workers) + SEGMENTS_AHEAD * LOG_SEGMENT_BYTES;
  return {
    threads: 2 * workers + (isNode && workers > 1 ? 2 : 1),
    memoryBytes: budgetFor(isPaged === true ? RESIDENT_SHARE * whole : whole, workers) + workers * rings,
    diskBytes: SNAPSHOTS_ON_DISK * state + workers * log + coldBytes,
    coldBytes,
  };
}
