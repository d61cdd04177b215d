/** What a node takes, by its settings and its state: busy threads, memory, disk. The terms are those of the operator's page. */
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
  /** Keys of all shards together, and what one takes in memory, its value included. */
  keys: number;
  bytesPerKey: number;
  snapshotLogBytes: number;
}

export interface Size {
  /** Workers, their flushers, the transport, and the application's own. */
  threads: number;
  memoryBytes: number;
  diskBytes: number;
}

/** Of Node.js itself, and of each thread that runs JavaScript. */
const PROCESS_BYTES = 60e6;
const THREAD_BYTES = 25e6;
/** A state that grows doubles its room now and then. */
const GROWTH = 1.5;
/** Log between two snapshots, as a share of what asks for one. */
const INTERVAL = 1.5;
/** Snapshots that are kept, one being written, and room for a transfer. */
const IMAGES = SNAPSHOTS_KEPT + 1;
const SEGMENTS_AHEAD = 2;

export function sizeOf({ members, workers, keys, bytesPerKey, snapshotLogBytes }: Sized): Size {
  const state = keys * bytesPerKey;
  const rings = 2 * (members - 1) * (PEER_RING_BYTES + PEER_CONTROL_RING_BYTES);
  const log = SNAPSHOTS_KEPT * INTERVAL * snapshotLogBytes + SEGMENTS_AHEAD * LOG_SEGMENT_BYTES;
  return {
    threads: 2 * workers + 2,
    memoryBytes: PROCESS_BYTES + state * GROWTH + workers * (THREAD_BYTES + ENTRY_CHUNKS * LOG_SEGMENT_BYTES + rings),
    diskBytes: IMAGES * state + workers * log,
  };
}
