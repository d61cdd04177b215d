/**
 * Finds a record by its position, either in the in-memory tail or by reading it from the device.
 *
 *   locate(position) ──resident──▶ chunk of the TailCache
 *                    ──evicted───▶ WalDevice.read ──▶ scratch buffer, both checksums verified
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { align } from '../../base/bits.ts';
import type { Checksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES, VALUE_BYTES_MAX } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { alignedMemory } from '../../platform/memory/aligned-memory.ts';
import { ENTRY_ALIGNMENT, ENTRY_HEADER_BYTES, ENTRY_SIZE_WORD, ENTRY_VALUE_CRC_WORD } from './format.ts';
import { isRecordHeaderValid } from './headers.ts';
import type { TailCache } from './tail-cache.ts';
import type { WalDevice } from './wal.ts';

/**
 * The size of the buffer for reading a record from disk. Reads cover whole disk blocks, so the buffer fits the largest
 * record even if that record starts in the middle of a block.
 */
const SCRATCH_BYTES = align(ENTRY_HEADER_BYTES + VALUE_BYTES_MAX, LOG_BLOCK_BYTES) + LOG_BLOCK_BYTES;

export class RecordReader {
  /** The memory that holds the most recently located record. `offset` is the offset of its header. */
  bytes: Uint8Array;
  words: Int32Array;
  offset = 0;
  readonly #device: WalDevice;
  readonly #store: TailCache;
  readonly #checksum: Checksum;
  readonly #scratchBytes: Uint8Array;
  readonly #scratchWords: Int32Array;

  constructor(device: WalDevice, store: TailCache, checksum: Checksum) {
    const memory = alignedMemory(SCRATCH_BYTES);
    this.#device = device;
    this.#store = store;
    this.#checksum = checksum;
    this.#scratchBytes = new Uint8Array(memory);
    this.#scratchWords = new Int32Array(memory);
    checksum.attach(this.#scratchBytes);
    this.bytes = this.#scratchBytes;
    this.words = this.#scratchWords;
  }

  locate(position: LogPosition): void {
    assert(position % ENTRY_ALIGNMENT === 0, 'a record must be aligned to 64 bytes');
    if (this.#store.isResident(position)) {
      const chunk = this.#store.chunkOf(position);
      this.bytes = this.#store.bytes[chunk];
      this.words = this.#store.words[chunk];
      this.offset = position % LOG_SEGMENT_BYTES;
    } else {
      this.#readBack(position);
    }
    assert(
      this.words[(this.offset >> 2) + ENTRY_SIZE_WORD] >= ENTRY_HEADER_BYTES,
      'a record must start at the position',
    );
  }

  /**
   * Reads a record from the device and verifies its checksums. The disk block with the record's header is read first,
   * because the header gives the record's size.
   */
  #readBack(position: LogPosition): void {
    const offset = position % LOG_BLOCK_BYTES;
    const block = position - offset;
    this.bytes = this.#scratchBytes;
    this.words = this.#scratchWords;
    this.offset = offset;
    this.#device.read(block, this.bytes, 0, LOG_BLOCK_BYTES);
    if (!isRecordHeaderValid(this.words, offset >> 2, position)) this.#refuse(position);
    const size = this.words[(offset >> 2) + ENTRY_SIZE_WORD];
    const end = align(offset + size, LOG_BLOCK_BYTES);
    if (end > LOG_BLOCK_BYTES) {
      this.#device.read(block + LOG_BLOCK_BYTES, this.bytes, LOG_BLOCK_BYTES, end - LOG_BLOCK_BYTES);
    }
    const valueBytes = size - ENTRY_HEADER_BYTES;
    if (valueBytes === 0) return;
    const crc = this.#checksum.crc32c(this.bytes, offset + ENTRY_HEADER_BYTES, valueBytes, 0);
    if (crc !== this.words[(offset >> 2) + ENTRY_VALUE_CRC_WORD]) this.#refuse(position);
  }

  #refuse(position: LogPosition): never {
    throw new SynodError(
      'ERR_SYNOD_LOG_DAMAGED',
      `The log is damaged: the record at position ${position} does not match its checksums. Check the disk, ` +
        'and replace the replica if the error persists.',
    );
  }
}
