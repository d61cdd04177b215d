/**
 * The storage interface for one group's snapshots. It is implemented with files, with shared memory, and by tests.
 *
 *   create ──append, while mayAppend──▶ target ──publish──▶ flushed, verified, renamed: listed ──open──▶ source
 */
import type { Slot } from '../../base/types.ts';
import type { SnapshotSource } from './format.ts';

export const SNAPSHOT_WRITING = 0;
export const SNAPSHOT_PUBLISHING = 1;
export const SNAPSHOT_PUBLISHED = 2;
export const SNAPSHOT_FAILED = 3;

/** A snapshot that is being written. Any call may throw if the storage fails. */
export interface SnapshotTarget {
  readonly watermark: Slot;
  /** The number of bytes appended. */
  readonly size: number;
  append(bytes: Uint8Array): void;
  /** False while too much appended data is waiting to be flushed to disk. The writer should then pause. */
  readonly mayAppend: boolean;
  /** Starts making the snapshot durable and verifying it, without blocking. Poll `state` for the result. */
  publish(): void;
  /** Returns the snapshot's state as a SNAPSHOT_* constant. The state may change to SNAPSHOT_FAILED at any time. */
  state(): number;
  /** The error message, if the state is SNAPSHOT_FAILED. */
  readonly failure: string;
  /** Discards what was written. It is idempotent, and has no effect once the snapshot is published. */
  abandon(): void;
}

export interface OpenSnapshot extends SnapshotSource {
  close(): void;
}

export interface SnapshotStore {
  /**
   * Returns the watermarks of the published snapshots in ascending order. A snapshot covers all slots below its
   * watermark.
   */
  list(): Slot[];
  open(watermark: Slot): OpenSnapshot;
  create(watermark: Slot): SnapshotTarget;
  remove(watermark: Slot): void;
  /** Like `remove`, but the store may keep the snapshot as a rewind file (storage/rewind). */
  retire?(watermark: Slot): void;
  /**
   * Removes a damaged snapshot from the published ones. The file-based store keeps the most recent damaged file for
   * inspection.
   */
  setAside(watermark: Slot): void;
  /**
   * Starts verifying a published snapshot in the background, and returns a function to poll for the result. That
   * function returns SNAPSHOT_PUBLISHING while the check runs, and then SNAPSHOT_PUBLISHED (valid) or SNAPSHOT_FAILED.
   */
  verify(watermark: Slot): () => number;
  /** Returns the total size of the group's snapshots in bytes. */
  bytes(): number;
  /** Returns the free space of the store's disk, if that is known. If `wantedBytes` need it, that includes the rewind files. */
  freeBytes?(wantedBytes: number): number | undefined;
  /** Returns the time at which a snapshot was published, in milliseconds since 1970. */
  publishedAt(watermark: Slot): number;
}
