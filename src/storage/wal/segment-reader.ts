/**
 * Lists and reads the segments of one WAL for recovery. Production uses files; the simulator and tests supply their own
 * storage.
 *
 *   <directory>/<16 hex digits of base / LOG_SEGMENT_BYTES>.seg
 */
import { readdirSync, truncateSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import { extentIn } from './extent.ts';
import { SegmentFile } from './segment-file.ts';

const SUFFIX = '.seg';
const NAME = /^[0-9a-f]{16}\.seg$/;

/** The storage operations that recovery needs. */
export interface SegmentReader {
  /** Returns the WAL positions at which the existing segments start, in ascending order. */
  list(): LogPosition[];
  /** Returns the position that the segments are known to have reached (extent.ts), or 0. */
  extent?(): LogPosition;
  /**
   * Returns the size of the segment's file. If the size is below LOG_SEGMENT_BYTES, the end of the segment was never
   * written, or was unused and has been truncated.
   */
  sizeOf(base: LogPosition): number;
  /**
   * Reads `size` bytes of a segment, starting at `offset`. The range must lie within the file. On a media error it
   * throws an error whose `cause` has the code EIO.
   */
  read(base: LogPosition, offset: number, target: Uint8Array, targetOffset: number, size: number): void;
  /** Returns the segment's name for messages, normally the path of its file. */
  nameOf(base: LogPosition): string;
  /** Closes open files; later calls reopen them. It is idempotent. */
  close(): void;
  /** Shortens a segment to `size` bytes to release its unused space. Only `openWal` calls it. It never throws. */
  trim?(base: LogPosition, size: number): void;
}

/** File name of the segment that begins at `base`. */
export function segmentFileName(base: LogPosition): string {
  assert(base % LOG_SEGMENT_BYTES === 0, 'a segment must start at a multiple of the segment size');
  return (base / LOG_SEGMENT_BYTES).toString(16).padStart(16, '0') + SUFFIX;
}

/** Reads the segments in a directory and ignores all other files. */
export class FileSegmentReader implements SegmentReader {
  readonly #directory: string;
  /** False if reads may go through the page cache. */
  protected readonly isDirect: boolean = true;
  /** The most recently read file stays open, because recovery reads segments in sequence. */
  #openBase = -1;
  #file: SegmentFile | undefined;
  #buffer: Uint8Array | undefined;

  constructor(directory: string) {
    this.#directory = directory;
  }

  list(): LogPosition[] {
    const names = this.#try('list', () => readdirSync(this.#directory));
    return names
      .filter((name) => NAME.test(name))
      .map((name) => Number.parseInt(name, 16) * LOG_SEGMENT_BYTES)
      .sort((a, b) => a - b);
  }

  extent(): LogPosition {
    return extentIn(this.#try('list', () => readdirSync(this.#directory)));
  }

  sizeOf(base: LogPosition): number {
    return this.#try('stat', () => this.#open(base).size);
  }

  read(base: LogPosition, offset: number, target: Uint8Array, targetOffset: number, size: number): void {
    let done = 0;
    while (done < size) {
      const count = this.#try('read', () =>
        this.#open(base).read(offset + done, target, targetOffset + done, size - done),
      );
      if (count === 0)
        throw new SynodError('ERR_SYNOD_DIRECTORY', `${this.nameOf(base)} was truncated while it was being read.`);
      done += count;
    }
  }

  nameOf(base: LogPosition): string {
    return join(this.#directory, segmentFileName(base));
  }

  close(): void {
    this.#file?.close();
    this.#file = undefined;
    this.#openBase = -1;
  }

  trim(base: LogPosition, size: number): void {
    try {
      truncateSync(this.nameOf(base), size);
    } catch {
      // reason: a failed truncation only wastes space. The segment remains valid, and the next start tries again.
    }
  }

  #open(base: LogPosition): SegmentFile {
    if (this.#file !== undefined && this.#openBase === base) return this.#file;
    this.close();
    if (this.isDirect) this.#buffer ??= SegmentFile.makeBuffer();
    this.#file = new SegmentFile(this.nameOf(base), this.#buffer);
    this.#openBase = base;
    return this.#file;
  }

  #try<T>(what: string, action: () => T): T {
    try {
      return action();
    } catch (error) {
      const text = `Cannot ${what} the log in ${this.#directory}. Check that the directory exists and is readable.`;
      throw new SynodError('ERR_SYNOD_DIRECTORY', text, { cause: error });
    }
  }
}

/** Reads the segments at the given paths. A replay reads them in small parts, so it uses the page cache. */
export class ListedSegmentReader extends FileSegmentReader {
  protected override readonly isDirect = false;
  readonly #paths: ReadonlyMap<LogPosition, string>;

  constructor(paths: ReadonlyMap<LogPosition, string>) {
    super(dirname([...paths.values()][0] ?? ''));
    this.#paths = paths;
  }

  override list(): LogPosition[] {
    return [...this.#paths.keys()].sort((a, b) => a - b);
  }

  override extent(): LogPosition {
    return 0;
  }

  override nameOf(base: LogPosition): string {
    return this.#paths.get(base) ?? super.nameOf(base);
  }
}
