/**
 * A worker's WAL for durability `memory`. The application thread owns the WAL's memory, so if the worker dies, its
 * replacement finds every vote that was recorded (rule S4). Each segment occupies one chunk of that memory.
 *
 *   chunk     | unused block (the place of a segment header) | record | record | … | SIZE 0: continues in the next chunk
 *
 * Records have the layout of format.ts, except that their incarnation is always 1 and they are not grouped into
 * submissions. A segment is released, and its chunk reused, once the groups' snapshots cover it
 * (replica/worker/wal-truncator.ts). Those snapshots also outlive the worker (storage/snapshot/memory-store.ts).
 * @hot
 */

import { assert } from '../../base/assert.ts';
import { align, highWord, lowWord } from '../../base/bits.ts';
import { SynodError } from '../../base/errors.ts';
import {
  ENTRY_RESERVE_BYTES,
  LOG_BLOCK_BYTES,
  LOG_SEGMENT_BYTES,
  VALUE_BYTES_MAX,
  VOLATILE_FULL_TICKS,
} from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { bytesOfValue, M_KIND, M_VALUE_LENGTH } from '../../paxos/message.ts';
import { ENTRY_ALIGNMENT, ENTRY_HEADER_BYTES, ENTRY_SIZE_WORD } from './format.ts';
import { emptyRecord, isRecordHeaderValid, kindHasValue, readRecordHeader, writeRecordHeader } from './headers.ts';
import type { MemoryChunks } from './memory-chunks.ts';
import type { RecordVisitor } from './segment-scan.ts';
import type { Wal, WalDevice } from './wal.ts';

const INCARNATION = 1;
const NONE = -1;

/** Indices into `#numbers`, the Float64Array that holds this WAL's positions. */
const SEGMENT_BASE = 0;
const DURABLE = 1;
/** The index of the entry that holds the WAL position of the most recently appended record. */
const APPENDED = 2;
const NUMBERS = 3;

export class MemoryWal implements Wal {
  readonly device: WalDevice;
  reserveBytes = ENTRY_RESERVE_BYTES;
  readonly #chunks: MemoryChunks;
  readonly #numbers = new Float64Array(NUMBERS);
  #chunk = 0;
  #offset = LOG_BLOCK_BYTES;
  #staged = NONE;
  #stagedRoom = 0;
  #hasMoved = false;
  /** The number of ticks for which values have been rejected for lack of space. */
  #fullTicks = 0;
  #isRefusing = false;
  #readChunk = 0;
  #readOffset = 0;

  /**
   * Opens the WAL for appending after the last complete record in `chunks`. The existing records are read separately,
   * by `recoverVolatileLog`.
   */
  constructor(device: WalDevice, chunks: MemoryChunks) {
    assert(!device.durable, 'an in-memory log must not have a disk device');
    this.device = device;
    this.#chunks = chunks;
    const end = Math.max(chunks.end, LOG_BLOCK_BYTES);
    this.#chunk = chunks.chunkOf(chunks.last);
    this.#numbers[SEGMENT_BASE] = chunks.last;
    this.#numbers[DURABLE] = end;
    this.#offset = end - chunks.last;
  }

  get appendedPosition(): LogPosition {
    return this.#numbers[SEGMENT_BASE] + this.#offset;
  }

  /** Always 0, because nothing is submitted to a device. */
  get submissions(): number {
    return 0;
  }

  get durablePosition(): LogPosition {
    return this.#numbers[DURABLE];
  }

  get stagedBytes(): Uint8Array {
    return this.#chunks.bytes[this.#chunk];
  }

  get stagedWords(): Int32Array {
    return this.#chunks.words[this.#chunk];
  }

  get readBytes(): Uint8Array {
    return this.#chunks.bytes[this.#readChunk];
  }

  get readWords(): Int32Array {
    return this.#chunks.words[this.#readChunk];
  }

  get readOffset(): number {
    return this.#readOffset;
  }

  /**
   * True if `stage` has rejected values for at least VOLATILE_FULL_TICKS ticks, because the WAL's memory is full and no
   * snapshot has allowed it to be truncated.
   */
  get isFull(): boolean {
    return this.#fullTicks >= VOLATILE_FULL_TICKS;
  }

  /**
   * Reserves space for a value. Appending a record without a value cancels the reservation, so the caller must then
   * call `stage` again.
   */
  stage(valueBytes: number): number {
    assert(valueBytes >= 0 && valueBytes <= VALUE_BYTES_MAX, 'a staged value must not exceed VALUE_BYTES_MAX');
    this.#staged = this.#place(align(ENTRY_HEADER_BYTES + valueBytes, ENTRY_ALIGNMENT), this.reserveBytes);
    this.#isRefusing = this.#staged === NONE;
    if (this.#isRefusing) return -1;
    this.#fullTicks = 0;
    this.#stagedRoom = valueBytes;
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
      start = this.#place(size, 0);
      if (start === NONE) throw new SynodError('ERR_SYNOD_FULL', 'The in-memory log is full. Increase memoryLogBytes.');
    }
    this.#staged = NONE;
    const position = this.#numbers[SEGMENT_BASE] + start;
    const words = this.#chunks.words[this.#chunk];
    writeRecordHeader(words, start >> 2, header, size, INCARNATION, lowWord(position), highWord(position));
    this.#offset = start + align(size, ENTRY_ALIGNMENT);
    // The WAL's end position is advanced only after the record is complete, because a replacement worker recovers
    // everything before that position.
    this.#chunks.end = this.#numbers[SEGMENT_BASE] + this.#offset;
    this.#numbers[APPENDED] = position;
  }

