/**
 * Stores one group's snapshots as files. Appends go to the page cache. Flushing, verifying and renaming can block for a
 * long time, so another thread performs them, and its results arrive through `settle`. A file is flushed in parts, so
 * that neither the number of dirty pages nor the duration of the final fsync grows with the snapshot's size.
 *
 *   <watermark, 16 hex digits>.snapshot.<id>.tmp ──published──▶ <watermark>.snapshot ──damaged──▶ <watermark>.snapshot.damaged
 *
 * A stored snapshot may be named `.snap`, which `jest -u` deletes. A store renames those files when it opens. Every
 * reader accepts both names, so offline tools rename nothing, and a rename needs no flush.
 */
import {
  closeSync,
  existsSync,
  fstatSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { join } from 'node:path';
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import { measureFutureVolume } from '../../platform/free-space.ts';
import { dataFileMode, makeDataDirectory } from '../../platform/private-files.ts';
import { writeWhole } from '../datadir/files.ts';
import { legacySnapshotPath } from '../datadir/stored-formats.ts';
import {
  type OpenSnapshot,
  SNAPSHOT_FAILED,
  SNAPSHOT_PUBLISHED,
  SNAPSHOT_PUBLISHING,
  SNAPSHOT_WRITING,
  type SnapshotStore,
  type SnapshotTarget,
} from './store.ts';

const NAME = /^([0-9a-f]{16})\.snap(?:shot)?$/;
const HEX_DIGITS = 16;
/** The start of a task's failure if its thread has failed. */
export const THREAD_FAILED = 'the snapshot thread failed';
/** These failures of a task say nothing about its file. */
const NOT_CHECKED = new RegExp(`^(${THREAD_FAILED}|EMFILE|ENFILE|ENOMEM)\\b`);

/**
 * A task for a thread that may block. 'flush' writes a part of `file` to disk. 'publish' makes the file durable,
 * verifies it and renames it to `final`. 'verify' only reads and checks it.
 */
export interface PublishTask {
  id: number;
  step: 'flush' | 'publish' | 'verify';
  /** The byte range [from, end) to flush. For 'publish', it is the range that has not been flushed yet. */
  from: number;
  end: number;
  /**
   * If true, the task does not wait for WAL writes to finish first. It is set if much of the snapshot is still
   * unflushed, or if the snapshot is small.
   */
  isUrgent: boolean;
  directory: string;
  file: string;
  final: string;
  clusterId: number;
  group: GroupId;
  watermark: Slot;
}

/**
 * A snapshot file is flushed in parts of FLUSH_BYTES, with at most FLUSHES_MAX in flight (two keep the disk busy). The
 * writer should pause while BEHIND_BYTES are unflushed.
 */
const FLUSH_BYTES = 8 << 20;
const FLUSHES_MAX = 2;
const BEHIND_BYTES = 4 * FLUSH_BYTES;
/**
 * Snapshot flushes normally yield to WAL writes, but not once more than this many bytes of the snapshot are unflushed.
 * That happens only if the snapshot's writer had to keep appending although `mayAppend` was false.
 */
const URGENT_BYTES = 2 * BEHIND_BYTES;
/**
 * A snapshot up to this size is synced without first waiting for WAL writes to finish, because so little data cannot
 * delay the WAL for long.
 */
const SMALL_BYTES = 2 << 20;

export const snapshotFileName = (watermark: Slot): string =>
  `${watermark.toString(HEX_DIGITS).padStart(HEX_DIGITS, '0')}.snapshot`;

/** Returns the current and the legacy path of a snapshot. */
function pathsOf(directory: string, watermark: Slot): [string, string] {
  const path = join(directory, snapshotFileName(watermark));
  return [path, legacySnapshotPath(path)];
}

/** Returns the path that a snapshot has, or will have once it is written. */
export function snapshotPath(directory: string, watermark: Slot): string {
  const [current, legacy] = pathsOf(directory, watermark);
  return existsSync(current) || !existsSync(legacy) ? current : legacy;
}

/** If a snapshot has both names, both files stay until it is removed, because either may be the intact one. */
function renameLegacySnapshots(directory: string): void {
  for (const watermark of listSnapshots(directory)) {
    const [current, legacy] = pathsOf(directory, watermark);
    try {
      if (!existsSync(current)) renameSync(legacy, current);
    } catch {
      // reason: the snapshot is still read under its legacy name, and the next start tries again.
    }
  }
}

/** Returns the watermarks of the snapshots in a directory in ascending order; none if the directory is missing. */
export function listSnapshots(directory: string): Slot[] {
  const found = new Set(namesIn(directory).flatMap((name) => NAME.exec(name)?.slice(1) ?? []));
  return [...found].map((digits) => Number.parseInt(digits, HEX_DIGITS)).sort((a, b) => a - b);
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return [];
    throw new SynodError('ERR_SYNOD_DIRECTORY', `${directory} cannot be read. Check its permissions.`, {
      cause: error,
    });
  }
}

