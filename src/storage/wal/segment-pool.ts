/**
 * Recycles the files of WAL segments that are no longer needed. This is the TypeScript counterpart of
 * native/src/log/segment_pool.cc.
 *
 *   retire ──rename, sync directory──▶ spare-<number>.tmp ──take: rename──▶ segment
 *
 * A recycled file is not erased. Every old header in it is bound to its former WAL position, so recovery cannot mistake
 * the old contents for new data (rule S11).
 */
import { readdirSync, rmSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { LOG_SEGMENT_BYTES, LOG_SPARE_SEGMENTS_MAX } from '../../base/limits.ts';
import { headroomOf } from '../../base/log-space.ts';
import type { LogPosition } from '../../base/types.ts';
import { measureVolume } from '../../platform/free-space.ts';
import { syncDirectory } from '../../platform/sync-path.ts';
import { segmentFileName } from './segment-reader.ts';

/** The calls of node:fs that the WAL uses. Tests substitute a file system that fails or loses unsynced data. */
export type FileCalls = Pick<
  typeof import('node:fs'),
  | 'closeSync'
  | 'fdatasyncSync'
  | 'fsyncSync'
  | 'ftruncateSync'
  | 'openSync'
  | 'readdirSync'
  | 'readSync'
  | 'renameSync'
  | 'statSync'
  | 'unlinkSync'
  | 'writeSync'
>;

/**
 * Every device zeroes a new segment under this name and then renames it, so recovery never sees a partly created one.
 * The space of an existing file is reused.
 */
export const FILL_NAME = 'fill.tmp';

export const isSpareName = (name: string): boolean => /^spare-.*\.tmp$/.test(name);

export class SegmentPool {
  readonly #directory: string;
  readonly #fs: FileCalls;
  readonly #paths: string[] = [];
  readonly #retired: LogPosition[] = [];

  constructor(directory: string, fs: FileCalls) {
    this.#directory = directory;
    this.#fs = fs;
    this.#adopt();
  }

  /**
   * Renames a recycled file to be the segment that starts at `base`. Returns false if there is no recycled file. The
   * caller must sync the directory.
   */
  take(base: LogPosition): boolean {
    const spare = this.#paths.at(-1);
    if (spare === undefined) return false;
    this.#fs.renameSync(spare, join(this.#directory, segmentFileName(base)));
    this.#paths.pop();
    return true;
  }

  /**
   * Removes a segment from the WAL. The removal is durable before the file is reused, and segments are removed in
   * order, because recovery treats a gap as damage. A failed removal is retried at the next call.
   */
  retire(base: LogPosition): void {
    this.#retired.push(base);
    try {
      while (this.#retired.length > 0) {
        this.#putAway(this.#retired[0]);
        this.#retired.shift();
      }
    } catch {
      return;
    }
  }

  #putAway(base: LogPosition): void {
    const name = segmentFileName(base);
    const path = join(this.#directory, name);
    const spare = join(this.#directory, `spare-${name.slice(0, -'.seg'.length)}.tmp`);
    // Only a full-size file is recycled. A segment whose unused end was truncated at a restart no longer has all of its
    // disk space allocated.
    const isWhole = this.#fs.statSync(path, { throwIfNoEntry: false })?.size === LOG_SEGMENT_BYTES;
    const isKept = isWhole && this.#hasRoom();
    const isGone = this.#remove(() => (isKept ? this.#fs.renameSync(path, spare) : this.#fs.unlinkSync(path)));
    syncDirectory(this.#directory, this.#fs);
    if (isGone && isKept) this.#paths.push(spare);
  }

  /** True if another file may be kept. On a nearly full volume, snapshots and other WALs need its space. */
  #hasRoom(): boolean {
    if (this.#paths.length >= LOG_SPARE_SEGMENTS_MAX) return false;
    const space = measureVolume(this.#directory);
    return space === undefined || space.freeBytes >= LOG_SPARE_SEGMENTS_MAX * LOG_SEGMENT_BYTES;
  }

  /** Runs `action`, which renames or deletes a file. Returns false if the file no longer existed. */
  #remove(action: () => void): boolean {
    try {
      action();
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      return false;
    }
  }

  /**
   * Collects the recycled segment files that an earlier process left, and deletes those that are surplus or have the
   * wrong size.
   */
  #adopt(): void {
    for (const name of this.#fs.readdirSync(this.#directory)) {
      if (!isSpareName(name)) continue;
      const path = join(this.#directory, name);
      const isWhole = this.#fs.statSync(path).size === LOG_SEGMENT_BYTES;
      if (isWhole && this.#hasRoom()) this.#paths.push(path);
      else this.#fs.unlinkSync(path);
    }
  }
}

/**
 * Deletes the recycled files that this WAL cannot have retired, because they are not older than its oldest segment. A copy
 * over an earlier copy leaves them. Their contents could pass for writes once the WAL reaches that position, and their
 * names are needed again. Call it before a device adopts them.
 */
export function removeForeignSpares(directory: string): void {
  try {
    const names = readdirSync(directory).sort();
    const oldest = names.find((name) => /^[0-9a-f]{16}\.seg$/.test(name)) ?? '';
    for (const name of names) {
      const digits = /^spare-([0-9a-f]{16})\.tmp$/.exec(name)?.[1];
      if (digits !== undefined && `${digits}.seg` >= oldest) rmSync(join(directory, name));
    }
  } catch {
    // reason: the device reports a directory that it cannot read or change.
  }
}

/** Throws ENOSPC if allocating `bytes` under `directory` would take the headroom. */
export function keepHeadroom(directory: string, bytes: number, space = measureVolume(directory)): void {
  if (space === undefined || space.freeBytes >= bytes + headroomOf(space.totalBytes)) return;
  throw Object.assign(new Error('ENOSPC: the remaining space is kept for snapshots'), {
    errno: -constants.errno.ENOSPC,
  });
}
