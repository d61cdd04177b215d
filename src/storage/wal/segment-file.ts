/**
 * Reads a segment file for recovery, bypassing the page cache if the file system allows it. After a failed write, the
 * cache may hold clean pages that never reached the disk, and recovery must not trust them.
 *
 *   O_DIRECT: whole blocks ──▶ page-aligned buffer ──▶ target          otherwise: directly into the target
 */
import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs';
import { assert } from '../../base/assert.ts';
import { align } from '../../base/bits.ts';
import { LOG_BLOCK_BYTES } from '../../base/limits.ts';
import { alignedMemory } from '../../platform/memory/aligned-memory.ts';

/** The size of a read, large enough for sequential disk throughput. */
const BUFFER_BYTES = 1 << 20;
/** The open flag O_DIRECT, or undefined on systems that lack it. */
const DIRECT: number | undefined = constants.O_DIRECT;

export class SegmentFile {
  readonly #path: string;
  #descriptor: number;
  /** The page-aligned buffer for O_DIRECT reads. It is undefined if reads go through the page cache. */
  #buffer: Uint8Array | undefined;

  /**
   * Opens the file, and throws the errors of node:fs. `buffer` comes from `makeBuffer`; without it, reads use the page
   * cache.
   */
  constructor(path: string, buffer: Uint8Array | undefined) {
    this.#path = path;
    this.#buffer = buffer;
    this.#descriptor = this.#open();
  }

  /**
   * Creates the page-aligned buffer that O_DIRECT reads need, or returns undefined if the system lacks O_DIRECT.
   * Several files can share the buffer.
   */
  static makeBuffer(): Uint8Array | undefined {
    return DIRECT === undefined ? undefined : new Uint8Array(alignedMemory(BUFFER_BYTES), 0, BUFFER_BYTES);
  }

  get size(): number {
    return fstatSync(this.#descriptor).size;
  }

  /** Reads up to `size` bytes from `offset`. Returns the number of bytes read, which is 0 at the end of the file. */
  read(offset: number, target: Uint8Array, targetOffset: number, size: number): number {
    assert(offset >= 0 && size > 0, 'the range to read must be valid');
    assert(targetOffset + size <= target.length, 'the target must hold the range to read');
    if (this.#buffer !== undefined) {
      try {
        return this.#readBlocks(this.#buffer, offset, target, targetOffset, size);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EINVAL') throw error;
        this.#readThroughCache();
      }
    }
    return readSync(this.#descriptor, target, targetOffset, size, offset);
  }

  close(): void {
    closeSync(this.#descriptor);
  }

  #readBlocks(buffer: Uint8Array, offset: number, target: Uint8Array, targetOffset: number, size: number): number {
    const from = offset - (offset % LOG_BLOCK_BYTES);
    const end = Math.min(from + BUFFER_BYTES, align(offset + size, LOG_BLOCK_BYTES));
    assert(end > from && end - from <= buffer.length, 'the buffer must hold the range to read');
    const got = readSync(this.#descriptor, buffer, 0, end - from, from) - (offset - from);
    const count = Math.min(got, size);
    if (count <= 0) return 0;
    target.set(buffer.subarray(offset - from, offset - from + count), targetOffset);
    return count;
  }

  /**
   * Reopens the file without O_DIRECT, so that reads use the page cache. This is needed on file systems that accept
   * O_DIRECT on open but reject the read, or that require a larger alignment.
   */
  #readThroughCache(): void {
    closeSync(this.#descriptor);
    this.#buffer = undefined;
    this.#descriptor = this.#open();
  }

  #open(): number {
    if (this.#buffer !== undefined) {
      try {
        return openSync(this.#path, constants.O_RDONLY | (DIRECT ?? 0));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EINVAL') throw error;
        this.#buffer = undefined;
      }
    }
    return openSync(this.#path, constants.O_RDONLY);
  }
}
