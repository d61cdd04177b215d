/**
 * Caches large blocks of the segments that have left the in-memory tail, so that old records are read sequentially.
 *
 *   has(position) ── miss ──▶ wanted ── load(), once per iteration ──▶ WalDevice.readBlock, on another thread ──▶ cached
 *
 * One block is read at a time, the lowest wanted one first. All groups of a WAL thus advance through it together and
 * share each block. A cached block never changes, because its segment is complete.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { Checksum } from '../../base/crc32c.ts';
import type { LogPosition } from '../../base/types.ts';
import type { TailCache } from './tail-cache.ts';
import { READ_PENDING, type WalDevice } from './wal.ts';

export const CACHE_BLOCK_BYTES = 1 << 19;
const BLOCKS = 16;
/**
 * A block whose read failed is dropped, and so read again, after this many records were read singly instead. Counting
 * reads that succeeded keeps a block that always fails from being retried in a loop.
 */
export const RETRY_READS = 16;
const NONE = -1;

export class BlockCache {
  /** The memory of all cached blocks. It is allocated on first use, because most WALs never read an old record. */
  bytes: Uint8Array = new Uint8Array(0);
  words: Int32Array = new Int32Array(0);
  /** After a successful `find`, the number of cached bytes from the position to the end of its block. */
  available = 0;
  readonly #device: WalDevice;
  readonly #tail: TailCache;
  readonly #checksum: Checksum;
  /** For each entry: its block number (position divided by CACHE_BLOCK_BYTES), its valid bytes, and its last use. */
  readonly #blocks = new Float64Array(BLOCKS).fill(NONE);
  readonly #sizes = new Int32Array(BLOCKS);
  readonly #uses = new Float64Array(BLOCKS);
  #useCount = 0;
  /** The lowest block that was missed since the last `load`, and a block that will probably be needed next. */
  #wanted = NONE;
  #expected = NONE;
  /** The block that the device is reading. */
  #loading = NONE;
  #singleReads = 0;

  constructor(device: WalDevice, tail: TailCache, checksum: Checksum) {
    this.#device = device;
    this.#tail = tail;
    this.#checksum = checksum;
  }

  /** Returns true if the block that contains `position` has been read. Otherwise a later `load` reads it. */
  has(position: LogPosition): boolean {
    const block = Math.floor(position / CACHE_BLOCK_BYTES);
    if (this.#entryOf(block) === NONE) {
      if (this.#wanted === NONE || block < this.#wanted) this.#wanted = block;
      return false;
    }
    this.#expected = block + 1;
    return true;
  }

  /** Returns the offset of `position` in `bytes`, or -1 if it is not cached or could not be read. */
  find(position: LogPosition): number {
    const entry = this.#entryOf(Math.floor(position / CACHE_BLOCK_BYTES));
    if (entry === NONE) return NONE;
    const offset = position % CACHE_BLOCK_BYTES;
    this.#uses[entry] = ++this.#useCount;
    this.available = this.#sizes[entry] - offset;
    return this.available > 0 ? entry * CACHE_BLOCK_BYTES + offset : NONE;
  }

  /** Starts or finishes reading a wanted block. Returns 1 if a block has arrived, and otherwise 0. */
  load(): number {
    if (this.#loading === NONE) {
      const block = this.#wanted === NONE ? this.#expected : this.#wanted;
      this.#expected = NONE;
      if (block !== NONE && this.#entryOf(block) === NONE && !this.#tail.isResident(block * CACHE_BLOCK_BYTES))
        this.#loading = block;
    }
    this.#wanted = NONE;
    if (this.#loading === NONE || !this.#read(this.#loading, false)) return 0;
    this.#loading = NONE;
    return 1;
  }

  /** Reads the block that contains `position`, and blocks until it is cached. */
  loadNow(position: LogPosition): void {
    const block = Math.floor(position / CACHE_BLOCK_BYTES);
    if (this.#entryOf(block) === NONE) this.#read(block, true);
  }

  /** Notes that the device has supplied a record of `size` bytes which the cache could not. */
  onSingleRead(position: LogPosition, size: number): void {
    for (let block = Math.floor(position / CACHE_BLOCK_BYTES); block * CACHE_BLOCK_BYTES < position + size; block++) {
      const entry = this.#entryOf(block);
      if (entry === NONE || this.#sizes[entry] === CACHE_BLOCK_BYTES || ++this.#singleReads < RETRY_READS) continue;
      this.#singleReads = 0;
      this.#blocks[entry] = NONE;
      this.#uses[entry] = 0;
    }
  }

  /** Reads a block into the least recently used entry. Returns false while the device is still working. */
  #read(block: number, waits: boolean): boolean {
    assert(this.#device.readBlock !== undefined, 'the device must support reading blocks');
    if (this.bytes.length === 0) this.#allocate();
    let entry = 0;
    for (let other = 1; other < BLOCKS; other++) if (this.#uses[other] < this.#uses[entry]) entry = other;
    const offset = entry * CACHE_BLOCK_BYTES;
    const size = this.#device.readBlock(block * CACHE_BLOCK_BYTES, this.bytes, offset, CACHE_BLOCK_BYTES, waits);
    if (size === READ_PENDING) return false;
    this.#blocks[entry] = block;
    this.#sizes[entry] = size;
    this.#uses[entry] = ++this.#useCount;
    return true;
  }

  #allocate(): void {
    const memory = new SharedArrayBuffer(BLOCKS * CACHE_BLOCK_BYTES);
    this.bytes = new Uint8Array(memory);
    this.words = new Int32Array(memory);
    this.#checksum.attach(this.bytes);
  }

  #entryOf(block: number): number {
    for (let entry = 0; entry < BLOCKS; entry++) if (this.#blocks[entry] === block) return entry;
    return NONE;
  }
}
