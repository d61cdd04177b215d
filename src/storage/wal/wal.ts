/**
 * The two interfaces of the write-ahead log (WAL).
 *
 * `WalDevice` writes byte ranges from the WAL's memory buffers to durable storage. It has native, `fs`, in-memory and
 * simulated implementations, of which a worker uses only one.
 *
 * `Wal` is what the driver of a Paxos group uses to reserve space for values, append records, learn which records are
 * durable, and read records back.
 */

import { ENTRY_RESERVE_BYTES } from '../../base/limits.ts';
import type { GroupId, LogPosition, Sequence } from '../../base/types.ts';
import { M_FROM, M_SEQUENCE } from '../../paxos/message.ts';
import { ENTRY_HEADER_BYTES } from './format.ts';

/** The result of `WalDevice.readBlock` while the block is still being read. */
export const READ_PENDING = -1;

/**
 * The storage device of a WAL. It makes submissions (writes of a batch of records) durable, and acknowledges them in
 * the order in which they were submitted.
 */
export interface WalDevice {
  /** The kind of device: 'direct', 'buffered', 'fs', 'memory', 'dax' or 'sim'. */
  readonly name: string;
  /** True only if a write that the device has completed survives a power cut. */
  readonly durable: boolean;
  /**
   * The device's write unit in bytes. Every write is padded with zeros to a multiple of it. The default is
   * LOG_BLOCK_BYTES.
   */
  readonly unitBytes?: number;
  /** While this is true, records should gather until the writes in flight are durable. */
  readonly isSerial?: boolean;
  /**
   * Starts writing the bytes [offset, offset + size) of a memory chunk to the same offset of a segment file. The range
   * starts at a disk block boundary, its size is a multiple of `unitBytes`, and it lies within the segment. The caller
   * must not change the bytes until they are durable. Successive writes have the serial numbers 1, 2, 3, … (wrapping).
   *
   * @param segment The segment's start position divided by LOG_SEGMENT_BYTES, a small integer that needs no heap
   * allocation.
   * @param alone Hints that the caller has no other work, so the device may finish the write before it returns.
   * @returns False if SUBMISSIONS_IN_FLIGHT_MAX writes are in flight; try again later.
   */
  submit(chunkIndex: number, offset: number, size: number, segment: number, alone: boolean): boolean;
  /**
   * Returns how many submitted writes have become durable since the device was opened. Writes that finished after one
   * that is still in flight are not counted yet. The count wraps at 32 bits. A call costs one atomic load.
   */
  durableCount(): number;
  /** Returns the errno that permanently failed the device, or 0. A failed device never makes anything durable again. */
  error(): number;
  /** Synchronously reads durable bytes into `target`. Throws ERR_SYNOD_LOG_FAILED if the disk fails. */
  read(position: LogPosition, target: Uint8Array, targetOffset: number, size: number): void;
  /**
   * Reads a large block of a complete segment, and returns the number of bytes read. That is less than `size` at the end
   * of the file, and 0 after an error, which `read` then reports. Unless `waits` is true, the device may return
   * READ_PENDING, leave `target` alone and wake the worker later; call it again with the same position.
   */
  readBlock?(position: LogPosition, target: Uint8Array, targetOffset: number, size: number, waits: boolean): number;
  /**
   * Opens the segment that starts at the WAL position `base`, a multiple of LOG_SEGMENT_BYTES, and blocks until
   * `header` is durable as the segment's first disk block. This method is used at startup.
   */
  openSegment(base: LogPosition, header: Uint8Array): void;
  /**
   * Like `openSegment`, but may allocate only `bytes` of the file, until `grow` allocates the rest. Returns the number
   * of allocated bytes.
   */
  openSmall?(base: LogPosition, header: Uint8Array, bytes: number): number;
  /**
   * Allocates and zeroes the segment at `base` from offset `from` on, where nothing may be written meanwhile. It is
   * polled, and fails, like `openAhead`, except that the first call already reports a full disk.
   */
  grow?(base: LogPosition, from: number): boolean;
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
  /** The WAL position just after the last appended record. Future records start at or after this position. */
  readonly appendedPosition: LogPosition;
  /** The number of writes that have been submitted to the device since the WAL was opened. */
  readonly submissions: number;
  /** All positions below this one are durable. */
  readonly durablePosition: LogPosition;

  /**
   * Reserves space for a record with a value of at most `valueBytes`. There is only one reservation at a time, and a
   * second call replaces the first one's.
   *
   * @returns The offset in `stagedBytes` at which to write the value, a multiple of 64; or -1 while the WAL's memory
   * buffer or the disk is full.
   */
  stage(valueBytes: number): number;
  /** The memory buffer in which `stage` reserved space. The caller writes the record's value into it. */
  readonly stagedBytes: Uint8Array;
  readonly stagedWords: Int32Array;

  /**
   * Appends a record and returns its position. `header` has HEADER_FIELDS fields, and its field M_KIND holds a KIND_*
   * constant. If records of that kind have a value, the caller must have written the value into the space that `stage`
   * reserved. There is always space for a record without a value (rule S23).
   */
  append(header: Float64Array): LogPosition;
  /** The number of bytes that are reserved for records without a value, such as promises; see `reserveBytesFor`. */
  reserveBytes: number;

  /**
   * Starts writing as much of the appended data as the device accepts. Returns the number of device writes that were
   * started.
   */
  submit(alone: boolean): number;
  /** Updates `durablePosition` from the device. Returns true if it advanced. */
  poll(): boolean;

  /**
   * Finds the record at `position` in the WAL's memory buffers, or reads it from the device. The record's header is
   * then at byte `readOffset` of `readBytes` and `readWords`, until the next call of `locate` or `append`.
   */
  locate(position: LogPosition): void;
  readonly readBytes: Uint8Array;
  readonly readWords: Int32Array;
  readonly readOffset: number;
  /** Returns true if `locate(position)` need not wait for the disk. Otherwise `readAhead` starts reading the record. */
  isLoaded(position: LogPosition): boolean;
  /** Continues reading the records that `isLoaded` has missed since the last call. Returns the amount of work done. */
  readAhead(): number;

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

  /** The WAL position at which the retained data starts. Earlier records have been truncated and cannot be read. */
  readonly firstPosition: LogPosition;
  /**
   * Declares that the records appended so far make the segments below `position` unnecessary. The write that holds the
   * last of those records states the new start, so that recovery can tell a truncation from a deleted file (rule T18).
   */
  announceStart(position: LogPosition): void;
  /**
   * Truncates the WAL: releases all segments that lie entirely below `position`, and returns their number. Their
   * records can no longer be read. A durable WAL releases only segments below a start whose announcement is durable.
   */
  retire(position: LogPosition): number;
  /**
   * Continues in the next segment although this one is not full. Returns false if the caller must try again later. A WAL
   * in memory lacks this method.
   */
  endSegment?(): boolean;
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
/**
 * The index of the group id in a record header. Record headers share their field indices with messages, and the group
 * id takes the index that a message uses for its sender.
 */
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
