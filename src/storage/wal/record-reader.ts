/**
 * Finds a record by its position, either in the in-memory tail or by reading it from the device.
 *
 *   locate(position) ──resident──▶ chunk of the TailCache
 *                    ──evicted───▶ BlockCache, or else WalDevice.read ──▶ both checksums verified
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { align } from '../../base/bits.ts';
import type { Checksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES, VALUE_BYTES_MAX } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { alignedMemory } from '../../platform/memory/aligned-memory.ts';
import { BlockCache, CACHE_BLOCK_BYTES } from './block-cache.ts';
import { ENTRY_ALIGNMENT, ENTRY_HEADER_BYTES, ENTRY_SIZE_WORD, ENTRY_VALUE_CRC_WORD } from './format.ts';
import { isRecordHeaderValid } from './headers.ts';
import type { TailCache } from './tail-cache.ts';
import type { WalDevice } from './wal.ts';

/**
 * The size of the buffer for reading a record from disk. Reads cover whole disk blocks, so the buffer fits the largest
 * record even if that record starts in the middle of a block.
 */
const SCRATCH_BYTES = align(ENTRY_HEADER_BYTES + VALUE_BYTES_MAX, LOG_BLOCK_BYTES) + LOG_BLOCK_BYTES;
/**
 * `locate` reads a whole block after this many misses in it, as happens during a replay. Reading one at every miss would
 * multiply the cost of a group whose records are far apart.
 */
const SEQUENTIAL_MISSES = 3;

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
  /** Undefined if the device cannot read blocks. */
  readonly #cache: BlockCache | undefined;
  #missedBlock = -1;
  #misses = 0;

  constructor(device: WalDevice, store: TailCache, checksum: Checksum) {
    const memory = alignedMemory(SCRATCH_BYTES);
    this.#device = device;
    this.#store = store;
    this.#checksum = checksum;
    this.#cache = device.readBlock === undefined ? undefined : new BlockCache(device, store, checksum);
    this.#scratchBytes = new Uint8Array(memory, 0, memory.byteLength);
    this.#scratchWords = new Int32Array(memory, 0, memory.byteLength / 4);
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

  /** See `Wal.isLoaded`. */
  isLoaded(position: LogPosition): boolean {
    const cache = this.#cache;
    if (cache === undefined || this.#store.isResident(position)) return true;
    if (!cache.has(position)) return false;
    const offset = cache.find(position);
    // If the header is unreadable or damaged, `locate` reports that.
    if (offset < 0 || !isRecordHeaderValid(cache.words, offset >> 2, position)) return true;
    const size = cache.words[(offset >> 2) + ENTRY_SIZE_WORD];
    for (let at = cache.available; at < size; at += CACHE_BLOCK_BYTES) {
      if (!cache.has(position + at)) return false;
      cache.find(position + at);
    }
    return true;
  }

  readAhead(): number {
    return this.#cache === undefined ? 0 : this.#cache.load();
  }

  /** Finds a record that has left the in-memory tail, and verifies its checksums. */
  #readBack(position: LogPosition): void {
    if (!this.#findCached(position)) this.#readFromDevice(position);
    const { offset } = this;
    const size = this.words[(offset >> 2) + ENTRY_SIZE_WORD];
    const valueBytes = size - ENTRY_HEADER_BYTES;
    if (valueBytes === 0) return;
    const crc = this.#checksum.crc32c(this.bytes, offset + ENTRY_HEADER_BYTES, valueBytes, 0);
    if (crc !== this.words[(offset >> 2) + ENTRY_VALUE_CRC_WORD]) this.#refuse(position);
  }

  /** Returns false unless the cache has the whole record. */
  #findCached(position: LogPosition): boolean {
    const cache = this.#cache;
    if (cache === undefined) return false;
    if (cache.find(position) < 0 && this.#isSequential(position)) cache.loadNow(position);
    const offset = cache.find(position);
    if (offset < 0 || cache.available < ENTRY_HEADER_BYTES) return false;
    if (!isRecordHeaderValid(cache.words, offset >> 2, position)) return false;
    const size = cache.words[(offset >> 2) + ENTRY_SIZE_WORD];
    if (size > cache.available) return this.#join(cache, position, size);
    this.bytes = cache.bytes;
    this.words = cache.words;
    this.offset = offset;
    return true;
  }

  /** Counts a cache miss, and returns true if it is at least the SEQUENTIAL_MISSES-th in a row in one block. */
  #isSequential(position: LogPosition): boolean {
    const block = Math.floor(position / CACHE_BLOCK_BYTES);
    this.#misses = block === this.#missedBlock ? this.#misses + 1 : 1;
    this.#missedBlock = block;
    return this.#misses >= SEQUENTIAL_MISSES;
  }

  /** Copies a record that spans several blocks into the scratch buffer. Returns false if a part is not cached. */
  #join(cache: BlockCache, position: LogPosition, size: number): boolean {
    for (let done = 0; done < size;) {
      const offset = cache.find(position + done);
      if (offset < 0) return false;
      const count = Math.min(cache.available, size - done);
      // reason: only one record per block spans the block's end.
      this.#scratchBytes.set(cache.bytes.subarray(offset, offset + count), done);
      done += count;
    }
    this.#useScratch(0);
    return true;
  }

  /** The disk block with the record's header is read first, because the header gives the record's size. */
  #readFromDevice(position: LogPosition): void {
    const offset = position % LOG_BLOCK_BYTES;
    const block = position - offset;
    this.#useScratch(offset);
    this.#device.read(block, this.bytes, 0, LOG_BLOCK_BYTES);
    if (!isRecordHeaderValid(this.words, offset >> 2, position)) this.#refuse(position);
    const size = this.words[(offset >> 2) + ENTRY_SIZE_WORD];
    const end = align(offset + size, LOG_BLOCK_BYTES);
    if (end > LOG_BLOCK_BYTES) {
      this.#device.read(block + LOG_BLOCK_BYTES, this.bytes, LOG_BLOCK_BYTES, end - LOG_BLOCK_BYTES);
    }
    this.#cache?.onSingleRead(position, size);
  }

  #useScratch(offset: number): void {
    this.bytes = this.#scratchBytes;
    this.words = this.#scratchWords;
    this.offset = offset;
  }

  #refuse(position: LogPosition): never {
    throw new SynodError(
      'ERR_SYNOD_LOG_DAMAGED',
      `The log is damaged: the record at position ${position} does not match its checksums. Check the disk, ` +
        'and replace the replica if the error persists.',
    );
  }
}
