/**
 * Keeps the segments and snapshots that one WAL of a node has retired, as rewind files (files.ts), and deletes them
 * again (retention.ts). The WALs of a node share nothing but the folders: each lists them before it has added more than
 * its allowance, and leaves room for the allowances of all.
 *
 * No error of a rewind file reaches the caller, which then deletes the retired file as it otherwise would.
 */
import { existsSync, renameSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import { LOG_BYTES_MIN } from '../../base/log-space.ts';
import type { GroupId, LogPosition, Slot } from '../../base/types.ts';
import { measureVolume } from '../../platform/free-space.ts';
import { segmentFileName } from '../wal/segment-reader.ts';
import {
  addRewindFile,
  deleteRewindFiles,
  holdsData,
  listRewindFiles,
  type RewindFile,
  type RewindName,
  rewindFolders,
  sumBytes,
  syncRewindFolder,
} from './files.ts';
import { costOf, earliestTime, selectSurplus, type Viewer } from './retention.ts';

/** The window and the bytes are divided into about this many periods. */
const PERIODS_BY_TIME = 4;
const PERIODS_BY_SIZE = 16;
/** Snapshots may need this many further copies of the state on the disk. */
const STATE_COPIES = 4;

export interface RewindOptions {
  dataDir: string;
  clusterId: number;
  log: number;
  /** The number of the node's WALs. */
  logs: number;
  /** The settings `rewindMs` and `rewindBytesMax`. */
  windowMs: number;
  bytesMax: number;
  wallMs(): number;
  /** See `Viewer.reachMs`. */
  reachMs(): number;
  /** See `FilesInUse.oldest`. */
  oldestSnapshots(): ReadonlyMap<GroupId, number>;
  /** Returns the size of the worker's newest snapshots. */
  stateBytes(): number;
  /** True if the WAL in use begins after this segment. */
  isRetired(base: LogPosition): boolean;
  /** Hands a segment file in the WAL's folder to the device, for reuse. */
  recycle(base: LogPosition): void;
}

/** Returns the bytes that rewind files may take of a volume on which they now have `usedBytes`. */
function roomOn(directory: string, usedBytes: number, reserveBytes: number): number {
  const space = measureVolume(directory);
  return space === undefined ? Number.POSITIVE_INFINITY : Math.max(0, (space.freeBytes + usedBytes - reserveBytes) / 2);
}

/** Deletes the rewind files if a node could otherwise lack the space to start. */
export function makeRoomToStart(dataDir: string): void {
  if (roomOn(dataDir, 0, LOG_SEGMENT_BYTES) === 0) deleteRewindFiles(dataDir);
}

export class RewindKeeper {
  /** See `earliestTime`. It is -1 until the first review. */
  earliestMs = -1;
  /** The size of this WAL's files. WAL 0 also counts those of earlier generations. */
  bytes = 0;
  readonly #options: RewindOptions;
  /** All files of the node, as of the last review. */
  #files: RewindFile[] = [];
  #listedBytes = 0;
  /** The period that takes new files, or -1 until the next review, and the size of its segments. */
  #periodMs = -1;
  #periodBytes = 0;
  /** When that period began, by the wall clock, and whether it has a file. */
  #begunMs = 0;
  #isUsed = false;
  /** A file of this WAL's oldest period. Another WAL may delete that period. */
  #oldest: string | undefined;
  /** What this WAL has added since the last review, and what it may add until the next. */
  #addedBytes = 0;
  #allowedBytes = 0;
  #reviewedMs = 0;
  #isChanged = true;
  /** The times of this WAL's folders when `earliestMs` was last known to be right. Others may delete files too. */
  #folderTimes = '';
  /** The period of the last kept segment, and that segment's number. */
  #segmentPeriodMs = -1;
  #lastSegment = -1;
  /** The moves of the segments up to this number are durable. */
  #syncedSegment = -1;

  constructor(options: RewindOptions) {
    this.#options = options;
  }

  /** Takes a retired segment out of the WAL's folder, if it is worth keeping. */
  keepSegment(base: LogPosition): void {
    const { dataDir, log } = this.#options;
    this.#keep(join(dataDir, `log-${log}`, segmentFileName(base)), 'seg', 0, base / LOG_SEGMENT_BYTES);
  }

  /** Takes a retired snapshot out of its shard's folder, if it is worth keeping. */
  keepSnapshot(path: string, shard: GroupId, watermark: Slot, readVersion: () => number): void {
    if (this.#isOn) this.#try(() => this.#keep(path, 'snapshot', shard, watermark, readVersion()));
  }

  /** Records that a peer's snapshot replaces the slots from `slot` on. The votes for them may never have been chosen. */
  noteGap(shard: GroupId, slot: Slot): void {
    const { dataDir, clusterId, log, wallMs } = this.#options;
    this.#isChanged = true;
    if (!this.#isOn) return;
    this.#try(() =>
      addRewindFile(dataDir, { kind: 'gap', clusterId, log, timeMs: wallMs(), shard, at: slot, version: 0 }),
    );
  }

  /** Deletes all rewind files of the node, because the disk is full. Returns true if that has freed space. */
  giveUp(): boolean {
    let hasFreed = false;
    this.#periodMs = -1;
    this.#isChanged = true;
    this.#try(() => {
      hasFreed = deleteRewindFiles(this.#options.dataDir);
    });
    return hasFreed;
  }

  /** Applies the limits. Call it about once a second. It lists the files only if one of them may have to go. */
  work(): void {
    const { wallMs, windowMs } = this.#options;
    this.#try(() => {
      const isOld = Math.abs(wallMs() - this.#reviewedMs) >= windowMs / PERIODS_BY_TIME / PERIODS_BY_SIZE;
      const keptBytes = this.#listedBytes + this.#addedBytes;
      if (this.#isChanged || (keptBytes > 0 && (isOld || this.#hasLostOldest() || keptBytes > this.#limit())))
        this.#review(0);
      else if (!this.#isOn) this.earliestMs = Math.ceil(this.#options.reachMs());
      else if (keptBytes > 0 && this.#readFolderTimes() !== this.#folderTimes) this.#claim(this.#list());
      if (this.#isUsed && Math.abs(wallMs() - this.#begunMs) >= windowMs / PERIODS_BY_TIME) this.#endPeriod();
    });
  }

  /** A period ends on time even if the WAL is idle. Otherwise later files would keep its deleted values alive. */
  #endPeriod(): void {
    const reachMs = this.#options.reachMs();
    if (reachMs > 0 && this.#periodMs >= 0) this.#beginPeriod(Math.max(reachMs, this.#periodMs + 1));
  }

  get #isOn(): boolean {
    return this.#options.windowMs > 0 && this.#options.bytesMax > 0;
  }

  #keep(path: string, kind: RewindName['kind'], shard: GroupId, at: number, version?: number): void {
    const { dataDir, clusterId, log, logs, bytesMax, reachMs, stateBytes } = this.#options;
    if (!this.#isOn) return;
    const isDone = this.#try(() => {
      const { size } = statSync(path);
      const cost = costOf([{ bytes: size }]);
      if (this.#periodMs < 0 || this.#addedBytes + cost > this.#allowedBytes || this.#hasLostOldest())
        this.#review(cost);
      if (cost > this.#allowedBytes) return this.#skip();
      // A period begins before the file is added, because the present reach may still depend on it.
      const isLarge = this.#periodBytes >= Math.max(bytesMax / PERIODS_BY_SIZE / logs, stateBytes());
      const nextMs = Math.ceil(reachMs());
      if (this.#oldest !== undefined && nextMs > this.#periodMs && isLarge) this.#beginPeriod(nextMs);
      const timeMs = this.#periodMs;
      const name = {
        kind,
        clusterId,
        log,
        timeMs,
        shard,
        at,
        version: version ?? Number(timeMs === this.#segmentPeriodMs),
      };
      // A period counts only once it has its first segment, so this file may improve the claim.
      const isKnown = this.#readFolderTimes() === this.#folderTimes && this.earliestMs <= timeMs;
      const kept = addRewindFile(dataDir, name, path);
      this.#folderTimes = isKnown ? this.#readFolderTimes() : '';
      this.#oldest ??= kept;
      this.#isUsed = true;
      this.#addedBytes += cost;
      this.bytes += size;
      if (kind !== 'seg') return;
      this.#periodBytes += size;
      [this.#segmentPeriodMs, this.#lastSegment] = [timeMs, at];
    });
    this.#isChanged ||= !isDone;
  }

  #list(): RewindFile[] {
    this.#folderTimes = this.#readFolderTimes();
    return listRewindFiles(this.#options.dataDir, this.#files);
  }

  #claim(files: readonly RewindFile[]): void {
    const { clusterId, log, reachMs, oldestSnapshots, isRetired } = this.#options;
    const inUse = { oldest: oldestSnapshots(), isRetired: (segment: number) => isRetired(segment * LOG_SEGMENT_BYTES) };
    // Until a period has a file, those in use reach back to its beginning.
    const isUnused = this.#oldest === undefined && this.#periodMs >= 0;
    this.earliestMs = earliestTime(files, { clusterId, log, reachMs: isUnused ? this.#periodMs : reachMs() }, inUse);
  }

  #readFolderTimes(): string {
    const folders = rewindFolders(this.#options.dataDir, this.#options.log);
    return folders.map((folder) => statSync(folder, { throwIfNoEntry: false })?.mtimeMs).join();
  }

  /** Gives up this WAL's periods, which are incomplete without a file that does not fit. */
  #skip(): void {
    for (const file of this.#own()) this.#delete(file, true);
    this.#isChanged = true;
    this.#files = this.#files.filter((file) => !this.#isOwn(file));
    this.#oldest = undefined;
    this.#periodMs = -1;
  }

  /** `isUsed` continues a period that has files, as after a restart. */
  #beginPeriod(timeMs: number, isUsed = false): void {
    this.#periodMs = Math.ceil(timeMs);
    this.#periodBytes = 0;
    this.#begunMs = isUsed ? timeMs : this.#options.wallMs();
    this.#isUsed = isUsed;
  }

  #hasLostOldest(): boolean {
    return this.#oldest !== undefined && !existsSync(this.#oldest);
  }

  #isOwn(file: RewindFile): boolean {
    return holdsData(file) && file.clusterId === this.#options.clusterId && file.log === this.#options.log;
  }

  /** Returns this WAL's files, oldest period first. */
  #own(): RewindFile[] {
    return this.#files.filter((file) => this.#isOwn(file)).sort((one, other) => one.timeMs - other.timeMs);
  }

  /** Returns the bytes that all rewind files of the node may have now. */
  #limit(): number {
    const { dataDir, log, logs, bytesMax, stateBytes } = this.#options;
    if (!this.#isOn) return 0;
    const reserveBytes = logs * (2 * LOG_BYTES_MIN + STATE_COPIES * stateBytes());
    const usedBytes = this.#listedBytes + this.#addedBytes;
    const rooms = [`log-${log}`, 'snapshots'].map((folder) => roomOn(join(dataDir, folder), usedBytes, reserveBytes));
    return Math.min(bytesMax, ...rooms);
  }

  /** Deletes what exceeds the limits, and makes room for a further file of `nextBytes`. */
  #review(nextBytes: number): void {
    const { clusterId, log, logs, windowMs, wallMs, reachMs } = this.#options;
    const hadFiles = this.#oldest !== undefined;
    this.#files = this.#list();
    this.#listedBytes = sumBytes(this.#files);
    this.#addedBytes = 0;
    this.#reviewedMs = wallMs();
    const lastSegment = this.#own().findLast(({ kind }) => kind === 'seg');
    if (this.#lastSegment < 0 && lastSegment !== undefined)
      [this.#segmentPeriodMs, this.#lastSegment] = [lastSegment.timeMs, lastSegment.at];
    const limit = this.#limit();
    const share = limit / PERIODS_BY_SIZE / logs;
    const othersBytes = (logs - 1) * share;
    this.#allowedBytes = nextBytes + othersBytes > limit ? share : Math.max(share, nextBytes);
    const viewer: Viewer = { clusterId, log, reachMs: reachMs() };
    const bytesMax = limit - othersBytes - this.#allowedBytes;
    const fromMs = this.#isOn ? this.#reviewedMs - windowMs : Number.POSITIVE_INFINITY;
    const surplus = new Set(selectSurplus(this.#files, viewer, { fromMs, bytesMax }));
    const hasExpiredOnly = this.#listedBytes <= bytesMax;
    for (const file of surplus) this.#delete(file, this.#isOn && !hasExpiredOnly);
    this.#files = this.#files.filter((file) => !surplus.has(file));
    const own = this.#own();
    this.#oldest = own[0]?.path;
    if (this.#periodMs < 0 || !this.#isOn || (hadFiles && own.length === 0))
      this.#beginPeriod(own.at(-1)?.timeMs ?? viewer.reachMs, own.length > 0);
    this.#listedBytes = sumBytes(this.#files);
    this.#isChanged = false;
    this.#claim(this.#files);
    this.bytes = sumBytes(own) + (log === 0 ? sumBytes(this.#files.filter((file) => file.clusterId !== clusterId)) : 0);
  }

  /** A busy WAL reuses the file, because writes to a new one are slower. */
  #delete(file: RewindFile, mayRecycle = false): void {
    const { dataDir, log, recycle } = this.#options;
    const base = file.at * LOG_SEGMENT_BYTES;
    const former = join(dataDir, `log-${log}`, segmentFileName(base));
    const isReusable = mayRecycle && file.kind === 'seg' && this.#isOwn(file) && this.#options.isRetired(base);
    const moveBack = (): void => {
      // Otherwise a power cut could leave the file under two names, while the WAL writes to it again.
      if (file.at > this.#syncedSegment) {
        syncRewindFolder(dirname(file.path));
        this.#syncedSegment = this.#lastSegment;
      }
      renameSync(file.path, former);
    };
    if (isReusable && this.#try(moveBack)) recycle(base);
    else rmSync(file.path, { force: true });
  }

  #try(action: () => unknown): boolean {
    try {
      action();
      return true;
    } catch (error) {
      if (typeof (error as NodeJS.ErrnoException).code !== 'string') throw error;
      return false;
    }
  }
}
