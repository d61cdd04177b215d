/**
 * The WAL device that needs no native addon. It writes synchronously with node:fs, so the data is durable when `submit`
 * returns, and the worker blocks for the whole write.
 */
import * as nodeFs from 'node:fs';
import { constants as osConstants } from 'node:os';
import { join } from 'node:path';
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { FSYNC_STRATEGY, type FsyncStrategy } from '../../platform/os.ts';
import { dataFileMode } from '../../platform/private-files.ts';
import { deviceError, errnoOf, isTransient } from './device-errors.ts';
import { FILL_NAME, type FileCalls, keepHeadroom, SegmentPool, syncDirectory } from './segment-pool.ts';
import { segmentFileName } from './segment-reader.ts';
import type { WalDevice } from './wal.ts';

const { constants } = nodeFs;
const { EIO } = osConstants.errno;
const ZEROS = new Uint8Array(1 << 20);
/**
 * The maximum number of segment files that are kept open. A few suffice, because old segments are read one at a time.
 */
const OPEN_FILES_MAX = 8;

export class FsDevice implements WalDevice {
  readonly name = 'fs';
  readonly durable: boolean;
  readonly #directory: string;
  readonly #chunks: readonly Uint8Array[];
  readonly #fs: FileCalls;
  readonly #flush: FsyncStrategy;
  readonly #spares: SegmentPool;
  /** The open file descriptors, keyed by the WAL position at which their segment starts, least recently used first. */
  readonly #files = new Map<LogPosition, number>();
  #count = 0;
  #error = 0;
  #isClosed = false;

  constructor(
    directory: string,
    chunks: readonly SharedArrayBuffer[],
    durable: boolean,
    fs: FileCalls = nodeFs,
    flush: FsyncStrategy = FSYNC_STRATEGY,
  ) {
    this.#directory = directory;
    this.#chunks = chunks.map((chunk) => new Uint8Array(chunk, 0, chunk.byteLength));
    this.durable = durable;
    this.#fs = fs;
    this.#flush = flush;
    this.#spares = new SegmentPool(directory, fs);
  }

  submit(chunkIndex: number, offset: number, size: number, segment: number, _alone: boolean): boolean {
    assert(offset % LOG_BLOCK_BYTES === 0 && size % LOG_BLOCK_BYTES === 0, 'a submission must consist of whole blocks');
    assert(segment >= 0, 'a segment number must not be negative');
    assert(offset + size <= LOG_SEGMENT_BYTES, 'a submission must not cross a segment boundary');
    if (this.#error !== 0 || this.#isClosed) return false;
    try {
      this.#write(
        this.#file(segment * LOG_SEGMENT_BYTES),
        this.#chunks[chunkIndex] as Uint8Array,
        offset,
        size,
        offset,
      );
      this.#count = (this.#count + 1) | 0;
    } catch (error) {
      this.#error = errnoOf(error);
    }
    return true;
  }

  durableCount(): number {
    return this.#count;
  }

  error(): number {
    return this.#error;
  }

