/**
 * Loads one WAL segment for recovery and parses its submissions (batches of records that were written to the device as
 * one). A submission is valid only if its own header, all of its record headers and all of its values are valid.
 *
 *   SegmentReader ──read, 1 MiB at a time──▶ SegmentScan ──submissionAt(offset)──▶ recovery
 */
import { assert } from '../../base/assert.ts';
import { align, lowWord } from '../../base/bits.ts';
import type { Checksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { bytesOfValue } from '../../paxos/message.ts';
import * as layout from './format.ts';
import {
  emptyRecord,
  isRecordHeaderValid,
  isSubmissionHeaderValid,
  kindHasValue,
  readPair,
  readRecordHeader,
  readSegmentHeader,
  type SegmentHeader,
} from './headers.ts';
import type { SegmentReader } from './segment-reader.ts';
import type { RecoveredRecord } from './wal.ts';

/** The size of a read, large enough for sequential disk throughput. */
const READ_BYTES = 1 << 20;

/** Receives a recovered record, whose header is at `offset` of `bytes`. The memory is reused after the call. */
export type RecordVisitor = (record: RecoveredRecord, bytes: Uint8Array, words: Int32Array, offset: number) => void;

/** A submission (one write to the WAL device, holding a batch of records) that was found at a block boundary. */
export interface SubmissionView {
  offset: number;
  /** The size of the write in bytes, without the padding up to the next disk block. */
  size: number;
  serial: number;
  incarnation: number;
  floor: number;
  records: number;
  /** The position of the oldest segment that the WAL must still have, or undefined if the writer did not record it. */
  start: LogPosition | undefined;
  /** False if the header of this batch is valid but one of its records is not. */
  isWhole: boolean;
}

export class SegmentScan {
  /** Position of the loaded segment's first byte. */
  base: LogPosition = -1;
  readonly #reader: SegmentReader;
  readonly #checksum: Checksum;
  readonly #header = new Int32Array(layout.SEGMENT_HEADER_BYTES / 4);
  /**
   * The buffer that holds the loaded segment. Unless the caller supplied it, it grows to the size of the largest
   * segment so far, so short WALs need little memory.
   */
  #bytes: Uint8Array = new Uint8Array(0);
  #words: Int32Array = new Int32Array(0);
  readonly #record = emptyRecord();
  #size = 0;
  #loaded = 0;
  /** The offsets of the loaded segment's unreadable blocks. */
  readonly #unreadable = new Set<number>();
  readonly #onLoaded: (bytes: number) => void;
  readonly #lent: SharedArrayBuffer | undefined;
  #scanned = 0;

  /**
   * `onLoaded` is called with the number of bytes read so far from all segments. `lent` is an optional read buffer of
   * LOG_SEGMENT_BYTES, which nothing else may use during the scan.
   */
  constructor(
    reader: SegmentReader,
    checksum: Checksum,
    onLoaded: (bytes: number) => void = () => {},
    lent?: SharedArrayBuffer,
  ) {
    this.#onLoaded = onLoaded;
    this.#lent = lent;
    this.#reader = reader;
    this.#checksum = checksum;
  }

  /** Returns a segment's header, or undefined if it has no valid one. The segment is not loaded. */
  headerOf(base: LogPosition): SegmentHeader | undefined {
    if (this.#reader.sizeOf(base) < layout.SEGMENT_HEADER_BYTES) return undefined;
    const bytes = new Uint8Array(this.#header.buffer);
    return this.#reads(base, 0, bytes, 0, layout.SEGMENT_HEADER_BYTES) ? readSegmentHeader(this.#header) : undefined;
  }

  /** Selects the segment to scan. Its bytes are read on demand. */
  load(base: LogPosition): void {
    if (this.base === base) return;
    this.#size = Math.min(this.#reader.sizeOf(base), LOG_SEGMENT_BYTES);
    this.#loaded = 0;
    this.#unreadable.clear();
    if (this.#size > this.#bytes.length) this.#grow();
    this.base = base;
  }

  #grow(): void {
    this.close();
    const room = align(Math.max(READ_BYTES / 16, this.#size), LOG_BLOCK_BYTES);
    const memory = this.#lent ?? new SharedArrayBuffer(Math.min(LOG_SEGMENT_BYTES, room));
    assert(memory.byteLength >= this.#size, 'a segment must fit in the read buffer');
    this.#bytes = new Uint8Array(memory, 0, memory.byteLength);
    this.#words = new Int32Array(memory, 0, memory.byteLength / 4);
    this.#checksum.attach(this.#bytes);
  }

  /** Releases the buffer. `load` makes the scan usable again. */
  close(): void {
    this.base = -1;
    this.#checksum.detach(this.#bytes);
    this.#bytes = new Uint8Array(0);
  }

  /** The size of the loaded segment. */
  get size(): number {
    return this.#size;
  }

  /**
   * Returns the submission (batch of records) that starts at `offset`, a multiple of LOG_BLOCK_BYTES, or undefined if
   * no valid submission header is there.
   */
  submissionAt(offset: number): SubmissionView | undefined {
    const view = this.uncheckedAt(offset);
    if (view !== undefined) view.isWhole = this.#areRecordsWhole(view);
    return view;
  }

  /** Like `submissionAt`, but checks only the header, and leaves `isWhole` false. */
  uncheckedAt(offset: number): SubmissionView | undefined {
    assert(offset % LOG_BLOCK_BYTES === 0, 'a submission must start at a block boundary');
    if (!this.#ensure(offset + layout.SUBMISSION_HEADER_BYTES)) return undefined;
    const index = offset >> 2;
    if (!isSubmissionHeaderValid(this.#words, index, this.base + offset)) return undefined;
    const start = this.#words[index + layout.SUBMISSION_START_WORD] >>> 0;
    return {
      offset,
      size: this.#words[index + layout.SUBMISSION_SIZE_WORD],
      serial: readPair(this.#words, index + layout.SUBMISSION_SERIAL_WORD),
      incarnation: readPair(this.#words, index + layout.SUBMISSION_INCARNATION_WORD),
      floor: readPair(this.#words, index + layout.SUBMISSION_FLOOR_WORD),
      records: this.#words[index + layout.SUBMISSION_RECORDS_WORD],
      start: start === 0 ? undefined : (start - 1) * LOG_SEGMENT_BYTES,
      isWhole: false,
    };
  }

  /**
   * Passes the records of a complete submission (device write) to `visitor`. KIND_FLOOR records, which mark how much of
   * the WAL was durable, are skipped unless they also carry a checkpoint of the reply digest (the running hash of a
   * state machine's replies).
   */
  visit(view: SubmissionView, visitor: RecordVisitor): void {
    assert(view.isWhole, 'only complete submissions may be visited');
    let at = view.offset + layout.SUBMISSION_HEADER_BYTES;
    for (let left = view.records; left > 0; left--) {
      readRecordHeader(this.#words, at >> 2, this.base + at, this.#record);
      const size = this.#words[(at >> 2) + layout.ENTRY_SIZE_WORD];
      if (this.#record.kind !== layout.KIND_FLOOR || this.#record.slot > 0)
        visitor(this.#record, this.#bytes, this.#words, at);
      at += align(size, layout.ENTRY_ALIGNMENT);
    }
  }

  /**
   * Returns true if the disk block at `offset` appears to hold data, judging by whether its first four bytes are
   * nonzero.
   */
  hasBytesAt(offset: number): boolean {
    return this.#ensure(offset + 4) && this.#words[offset >> 2] !== 0;
  }

  /**
   * Returns true if the disk failed to read a block in the given range. A read error always counts as damage, never as
   * a torn write.
   */
  isUnreadable(offset: number, size: number): boolean {
    assert(offset % LOG_BLOCK_BYTES === 0, 'reads must be block-aligned');
    for (
      let at = offset;
      at < offset + size && this.#ensure(Math.min(at + LOG_BLOCK_BYTES, this.#size));
      at += LOG_BLOCK_BYTES
    )
      if (this.#unreadable.has(at)) return true;
    return false;
  }

  #areRecordsWhole(view: SubmissionView): boolean {
    const end = view.offset + view.size;
    if (!this.#ensure(end)) return false;
    let at = view.offset + layout.SUBMISSION_HEADER_BYTES;
    for (let left = view.records; left > 0; left--) {
      if (at + layout.ENTRY_HEADER_BYTES > end) return false;
      const index = at >> 2;
      if (!isRecordHeaderValid(this.#words, index, this.base + at)) return false;
      if (this.#words[index + layout.ENTRY_INCARNATION_WORD] !== lowWord(view.incarnation)) return false;
      const size = this.#words[index + layout.ENTRY_SIZE_WORD];
      if (at + size > end || !this.#isValueWhole(at)) return false;
      at += align(size, layout.ENTRY_ALIGNMENT);
    }
    return at === end;
  }

  #isValueWhole(at: number): boolean {
    const index = at >> 2;
    if (!kindHasValue(this.#words[index + layout.ENTRY_KIND_WORD] & 255)) return true;
    const length = bytesOfValue(this.#words[index + layout.ENTRY_VALUE_LENGTH_WORD]);
    const crc = this.#checksum.crc32c(this.#bytes, at + layout.ENTRY_HEADER_BYTES, length, 0);
    return crc === this.#words[index + layout.ENTRY_VALUE_CRC_WORD];
  }

  /** Reads the segment into the buffer up to the offset `end`. Returns false if the segment is shorter than that. */
  #ensure(end: number): boolean {
    if (end > this.#size) return false;
    while (this.#loaded < end) {
      const size = Math.min(READ_BYTES, this.#size - this.#loaded);
      if (!this.#reads(this.base, this.#loaded, this.#bytes, this.#loaded, size)) this.#readBlocks(size);
      this.#loaded += size;
      this.#scanned += size;
      this.#onLoaded(this.#scanned);
    }
    return true;
  }

  /** Reads block by block after a media error, so that only the unreadable blocks are lost. */
  #readBlocks(size: number): void {
    for (let at = this.#loaded; at < this.#loaded + size; at += LOG_BLOCK_BYTES) {
      const length = Math.min(LOG_BLOCK_BYTES, this.#size - at);
      if (this.#reads(this.base, at, this.#bytes, at, length)) continue;
      this.#bytes.fill(0, at, at + length);
      this.#unreadable.add(at);
    }
  }

  /** Reads a range of a segment into `target`. Returns false on a media error (EIO), and throws any other error. */
  #reads(base: LogPosition, offset: number, target: Uint8Array, targetOffset: number, size: number): boolean {
    try {
      this.#reader.read(base, offset, target, targetOffset, size);
      return true;
    } catch (error) {
      if (error instanceof SynodError && (error.cause as NodeJS.ErrnoException | undefined)?.code === 'EIO')
        return false;
      throw error;
    }
  }
}
