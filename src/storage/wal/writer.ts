/**
 * A worker's WAL on a durable device. It collects records into submissions (batches that are written to the device as
 * one) in the in-memory tail of the WAL, hands them to the device, and tracks the position up to which the WAL is
 * durable.
 *
 *   stage, append ──▶ open submission ──close──▶ SubmissionQueue ──submit──▶ WalDevice
 *                     (TailCache chunk)                          ◀──poll── durable count
 *
 * A submission starts on a new disk block, is padded to the device's write unit, and never changes once the device has
 * it (rule S11). It gathers records until `submit` finds the device ready, it reaches SUBMISSION_BYTES_MAX, or its
 * segment file ends. A segment is opened before its first submission, and the next segment is requested when the
 * current one is half full (segment-opener.ts). Offsets within a segment are small integers; values that may exceed
 * 2^31 are kept in the typed array `#numbers`, so that V8 does not allocate them on the heap.
 * @hot
 */

import { assert, CONTRACTS, ensures, requires } from '../../base/assert.ts';
import { align, highWord, lowWord } from '../../base/bits.ts';
import type { Checksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import {
  ENTRY_RESERVE_BYTES,
  LOG_BLOCK_BYTES,
  LOG_SEGMENT_BYTES,
  SUBMISSION_BYTES_MAX,
  VALUE_BYTES_MAX,
} from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { bytesOfValue, M_KIND, M_VALUE_CRC, M_VALUE_LENGTH } from '../../paxos/message.ts';
import { ENTRY_ALIGNMENT, ENTRY_HEADER_BYTES, KIND_FLOOR, SUBMISSION_HEADER_BYTES } from './format.ts';
import {
  kindHasValue,
  PLACE_FIELDS,
  PLACE_FLOOR,
  PLACE_INCARNATION,
  PLACE_POSITION,
  PLACE_SERIAL,
  PLACE_START,
  writeRecordHeader,
  writeSubmissionHeader,
} from './headers.ts';
import { RecordReader } from './record-reader.ts';
import { FIRST_STEP_BYTES, FIRST_VALUES_END, GROW_OFFSET, type Incarnation, SegmentOpener } from './segment-opener.ts';
import { SubmissionQueue } from './submission-queue.ts';
import type { TailCache } from './tail-cache.ts';
import { HEADER_FIELDS, type Wal, type WalDevice } from './wal.ts';

export interface LogStart extends Incarnation {
  /** The start position of the first segment that this writer fills. */
  base: LogPosition;
  /** The start position of the oldest segment on disk. It equals `base` if the disk has no segment yet. */
  firstBase: LogPosition;
  /**
   * Once a segment is filled to this offset, the writer starts opening the next segment. The space after the offset
   * serves as a reserve if the disk turns out to be full (rule S14).
   */
  aheadOffset: number;
  /** Shortens the file of a segment that has ended early. */
  trim?: ((base: LogPosition, usedBytes: number) => void) | undefined;
}

/** Indices into `#numbers`, the Float64Array that holds the writer's WAL positions and large counters. */
const SEGMENT_BASE = 0;
const DURABLE = 1;
/** The index of the entry that holds the serial number of the last write that the device accepted. */
const SERIAL = 2;
/** The index of the entry that holds the WAL position of the most recently appended record. */
const APPENDED = 3;
/** The index of the entry that holds the WAL position at which the oldest retained segment starts. */
const FIRST = 4;
/** The START field (format.ts) of every submission that reaches the position at ANNOUNCED_AT. */
const ANNOUNCED = 5;
const ANNOUNCED_AT = 6;
/** The position of the first submission that carries the current START field. */
const STATED_AT = 7;
const NUMBERS = 8;

/**
 * An offset near the end of a segment. A record that ends at least `reserveBytes` before this offset fits in the
 * current segment regardless of padding, so `#findRoom` need not check whether the next segment is available.
 */
const NEAR_END = LOG_SEGMENT_BYTES - LOG_BLOCK_BYTES - SUBMISSION_HEADER_BYTES;

/**
 * When the disk has no space for another segment, records with values are still accepted until the current segment is
 * filled to this multiple of `aheadOffset` (by default half a segment), so that commands in flight complete. The rest
 * of the segment is kept for Paxos hard state, such as promises (rule S14).
 */
const LAST_VALUES = 1.5;

/**
 * Means "no offset". `#open` has this value while no batch of records is being collected, and `#staged` while no space
 * is reserved for a value.
 */
const NONE = -1;

export class WalWriter implements Wal {
  readonly device: WalDevice;
  readonly incarnation: number;
  reserveBytes = ENTRY_RESERVE_BYTES;
  readonly #checksum: Checksum;
  readonly #store: TailCache;
  readonly #numbers = new Float64Array(NUMBERS);
  readonly #queue = new SubmissionQueue();
  readonly #reader: RecordReader;
  readonly #opener: SegmentOpener;
  readonly #aheadOffset: number;
  readonly #unitBytes: number;
  readonly #floorHeader = new Float64Array(HEADER_FIELDS);
  readonly #place = new Float64Array(PLACE_FIELDS);
  #deviceCount = 0;

  /**
   * The number of the segment being filled, the index of the memory chunk that buffers it, and the offset of its next
   * free byte.
   */
  #segment = 0;
  #chunk = 0;
  #offset = LOG_BLOCK_BYTES;
  /**
   * The segment offset at which the batch of records that is being collected for the next device write starts, and the
   * number of records in that batch.
   */
  #open = NONE;
  #openRecords = 0;
  /**
   * The segment offset that `stage` reserved for the next record (NONE if nothing is reserved), and the number of bytes
   * reserved for that record's value.
   */
  #staged = NONE;
  #stagedRoom = 0;
  /**
   * True if a record has been appended since `writeFloor` last wrote a floor record, which states that all earlier
   * records are durable.
   */
  #owesFloor = false;
  readonly #start: LogStart;
  /** The segment that has ended early, until its file is shortened. */
  #ended: { base: LogPosition; usedBytes: number } | undefined = undefined;

  constructor(device: WalDevice, store: TailCache, checksum: Checksum, start: LogStart) {
    assert(start.incarnation > 0, 'a log incarnation must be at least 1');
    assert(start.cut <= start.base, 'the cut must precede the first segment of the incarnation');
    this.device = device;
    this.incarnation = start.incarnation;
    this.#start = start;
    this.#store = store;
    this.#checksum = checksum;
    this.#deviceCount = device.durableCount();
    this.#reader = new RecordReader(device, store, checksum);
    this.#opener = new SegmentOpener(device, start);
    this.#aheadOffset = start.aheadOffset;
    this.#unitBytes = device.unitBytes ?? LOG_BLOCK_BYTES;
    this.#floorHeader[M_KIND] = KIND_FLOOR;
    this.#place[PLACE_INCARNATION] = start.incarnation;
    this.#segment = start.base / LOG_SEGMENT_BYTES;
    this.#numbers[SEGMENT_BASE] = start.base;
    this.#numbers[FIRST] = start.firstBase;
    this.#place[PLACE_START] = start.firstBase / LOG_SEGMENT_BYTES + 1;
    this.#numbers[DURABLE] = start.base + LOG_BLOCK_BYTES;
    this.#chunk = store.enter(start.base, start.base);
  }

  /**
   * Opens the first new segment and waits until its header, which records where the recovered data ends, is durable.
   * Call it before any write is submitted (rule S11).
   */
  open(): void {
    this.#opener.openFirst(this.#numbers[SEGMENT_BASE]);
  }

  get isFull(): boolean {
    return this.#opener.isFull;
  }

  tick(): void {
    this.#opener.tick();
    this.#trimEnded();
  }

  endSegment(): boolean {
    const base = this.#numbers[SEGMENT_BASE];
    if (this.#ended !== undefined || this.#opener.isFull || this.device.error() !== 0) return false;
    // Segments are opened in order, and recovery requires a write in each.
    if (this.#opener.openedSegment < this.#segment) return false;
    if (this.appendedPosition === base + LOG_BLOCK_BYTES) this.append(this.#floorHeader);
    const next = base + LOG_SEGMENT_BYTES;
    const isReady = this.#opener.ensure(next) && this.#store.canEnter(next, this.#numbers[DURABLE]);
    if (isReady) {
      this.#close();
      this.#ended = { base, usedBytes: this.#offset }; // reason: a segment ends early about once an hour
      this.#enterNext();
      this.append(this.#floorHeader);
    }
    this.submit(false);
    return isReady;
  }

  /** Recovery accepts a shortened segment only if a later one has a write. */
  #trimEnded(): void {
    const ended = this.#ended;
    if (ended === undefined || this.#numbers[DURABLE] <= ended.base + LOG_SEGMENT_BYTES) return;
    this.#ended = undefined;
    this.#start.trim?.(ended.base, ended.usedBytes);
  }

  /**
   * The WAL position just after the last appended record. If `stage` has begun a new batch that has no record yet, the
   * header of that batch is not counted.
   */
  get appendedPosition(): LogPosition {
    const end = this.#open !== NONE && this.#openRecords === 0 ? this.#open : this.#offset;
    return this.#numbers[SEGMENT_BASE] + end;
  }

  get submissions(): number {
    return this.#numbers[SERIAL];
  }

  get durablePosition(): LogPosition {
    return this.#numbers[DURABLE];
  }

  get stagedBytes(): Uint8Array {
    return this.#store.bytes[this.#chunk];
  }

  get stagedWords(): Int32Array {
    return this.#store.words[this.#chunk];
  }

  get readBytes(): Uint8Array {
    return this.#reader.bytes;
  }

  get readWords(): Int32Array {
    return this.#reader.words;
  }

  get readOffset(): number {
    return this.#reader.offset;
  }

  /** True while an appended record is not durable yet. */
  get isBusy(): boolean {
    return this.#openRecords > 0 || this.#queue.waiting > 0 || this.#queue.inFlight > 0;
  }

  /**
   * Reserves space for the value of the next record. Calling `submit`, or appending a record without a value, cancels
   * the reservation, so the caller must then call `stage` again.
   */
  stage(valueBytes: number): number {
    assert(valueBytes >= 0 && valueBytes <= VALUE_BYTES_MAX, 'a staged value must not exceed VALUE_BYTES_MAX');
    if (this.#opener.isFull && this.#offset > this.#aheadOffset * LAST_VALUES) return -1;
    if (this.#opener.isSmall && this.#offset + valueBytes > FIRST_VALUES_END) {
      // While the segment grows, the value waits in memory.
      if (!this.#opener.grow() && this.#opener.isFull) return -1;
    }
    this.#staged = this.#findRoom(align(ENTRY_HEADER_BYTES + valueBytes, ENTRY_ALIGNMENT), this.reserveBytes);
    if (this.#staged === NONE) return -1;
    this.#stagedRoom = valueBytes;
    if (CONTRACTS) ensures(this.#staged % ENTRY_ALIGNMENT === 0, 'a staged value must be aligned to 64 bytes');
    return this.#staged + ENTRY_HEADER_BYTES;
  }

  /**
   * Appends a record and returns its position. The work is done in `#write`, so that V8 can inline this method and need
   * not allocate the returned number on the heap.
   */
  append(header: Float64Array): LogPosition {
    this.#write(header);
    return this.#numbers[APPENDED];
  }

  #write(header: Float64Array): void {
    const valueBytes = kindHasValue(header[M_KIND]) ? bytesOfValue(header[M_VALUE_LENGTH]) : 0;
    const size = ENTRY_HEADER_BYTES + valueBytes;
    let start = this.#staged;
    if (valueBytes > 0) {
      assert(start !== NONE, 'a value must be staged before it is appended');
      assert(valueBytes <= this.#stagedRoom, 'the value must fit the staged space');
    } else {
      start = this.#findRoom(size, 0);
      if (start === NONE) this.#refuse();
    }
    this.#staged = NONE;
    const bytes = this.#store.bytes[this.#chunk];
    if (CONTRACTS && valueBytes > 0) this.#requireValueCrc(bytes, start + ENTRY_HEADER_BYTES, header);
    const end = start + align(size, ENTRY_ALIGNMENT);
    for (let at = start + size; at < end; at++) bytes[at] = 0;
    const position = this.#numbers[SEGMENT_BASE] + start;
    const words = this.#store.words[this.#chunk];
    const positionLow = lowWord(position);
    writeRecordHeader(words, start >> 2, header, size, lowWord(this.incarnation), positionLow, highWord(position));
    this.#offset = end;
    this.#openRecords++;
    this.#owesFloor = true;
    this.#numbers[APPENDED] = position;
  }

  submit(alone: boolean): number {
    this.#staged = NONE;
    if (this.device.error() !== 0) return 0;
    let submissions = 0;
    if (this.#opener.isSmall && (this.#offset > GROW_OFFSET || this.#opener.isFull)) this.#opener.grow();
    const wantsNext = this.#offset > this.#aheadOffset || (this.#opener.isFull && !this.#opener.isSmall);
    if (wantsNext && this.#opener.openedSegment <= this.#segment) this.#opener.goOn(this.#numbers[SEGMENT_BASE]);
    while (this.#queue.canAccept) {
      if (this.#queue.waiting === 0) {
        if (this.#openRecords === 0 || (this.#queue.inFlight > 0 && this.device.isSerial === true)) break;
        this.#close();
      }
      if (!this.#handOver(alone && this.#queue.waiting === 1 && this.#queue.inFlight === 0)) break;
      submissions++;
    }
    return submissions;
  }

  poll(): boolean {
    const count = this.device.durableCount();
    const fresh = (count - this.#deviceCount) | 0;
    if (fresh === 0) return false;
    assert(
      fresh > 0 && fresh <= this.#queue.inFlight,
      'the device and the writer must agree on the submissions in flight',
    );
    for (let index = 0; index < fresh; index++) {
      const entry = this.#queue.retire();
      const end = align(this.#queue.offsetAt(entry) + this.#queue.sizeAt(entry), LOG_BLOCK_BYTES);
      this.#numbers[DURABLE] = this.#queue.segmentAt(entry) * LOG_SEGMENT_BYTES + end;
    }
    this.#deviceCount = count;
    return true;
  }

  get firstPosition(): LogPosition {
    return this.#numbers[FIRST];
  }

  /** The segment being filled is always kept. */
  announceStart(position: LogPosition): void {
    this.#numbers[ANNOUNCED] = Math.min(Math.floor(position / LOG_SEGMENT_BYTES), this.#segment) + 1;
    this.#numbers[ANNOUNCED_AT] = this.appendedPosition;
  }

  retire(position: LogPosition): number {
    // After a power cut, recovery would report a segment that was removed before its write was durable.
    if (this.#numbers[DURABLE] <= this.#numbers[STATED_AT]) return 0;
    const limit = Math.min(position, (this.#place[PLACE_START] - 1) * LOG_SEGMENT_BYTES);
    let retired = 0;
    this.#trimEnded();
    while (this.#numbers[FIRST] + LOG_SEGMENT_BYTES <= limit) {
      this.#start.rewind?.keepSegment(this.#numbers[FIRST]);
      this.device.retireSegment(this.#numbers[FIRST]);
      this.#numbers[FIRST] += LOG_SEGMENT_BYTES;
      retired += 1;
    }
    return retired;
  }

  locate(position: LogPosition): void {
    if (CONTRACTS) requires(position < this.appendedPosition, 'only appended records can be located');
    this.#reader.locate(position);
  }

  isLoaded(position: LogPosition): boolean {
    return this.#reader.isLoaded(position);
  }

  readAhead(): number {
    return this.#reader.readAhead();
  }

  /**
   * Appends a floor record, which states that everything before it is durable, if the WAL is idle and has grown since
   * the last such record. Recovery can then tell corruption of the last records from a torn write (rule S11). Returns
   * true if a record was appended; the caller must then call `submit`.
   */
  writeFloor(): boolean {
    if (!this.#owesFloor || this.isBusy || this.device.error() !== 0) return false;
    this.append(this.#floorHeader);
    this.#owesFloor = false;
    return true;
  }

  /**
   * Finds space for a record: in the batch that is being collected, in a new batch, or in the next segment. Returns the
   * record's offset in the current memory chunk, or NONE if there is no space. While the next segment cannot be
   * buffered yet, `reserve` bytes stay free at the end of the current segment.
   */
  #findRoom(recordBytes: number, reserve: number): number {
    const isNear = this.#offset + recordBytes > NEAR_END - this.reserveBytes;
    const hasNext =
      isNear && this.#store.canEnter(this.#numbers[SEGMENT_BASE] + LOG_SEGMENT_BYTES, this.#numbers[DURABLE]);
    const limit = hasNext ? LOG_SEGMENT_BYTES : LOG_SEGMENT_BYTES - reserve;
    if (this.#open !== NONE) {
      const end = this.#offset + recordBytes;
      if (end <= limit && end - this.#open <= SUBMISSION_BYTES_MAX) return this.#offset;
    }
    const block = align(this.#offset, LOG_BLOCK_BYTES);
    if (block + SUBMISSION_HEADER_BYTES + recordBytes > limit) {
      if (!hasNext) return NONE;
      this.#close();
      this.#enterNext();
    } else {
      this.#close();
    }
    this.#open = this.#offset;
    this.#offset += SUBMISSION_HEADER_BYTES;
    return this.#offset;
  }

  #enterNext(): void {
    this.#numbers[SEGMENT_BASE] += LOG_SEGMENT_BYTES;
    this.#segment += 1;
    this.#chunk = this.#store.enter(this.#numbers[SEGMENT_BASE], this.#numbers[DURABLE]);
    this.#offset = LOG_BLOCK_BYTES;
  }

  /**
   * Finishes the batch of records that is being collected: pads it with zeros and queues it for the device. An empty
   * batch is discarded.
   */
  #close(): void {
    if (this.#open === NONE) return;
    if (this.#openRecords === 0) {
      this.#offset = this.#open;
    } else {
      const end = align(this.#offset, LOG_BLOCK_BYTES);
      // A loop zeroes the padding, because `fill` writes shared memory with one atomic store per element.
      const words = this.#store.words[this.#chunk];
      const paddedEnd = align(this.#offset, this.#unitBytes) >> 2;
      for (let word = this.#offset >> 2; word < paddedEnd; word++) words[word] = 0;
      this.#queue.push(this.#chunk, this.#open, this.#offset - this.#open, this.#openRecords, this.#segment);
      this.#store.extend(this.#chunk, end);
      this.#offset = end;
    }
    this.#open = NONE;
    this.#openRecords = 0;
  }

  /**
   * Fills in the header of the oldest queued batch of records, and submits the batch to the device. Returns false if
   * the device is busy or the batch's segment is not open yet.
   */
  #handOver(alone: boolean): boolean {
    const entry = this.#queue.first();
    const segment = this.#queue.segmentAt(entry);
    assert(segment <= this.#segment, 'a waiting submission must be in a segment that was entered');
    if (segment > this.#opener.openedSegment && !this.#opener.ensure(segment * LOG_SEGMENT_BYTES)) return false;
    const chunk = this.#queue.chunkAt(entry);
    const offset = this.#queue.offsetAt(entry);
    const size = this.#queue.sizeAt(entry);
    if (this.#opener.isSmall && offset + size > FIRST_STEP_BYTES) return false;
    const place = this.#place;
    place[PLACE_SERIAL] = this.#numbers[SERIAL] + 1;
    place[PLACE_POSITION] = segment * LOG_SEGMENT_BYTES + offset;
    place[PLACE_FLOOR] = this.#numbers[DURABLE];
    if (this.#numbers[ANNOUNCED] > place[PLACE_START] && place[PLACE_POSITION] + size >= this.#numbers[ANNOUNCED_AT]) {
      place[PLACE_START] = this.#numbers[ANNOUNCED];
      this.#numbers[STATED_AT] = place[PLACE_POSITION];
    }
    if (CONTRACTS) requires(place[PLACE_FLOOR] <= place[PLACE_POSITION], 'durable blocks must never be rewritten');
    writeSubmissionHeader(this.#store.words[chunk], offset >> 2, size, this.#queue.recordsAt(entry), place);
    if (!this.device.submit(chunk, offset, align(size, this.#unitBytes), segment, alone)) return false;
    this.#numbers[SERIAL] += 1;
    this.#queue.accept();
    return true;
  }

  #requireValueCrc(bytes: Uint8Array, offset: number, header: Float64Array): void {
    const crc = this.#checksum.crc32c(bytes, offset, bytesOfValue(header[M_VALUE_LENGTH]), 0);
    requires(crc === (header[M_VALUE_CRC] | 0), 'valueCrc must be the checksum of the staged value');
  }

  #refuse(): never {
    if (this.device.error() !== 0) {
      throw new SynodError('ERR_SYNOD_LOG_FAILED', 'The log is closed after a failed write. Restart the replica.');
    }
    throw new SynodError(
      'ERR_SYNOD_FULL',
      'The write buffer of the log is full. Wait until pending writes are durable.',
    );
  }
}
