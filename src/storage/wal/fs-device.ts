/**
 * The WAL device that needs no native addon. It writes synchronously with node:fs, so the data is durable when `submit`
 * returns, and the worker blocks for the whole write. Unless recent writes were brief, a thread performs them instead,
 * so that a leader's own disk delays neither its proposals nor the counting of its followers' votes.
 */
import * as nodeFs from 'node:fs';
import { join } from 'node:path';
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { FSYNC_STRATEGY, type FsyncStrategy } from '../../platform/os.ts';
import { dataFileMode } from '../../platform/private-files.ts';
import { syncDirectory } from '../../platform/sync-path.ts';
import { deviceError, errnoOf, isTransient } from './device-errors.ts';
import { writeAll, writeDurably } from './file-writes.ts';
import { type FlushThread, WRITING } from './flush-thread.ts';
import type { FlushTimer } from './flush-timer.ts';
import { FILL_NAME, type FileCalls, keepHeadroom, SegmentPool } from './segment-pool.ts';
import { segmentFileName } from './segment-reader.ts';
import type { WalDevice } from './wal.ts';

const { constants } = nodeFs;
const ZEROS = new Uint8Array(1 << 20);
/**
 * The maximum number of segment files that are kept open. A few suffice, because old segments are read one at a time.
 */
const OPEN_FILES_MAX = 8;
/** On a very slow disk, the worker waits this long for the thread to start, since a write of its own would block it too. */
const THREAD_START_MS = 250;

/** What a device needs in order to notice a slow disk, and to write to it without blocking. */
export interface SlowDiskPorts {
  timer: FlushTimer;
  startThread(waitMs: number): FlushThread;
}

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
  readonly #slowDisk: SlowDiskPorts | undefined;
  #thread: FlushThread | undefined;
  /** True from the start of a write on the thread until its result has been taken. */
  #isWriting = false;
  #count = 0;
  #error = 0;
  #isClosed = false;

  constructor(
    directory: string,
    chunks: readonly SharedArrayBuffer[],
    durable: boolean,
    fs: FileCalls = nodeFs,
    flush: FsyncStrategy = FSYNC_STRATEGY,
    slowDisk?: SlowDiskPorts,
  ) {
    this.#slowDisk = slowDisk;
    this.#directory = directory;
    this.#chunks = chunks.map((chunk) => new Uint8Array(chunk, 0, chunk.byteLength));
    this.durable = durable;
    this.#fs = fs;
    this.#flush = flush;
    this.#spares = new SegmentPool(directory, fs);
  }

  get isSerial(): boolean {
    return this.#isWriting;
  }

  submit(chunkIndex: number, offset: number, size: number, segment: number, _alone: boolean): boolean {
    assert(offset % LOG_BLOCK_BYTES === 0 && size % LOG_BLOCK_BYTES === 0, 'a submission must consist of whole blocks');
    assert(segment >= 0, 'a segment number must not be negative');
    assert(offset + size <= LOG_SEGMENT_BYTES, 'a submission must not cross a segment boundary');
    if (this.#error !== 0 || this.#isClosed || this.#isWriting) return false;
    try {
      const file = this.#file(segment * LOG_SEGMENT_BYTES);
      const bytes = this.#chunks[chunkIndex] as Uint8Array;
      const thread = this.#threadIfSlow();
      this.#slowDisk?.timer.onSubmit((this.#count + 1) | 0);
      this.#isWriting = thread?.write(file, bytes, offset, size, this.#needsSync) === true;
      if (this.#isWriting) return true;
      writeDurably(this.#fs, file, bytes, offset, size, this.#needsSync);
      this.#countDurable();
    } catch (error) {
      this.#error = errnoOf(error);
    }
    return true;
  }

  durableCount(): number {
    if (!this.#isWriting) return this.#count;
    const { result } = this.#thread as FlushThread;
    if (result === WRITING) return this.#count;
    this.#isWriting = false;
    this.#error ||= result;
    if (this.#error === 0) this.#countDurable();
    return this.#count;
  }

  #countDurable(): void {
    this.#count = (this.#count + 1) | 0;
    this.#slowDisk?.timer.onDurable(this.#count);
  }

  #threadIfSlow(): FlushThread | undefined {
    const ports = this.#slowDisk;
    if (ports === undefined || ports.timer.isBrief) return undefined;
    this.#thread ??= ports.startThread(ports.timer.isSlow ? THREAD_START_MS : 0);
    return this.#thread;
  }

  get #needsSync(): boolean {
    return this.#flush.openFlag === 0;
  }

  error(): number {
    return this.#error;
  }

  read(position: LogPosition, target: Uint8Array, targetOffset: number, size: number): void {
    const offset = position % LOG_SEGMENT_BYTES;
    try {
      const file = this.#file(position - offset);
      for (let done = 0; done < size;) {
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
      writeDurably(this.#fs, this.#file(base), header, 0, header.length, this.#needsSync);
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
    this.#thread?.close();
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
      for (let at = from; at < end; at += ZEROS.length) writeAll(this.#fs, file, ZEROS, 0, ZEROS.length, at);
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
    // A write in flight must not reach another file under the same descriptor.
    this.#thread?.wait();
    this.#fs.closeSync(file);
  }

  #closeOldest(): void {
    const [base] = this.#files.keys();
    this.#forget(base);
  }

  #pathOf(base: LogPosition): string {
    return join(this.#directory, segmentFileName(base));
  }
}
