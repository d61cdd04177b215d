/**
 * A slot's value that has been written just past the end of the WAL (staged) while the Paxos core decides whether to
 * persist it. The value was either built there as a batch, or copied there from a peer's frame and then checksummed
 * (rule S24). If the core does not persist the value, the next value overwrites it.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { LogPosition } from '../../base/types.ts';
import { bytesOfValue, M_VALUE_CRC, M_VALUE_LENGTH } from '../../paxos/message.ts';
import type { BulkCopy } from '../../platform/memory/bulk-copy.ts';
import { ENTRY_HEADER_BYTES, ENTRY_VALUE_LENGTH_WORD } from '../../storage/wal/format.ts';
import type { Wal } from '../../storage/wal/wal.ts';

export class StagedValue {
  readonly #bulk: BulkCopy;
  #log: Wal = undefined as unknown as Wal;
  /** The byte offset of the value in the WAL's staging area, or -1 if no value is staged. */
  #offset = -1;
  #length = 0;

  constructor(bulk: BulkCopy) {
    this.#bulk = bulk;
  }

  attachLog(log: Wal): void {
    this.#log = log;
  }

  /**
   * Makes the `length` bytes that the caller has written at `offset` of the WAL's staging area the staged value.
   * Returns their checksum.
   */
  set(offset: number, length: number): number {
    assert(offset >= 0 && length > 0, 'a staged value must have an offset and a length');
    this.#offset = offset;
    this.#length = length;
    return this.#bulk.crc32c(this.#log.stagedBytes, offset, length);
  }

  clear(): void {
    this.#offset = -1;
  }

  /** Returns true if a value of `length` bytes is staged. */
  has(length: number): boolean {
    return this.#offset >= 0 && this.#length === length;
  }

  /**
   * Copies the value of a peer's message into the WAL's staging area. Returns false if the WAL has no space or the
   * checksum is wrong.
   */
  copyIn(bytes: Uint8Array, offset: number, message: Float64Array): boolean {
    const length = bytesOfValue(message[M_VALUE_LENGTH]);
    assert(this.#offset < 0, 'only one value may be staged at a time');
    if (length === 0) return true;
    const at = this.#log.stage(length);
    if (at < 0) return false;
    this.#bulk.copy(bytes, offset, this.#log.stagedBytes, at, length);
    if (this.#bulk.crc32c(this.#log.stagedBytes, at, length) !== message[M_VALUE_CRC]) return false;
    this.#offset = at;
    this.#length = length;
    return true;
  }

  /**
   * Returns true if the value in the WAL record at `position` equals the staged value byte for byte (rule S3). Position
   * 0 means that there is no record.
   */
  equalsRecord(position: LogPosition): boolean {
    if (position === 0 || this.#offset < 0) return false;
    const log = this.#log;
    log.locate(position);
    if (bytesOfValue(log.readWords[(log.readOffset >> 2) + ENTRY_VALUE_LENGTH_WORD]) !== this.#length) return false;
    const recorded = log.readOffset + ENTRY_HEADER_BYTES;
    return this.#bulk.equal(log.readBytes, recorded, log.stagedBytes, this.#offset, this.#length);
  }
}
