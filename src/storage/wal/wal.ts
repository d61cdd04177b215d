/**
 * The two interfaces of the write-ahead log.
 *
 * `WalDevice` makes byte ranges of the in-memory tail durable. It has native, `fs`, in-memory and simulated
 * implementations, of which a worker uses only one.
 *
 * `Wal` is what a group's driver uses to stage values, append records, learn what is durable and read records back.
 */

import { ENTRY_RESERVE_BYTES } from '../../base/limits.ts';
import type { GroupId, LogPosition, Sequence } from '../../base/types.ts';
import { M_FROM, M_SEQUENCE } from '../../paxos/message.ts';
import { ENTRY_HEADER_BYTES } from './format.ts';

/**
 * The storage device of a WAL. It makes submissions (writes of a batch of records) durable, and acknowledges them in
 * the order in which they were submitted.
 */
export interface WalDevice {
  /** 'direct' | 'buffered' | 'fs' | 'memory' | 'dax' | 'sim'. */
  readonly name: string;
  /** True only if a completed submission survives a power cut. */
  readonly durable: boolean;
  /** The device's write unit, to which submissions are padded with zeros. The default is LOG_BLOCK_BYTES. */
  readonly unitBytes?: number;
  /**
   * Submits the bytes [offset, offset + size) of a chunk for writing at the same offset of a segment. The range starts
   * at a block boundary, its size is a multiple of `unitBytes`, and it lies within the segment. The caller must not
   * change the bytes until they are durable. Successive submissions have the serials 1, 2, 3, … (wrapping).
   *
   * @param segment The segment's base divided by LOG_SEGMENT_BYTES, a small integer that needs no boxing.
   * @param alone Hints that the caller has no other work, so the device may finish the write before it returns.
   * @returns False if SUBMISSIONS_IN_FLIGHT_MAX submissions are in flight; try again later.
   */
  submit(chunkIndex: number, offset: number, size: number, segment: number, alone: boolean): boolean;
  /**
   * Returns how many submissions have become durable since the device was opened, counting only up to the first that is
   * still in flight. The count wraps at 32 bits. A call costs one atomic load.
   */
  durableCount(): number;
  /** Returns the errno that permanently failed the device, or 0. A failed device never makes anything durable again. */
  error(): number;
  /** Synchronously reads durable bytes into `target`. Throws ERR_SYNOD_LOG_FAILED if the disk fails. */
  read(position: LogPosition, target: Uint8Array, targetOffset: number, size: number): void;
  /**
   * Opens the segment at `base`, a multiple of LOG_SEGMENT_BYTES, and blocks until `header` (one block) is durable in
   * it. It is used at startup.
   */
  openSegment(base: LogPosition, header: Uint8Array): void;
  /**
   * Like `openSegment`, but for the next segment of a running WAL. Returns false while the device is still working;
   * poll with the same, unchanged arguments until it returns true. Throws ERR_SYNOD_DISK_FULL or another transient
   * error if the caller should retry later.
   */
  openAhead(base: LogPosition, header: Uint8Array): boolean;
  /**
   * Releases the segment at `base`, so that its space can be reused. It never fails: a file that cannot be removed
   * stays.
   */
  retireSegment(base: LogPosition): void;
  /** Waits for submissions in flight, then releases files and threads. It is idempotent. */
  close(): void;
}

/** The WAL as a group's driver sees it. Several groups of a worker share one WAL. */
export interface Wal {
  readonly device: WalDevice;
  /** The end of the appended records. Later records are at or after this position. */
  readonly appendedPosition: LogPosition;
  /** The number of submissions to the device since opening. */
  readonly submissions: number;
  /** All positions below this one are durable. */
  readonly durablePosition: LogPosition;

  /**
   * Reserves space for a record with a value of at most `valueBytes`. Only one value is staged at a time, and staging
   * again replaces the reservation.
   *
   * @returns The offset in `stagedBytes` at which to write the value, a multiple of 64; or -1 while the in-memory tail
   * or the disk is full.
   */
  stage(valueBytes: number): number;
  /** The chunk in which `stage` reserved space. */
  readonly stagedBytes: Uint8Array;
  readonly stagedWords: Int32Array;

  /**
   * Appends a record and returns its position. `header` has HEADER_FIELDS fields, with a KIND_* in M_KIND. If that kind
   * has a value, the staged value is used. There is always space for a record without a value (S23).
   */
  append(header: Float64Array): LogPosition;
  /** The number of bytes that are reserved for records without a value, such as promises; see `reserveBytesFor`. */
  reserveBytes: number;

  /** Submits as much of the appended data as the device accepts. Returns the number of submissions. */
  submit(alone: boolean): number;
  /** Updates `durablePosition` from the device. Returns true if it advanced. */
  poll(): boolean;

  /**
   * Finds the record at `position` in the in-memory tail, or reads it from the device. Its header is then at
   * `readOffset` of `readBytes` and `readWords`, until the next `locate` or `append`.
   */
  locate(position: LogPosition): void;
  readonly readBytes: Uint8Array;
  readonly readWords: Int32Array;
  readonly readOffset: number;

  /**
   * If the WAL is idle, appends a floor record, which states that everything before it is durable. Recovery can then
   * tell corruption of the last records from a torn write (rule S11). Returns true if a record was appended; the caller
   * must then call `submit`.
   */
  writeFloor(): boolean;

  /**
   * True while the disk has no space for the next segment. `stage` then soon rejects values, while records without a
   * value use the remaining space of the current segment (rule S14).
   */
  readonly isFull: boolean;
  /** Advances logical time, which drives the retries on a full disk. */
  tick(): void;

  /** The position of the oldest record that can still be located. */
  readonly firstPosition: LogPosition;
  /**
   * Retires all segments that lie entirely below `position`, and returns their number. Their records can no longer be
   * located.
   */
  retire(position: LogPosition): number;
}

/**
 * Returns the space to reserve for records without a value. A full WAL must still accept two promises and one
 * hard-state checkpoint (KIND_MARK) per group, because no segment can be freed until those checkpoints are written.
 */
export function reserveBytesFor(groups: number): number {
  return Math.max(ENTRY_RESERVE_BYTES, 3 * groups * ENTRY_HEADER_BYTES);
}

/** The length of the header that `append` takes. It uses the field indices of a message (M_*), up to M_SEQUENCE. */
export const HEADER_FIELDS = M_SEQUENCE + 1;
/** A record stores its group in the field that a message uses for its sender. */
export const HEADER_GROUP = M_FROM;

/** A valid record, as recovery passes it to a group. Records arrive in WAL order. */
export interface RecoveredRecord {
  kind: number;
  group: GroupId;
  epoch: number;
  ballot: number;
  slot: number;
  sequence: Sequence;
  commitWatermark: number;
  valueLength: number;
  valueCrc: number;
  position: LogPosition;
}