  /** Marks all appended records as durable immediately, because an in-memory WAL has no device to wait for. */
  submit(_alone: boolean): number {
    const appended = this.appendedPosition;
    if (appended === this.#numbers[DURABLE]) return 0;
    this.#numbers[DURABLE] = appended;
    this.#hasMoved = true;
    return 1;
  }

  tick(): void {
    if (this.#isRefusing) this.#fullTicks += 1;
  }

  poll(): boolean {
    const hasMoved = this.#hasMoved;
    this.#hasMoved = false;
    return hasMoved;
  }

  get firstPosition(): LogPosition {
    return this.#chunks.first;
  }

  /** An in-memory WAL has no files that could be deleted. */
  announceStart(): void {}

  /**
   * Releases the segments that lie entirely below `position`, except the one being filled, and returns their number.
   */
  retire(position: LogPosition): number {
    let retired = 0;
    while (this.#chunks.first + LOG_SEGMENT_BYTES <= position && this.#chunks.first < this.#numbers[SEGMENT_BASE]) {
      this.#chunks.retireFirst();
      retired += 1;
    }
    if (retired > 0) {
      this.#isRefusing = false;
      this.#fullTicks = 0;
    }
    return retired;
  }

  locate(position: LogPosition): void {
    assert(position % ENTRY_ALIGNMENT === 0, 'a record must be aligned to 64 bytes');
    assert(position < this.appendedPosition, 'only appended records can be located');
    assert(position >= this.#chunks.first, 'a truncated record cannot be located');
    this.#readChunk = this.#chunks.chunkOf(position);
    this.#readOffset = position % LOG_SEGMENT_BYTES;
    const size = this.readWords[(this.#readOffset >> 2) + ENTRY_SIZE_WORD];
    assert(size >= ENTRY_HEADER_BYTES, 'a record must start at the position');
  }

  isLoaded(): boolean {
    return true;
  }

  readAhead(): number {
    return 0;
  }

  /**
   * Does nothing. A floor record helps recovery to tell corruption from a torn write, and an in-memory WAL has no torn
   * writes.
   */
  writeFloor(): boolean {
    return false;
  }

  /**
   * Returns the offset for a record of `recordBytes`, moving to the next chunk if necessary; NONE if there is no space.
   */
  #place(recordBytes: number, reserve: number): number {
    const hasNext = this.#chunks.hasFree;
    const limit = hasNext ? LOG_SEGMENT_BYTES : LOG_SEGMENT_BYTES - reserve;
    if (this.#offset + recordBytes <= limit) return this.#offset;
    if (!hasNext) return NONE;
    if (this.#offset < LOG_SEGMENT_BYTES) this.stagedWords[(this.#offset >> 2) + ENTRY_SIZE_WORD] = 0;
    this.#chunk = this.#chunks.enterNext();
    this.#numbers[SEGMENT_BASE] = this.#chunks.last;
    this.#offset = LOG_BLOCK_BYTES;
    return this.#offset;
  }
}

export interface VolatileRecovery {
  records: number;
  /** The number of WAL bytes that recovery read. */
  bytes: number;
}

/** Visits the records that the previous worker left in the chunks. Throws if a record header fails its checksum. */
export function recoverVolatileLog(chunks: MemoryChunks, visitor: RecordVisitor): VolatileRecovery {
  const { end, first } = chunks;
  const record = emptyRecord();
  let records = 0;
  let position = first + LOG_BLOCK_BYTES;
  while (position < end) {
    const chunk = chunks.chunkOf(position);
    const offset = position % LOG_SEGMENT_BYTES;
    const words = chunks.words[chunk];
    const size = words[(offset >> 2) + ENTRY_SIZE_WORD];
    if (offset === 0) {
      position += LOG_BLOCK_BYTES;
    } else if (size === 0) {
      position += LOG_SEGMENT_BYTES - offset;
    } else {
      if (!isRecordHeaderValid(words, offset >> 2, position)) {
        throw new SynodError(
          'ERR_SYNOD_LOG_DAMAGED',
          `The in-memory log is damaged at position ${position}. Restart the process.`,
        );
      }
      readRecordHeader(words, offset >> 2, position, record);
      visitor(record, chunks.bytes[chunk], words, offset);
      records++;
      position += align(size, ENTRY_ALIGNMENT);
    }
  }
  return { records, bytes: end - first };
}