export function openSnapshotFile(path: string): OpenSnapshot {
  const file = openSync(path, 'r');
  return {
    size: fstatSync(file).size,
    read: (offset, target, size) => readAll(file, path, offset, target, size),
    close: () => closeSync(file),
  };
}

function readAll(file: number, path: string, offset: number, target: Uint8Array, size: number): void {
  for (let done = 0; done < size;) {
    const got = readSync(file, target, done, size - done, offset + done);
    if (got === 0) throw new SynodError('ERR_SYNOD_SNAPSHOT_DAMAGED', `${path} became shorter while it was read.`);
    done += got;
  }
}

type Part = Pick<PublishTask, 'step' | 'file' | 'from' | 'end' | 'isUrgent' | 'watermark'>;
type RequestTask = (part: Part, settled: (failure: string) => void) => void;

/** The rewind files of a node (storage/rewind), as a group's snapshots see them. */
export interface SnapshotRewind {
  /** May move a retired snapshot away. */
  keep(path: string, watermark: Slot): void;
  /** Deletes them, and returns true if that has freed space. */
  giveUp(): boolean;
  /** Lists those of all WALs, and returns their size. */
  bytes(): number;
}

export class FileSnapshotStore implements SnapshotStore {
  readonly #directory: string;
  readonly #clusterId: number;
  readonly #group: GroupId;
  readonly #publish: (task: PublishTask) => void;
  readonly #asked = new Map<number, (failure: string) => void>();
  readonly #nextId: () => number;
  rewind: SnapshotRewind | undefined;

  /** `nextId` returns ids that are unique among all groups of the worker. */
  constructor(
    directory: string,
    clusterId: number,
    group: GroupId,
    nextId: () => number,
    publish: (task: PublishTask) => void,
  ) {
    this.#directory = directory;
    this.#clusterId = clusterId;
    this.#group = group;
    this.#nextId = nextId;
    this.#publish = publish;
    for (const name of namesIn(directory)) if (name.endsWith('.tmp')) rmSync(join(directory, name), { force: true });
    renameLegacySnapshots(directory);
  }

