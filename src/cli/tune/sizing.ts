/** Estimates the busy threads, memory and disk space of a node from its settings and the size of its state. */
import {
  ENTRY_CHUNKS,
  LOG_SEGMENT_BYTES,
  PEER_CONTROL_RING_BYTES,
  PEER_RING_BYTES,
  SNAPSHOTS_KEPT,
} from '../../base/limits.ts';

export interface Sized {
  members: number;
  workers: number;
  /** The number of keys in all shards. `bytesPerKey` includes the value. */
  keys: number;
  bytesPerKey: number;
  snapshotLogBytes: number;
}

export interface Size {
  /**
   * The number of busy threads: the workers, one log flusher per worker, the transport worker and the application
   * thread.
   */
  threads: number;
  memoryBytes: number;
  diskBytes: number;
}

/** The base memory of the Node.js process, and of each thread that runs JavaScript. */
const PROCESS_BYTES = 60e6;
const THREAD_BYTES = 25e6;
/**
 * The average ratio of allocated to used state memory. A growing state machine doubles its allocation whenever it runs
 * out.
 */
const GROWTH = 1.5;
/** The assumed amount of log written between two snapshots, as a multiple of the setting `snapshotLogBytes`. */
const INTERVAL = 1.5;
/** The number of snapshots on disk: the retained ones, plus one that is being written or received. */
const SNAPSHOTS_ON_DISK = SNAPSHOTS_KEPT + 1;
const SEGMENTS_AHEAD = 2;

export function sizeOf({ members, workers, keys, bytesPerKey, snapshotLogBytes }: Sized): Size {
  const state = keys * bytesPerKey;
  const rings = 2 * (members - 1) * (PEER_RING_BYTES + PEER_CONTROL_RING_BYTES);
  const log = SNAPSHOTS_KEPT * INTERVAL * snapshotLogBytes + SEGMENTS_AHEAD * LOG_SEGMENT_BYTES;
  return {
    threads: 2 * workers + 2,
    memoryBytes: PROCESS_BYTES + state * GROWTH + workers * (THREAD_BYTES + ENTRY_CHUNKS * LOG_SEGMENT_BYTES + rings),
    diskBytes: SNAPSHOTS_ON_DISK * state + workers * log,
  };
}