  read(position: LogPosition, target: Uint8Array, targetOffset: number, size: number): void {
    const offset = position % LOG_SEGMENT_BYTES;
    try {
      const file = this.#file(position - offset);
      for (let done = 0; done < size; ) {
        const got = this.#fs.readSync(file, target, targetOffset + done, size - done, offset + done);
        if (got === 0)
          throw new SynodError('ERR_SYNOD_LOG_FAILED', `${this.#directory}: the log ends before position ${position}.`);
        done += got;
      }
    } catch (error) {
      throw error instanceof SynodError ? error : deviceError(this.#directory, 'read', errnoOf(error), error);
    }
  }

  readBlock(position: LogPosition, target: Uint8Array, targetOffset: number, size: number): number {
    const offset = position % LOG_SEGMENT_BYTES;
    try {
      return this.#fs.readSync(this.#file(position - offset), target, targetOffset, size, offset);
    } catch {
      // reason: the caller falls back to `read`, which reports the error if it affects a record that is needed.
      return 0;
    }
  }

  openSegment(base: LogPosition, header: Uint8Array): void {
    this.openSmall(base, header, LOG_SEGMENT_BYTES);
  }

  openSmall(base: LogPosition, header: Uint8Array, bytes: number): number {
    assert(!this.#isClosed, 'cannot open a segment on a closed device');
    const what = 'open a segment of';
    if (this.#error !== 0) throw deviceError(this.#directory, what, this.#error);
    try {
      this.#forget(base);
      const isRecycled = this.#spares.take(base);
      if (!isRecycled) this.#makeZeroed(base, bytes);
      this.#write(this.#file(base), header, 0, header.length, 0);
      syncDirectory(this.#directory, this.#fs);
      return isRecycled ? LOG_SEGMENT_BYTES : bytes;
    } catch (error) {
      const errno = errnoOf(error);
      if (!isTransient(errno)) this.#error = errno;
      this.#forget(base);
      throw deviceError(this.#directory, what, errno, error);
    }
  }

  grow(base: LogPosition, from: number): boolean {
    try {
      this.#zero(this.#pathOf(base), constants.O_WRONLY, from, LOG_SEGMENT_BYTES);
      return true;
    } catch (error) {
      const errno = errnoOf(error);
      if (!isTransient(errno)) this.#error = errno;
      throw deviceError(this.#directory, 'grow a segment of', errno, error);
    }
  }

  openAhead(base: LogPosition, header: Uint8Array): boolean {
    if (!this.#files.has(base)) this.openSegment(base, header);
    return true;
  }

  retireSegment(base: LogPosition): void {
    this.#forget(base);
    this.#spares.retire(base);
  }

  close(): void {
    this.#isClosed = true;
    for (const file of this.#files.values()) this.#fs.closeSync(file);
    this.#files.clear();
  }

  /** Creates a zeroed segment, overwriting anything that an earlier attempt left in the temporary file. */
  #makeZeroed(base: LogPosition, bytes: number): void {
    const path = join(this.#directory, FILL_NAME);
    this.#zero(path, constants.O_WRONLY | constants.O_CREAT, 0, bytes);
    this.#fs.renameSync(path, this.#pathOf(base));
  }

  #zero(path: string, flags: number, from: number, end: number): void {
    const file = this.#fs.openSync(path, flags, dataFileMode(path));
    try {
      // The small first segment of a start may use any space.
      const isWhole = end === LOG_SEGMENT_BYTES;
      if (isWhole) keepHeadroom(this.#directory, end - from);
      for (let at = from; at < end; at += ZEROS.length) this.#put(file, ZEROS, 0, ZEROS.length, at);
      // Another WAL may have allocated a segment at the same time.
      if (isWhole) keepHeadroom(this.#directory, 0);
      this.#fs.fdatasyncSync(file);
    } catch (error) {
      // The unfinished part would otherwise keep the disk's last free bytes, which a start needs.
      if (isTransient(errnoOf(error))) this.#giveBack(file, from);
      throw error;
    } finally {
      this.#fs.closeSync(file);
    }
  }

  #giveBack(file: number, size: number): void {
    try {
      this.#fs.ftruncateSync(file, size);
    } catch {
      // reason: the caller reports the full disk, and the next attempt reuses the space.
    }
  }

  #file(base: LogPosition): number {
    let file = this.#files.get(base);
    if (file === undefined) {
      file = this.#fs.openSync(this.#pathOf(base), constants.O_RDWR | this.#flush.openFlag);
      if (this.#files.size === OPEN_FILES_MAX) this.#closeOldest();
    } else {
      this.#files.delete(base);
    }
    this.#files.set(base, file);
    return file;
  }

  #forget(base: LogPosition): void {
    const file = this.#files.get(base);
    if (file === undefined) return;
    this.#files.delete(base);
    this.#fs.closeSync(file);
  }

  #closeOldest(): void {
    const [base] = this.#files.keys();
    this.#forget(base);
  }

  #pathOf(base: LogPosition): string {
    return join(this.#directory, segmentFileName(base));
  }

  /** Writes the bytes to the file at offset `at`, and returns once they are durable. */
  #write(file: number, bytes: Uint8Array, offset: number, size: number, at: number): void {
    this.#put(file, bytes, offset, size, at);
    if (this.#flush.openFlag === 0) this.#fs.fdatasyncSync(file);
  }

  #put(file: number, bytes: Uint8Array, offset: number, size: number, at: number): void {
    for (let done = 0; done < size; ) {
      const count = this.#fs.writeSync(file, bytes, offset + done, size - done, at + done);
      if (count === 0) throw Object.assign(new Error('the disk accepted no bytes of the write'), { errno: -EIO });
      done += count;
    }
  }
}