  list(): Slot[] {
    return listSnapshots(this.#directory);
  }

  open(watermark: Slot): OpenSnapshot {
    return openSnapshotFile(this.#path(watermark));
  }

  create(watermark: Slot): SnapshotTarget {
    const temporary = `${this.#path(watermark)}.${this.#nextId()}.tmp`;
    return withRoom(this.rewind, () => {
      makeDataDirectory(this.#directory);
      return new FileTarget(watermark, temporary, (part, settled) => this.#request(part, settled), this.rewind);
    });
  }

  #path(watermark: Slot): string {
    return snapshotPath(this.#directory, watermark);
  }

  #request(part: Part, settled: (failure: string) => void): void {
    const id = this.#nextId();
    assert(!this.#asked.has(id), 'each request must have a unique id');
    this.#asked.set(id, settled);
    const final = this.#path(part.watermark);
    const { group, clusterId } = { group: this.#group, clusterId: this.#clusterId };
    this.#publish({ ...part, id, directory: this.#directory, final, clusterId, group });
  }

  /**
   * Delivers the result of a background flush, publish or verify task; `failure` is empty on success. Returns false if
   * this store did not request the task `id`, which then belongs to another group.
   */
  settle(id: number, failure: string): boolean {
    const settled = this.#asked.get(id);
    if (settled === undefined) return false;
    this.#asked.delete(id);
    settled(failure);
    return true;
  }

  verify(watermark: Slot): () => number {
    let state = SNAPSHOT_PUBLISHING;
    this.#request(wholeOf('verify', this.#path(watermark), watermark), (failure) => {
      // The file may be the only copy. A peer that finds it damaged asks for another check.
      state = failure === '' || NOT_CHECKED.test(failure) ? SNAPSHOT_PUBLISHED : SNAPSHOT_FAILED;
    });
    return () => state;
  }

  setAside(watermark: Slot): void {
    for (const name of namesIn(this.#directory))
      if (name.endsWith('.damaged')) rmSync(join(this.#directory, name), { force: true });
    renameSync(this.#path(watermark), `${this.#path(watermark)}.damaged`);
  }

  remove(watermark: Slot): void {
    for (const path of pathsOf(this.#directory, watermark)) rmSync(path, { force: true });
  }

  retire(watermark: Slot): void {
    this.rewind?.keep(this.#path(watermark), watermark);
    this.remove(watermark);
  }

  bytes(): number {
    let bytes = 0;
    for (const name of namesIn(this.#directory))
      bytes += statSync(join(this.#directory, name), { throwIfNoEntry: false })?.size ?? 0;
    return bytes;
  }

  freeBytes(wantedBytes: number): number | undefined {
    const free = measureFutureVolume(this.#directory)?.freeBytes;
    return free === undefined || free >= wantedBytes ? free : free + (this.rewind?.bytes() ?? 0);
  }

  publishedAt(watermark: Slot): number {
    return statSync(this.#path(watermark), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  }
}

/** Runs `write`, and once more if the disk was full and the rewind files have made room. */
function withRoom<Result>(rewind: SnapshotRewind | undefined, write: (isRetry: boolean) => Result): Result {
  try {
    return write(false);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if ((code !== 'ENOSPC' && code !== 'EDQUOT') || rewind?.giveUp() !== true) throw error;
    return write(true);
  }
}

function wholeOf(step: PublishTask['step'], file: string, watermark: Slot): Part {
  return { step, file, from: 0, end: 0, isUrgent: false, watermark };
}

class FileTarget implements SnapshotTarget {
  readonly watermark: Slot;
  size = 0;
  failure = '';
  readonly #temporary: string;
  readonly #request: RequestTask;
  readonly #rewind: SnapshotRewind | undefined;
  #file: number;
  #state = SNAPSHOT_WRITING;
  /**
   * `#flushed` is the number of bytes that have been flushed to disk. `#asked` also includes the bytes whose flush is
   * in flight.
   */
  #flushed = 0;
  #asked = 0;
  #flushes = 0;

  constructor(watermark: Slot, temporary: string, request: RequestTask, rewind: SnapshotRewind | undefined) {
    this.#rewind = rewind;
    this.watermark = watermark;
    this.#temporary = temporary;
    this.#request = request;
    this.#file = openSync(temporary, 'w', dataFileMode(temporary));
  }

  append(bytes: Uint8Array): void {
    assert(this.#file >= 0, 'a snapshot file must be open to be appended to');
    withRoom(this.#rewind, (isRetry) =>
      writeWhole(this.#file, isRetry ? bytes.subarray(fstatSync(this.#file).size - this.size) : bytes),
    );
    this.size += bytes.length;
    if (this.size - this.#asked >= FLUSH_BYTES && this.#flushes < FLUSHES_MAX) this.#flush();
  }

  #flush(): void {
    const isUrgent = this.size - this.#flushed > URGENT_BYTES;
    const [from, end] = [this.#asked, this.size];
    this.#asked = end;
    this.#flushes += 1;
    this.#request(
      { step: 'flush', file: this.#temporary, from, end, isUrgent, watermark: this.watermark },
      (failure) => {
        this.#flushed = end;
        this.#flushes -= 1;
        if (failure !== '') this.#settle(failure);
        else if (this.#flushes > 0) return;
        else if (this.#state === SNAPSHOT_PUBLISHING) this.#name();
        // Start the next flush now. Normally `append` starts it, but the writer may have paused until more data is
        // flushed.
        else if (this.#file >= 0 && this.size - this.#asked >= FLUSH_BYTES) this.#flush();
      },
    );
  }

  get mayAppend(): boolean {
    return this.size - this.#flushed < BEHIND_BYTES;
  }

  publish(): void {
    this.#close();
    if (this.#state === SNAPSHOT_FAILED) return;
    this.#state = SNAPSHOT_PUBLISHING;
    if (this.#flushes === 0) this.#name();
  }

  /**
   * Requests the final fsync, verification and rename. It must be called only after every partial flush has returned,
   * because the kernel reports a failed write only once, so the final fsync could miss it.
   */
  #name(): void {
    const rest = { from: this.#asked, end: this.size, isUrgent: this.size <= SMALL_BYTES };
    this.#request({ ...wholeOf('publish', this.#temporary, this.watermark), ...rest }, (failure) =>
      this.#settle(failure),
    );
  }

  #settle(failure: string): void {
    this.failure = failure;
    this.#state = failure === '' ? SNAPSHOT_PUBLISHED : SNAPSHOT_FAILED;
  }

  state(): number {
    return this.#state;
  }

  abandon(): void {
    this.#close();
    rmSync(this.#temporary, { force: true });
  }

  #close(): void {
    if (this.#file >= 0) closeSync(this.#file);
    this.#file = -1;
  }
}
