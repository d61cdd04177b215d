/**
 * The entry point of the snapshot worker. It syncs a snapshot file, reads it back to verify it, and renames it to its
 * final name. These steps block on the disk, so they do not run in a group worker.
 *
 *   flush: start writeback ─▶ verify the previous part ─▶ wait      …      publish: sync ─▶ verify the rest ─▶ rename
 */
import { constants, setPriority } from 'node:os';
import { dirname } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { isMainThread } from 'node:worker_threads';
import { linuxPart, loadNative } from '../src/platform/addon/binding.ts';
import { renameOver } from '../src/platform/os.ts';
import { syncDirectory, syncFile } from '../src/platform/sync-path.ts';
import { openSnapshotFile, type PublishTask } from '../src/storage/snapshot/file-store.ts';
import { type Crc, SnapshotVerifier, snapshotChecksum } from '../src/storage/snapshot/format.ts';
import type { OpenSnapshot } from '../src/storage/snapshot/store.ts';

/**
 * Verifying a snapshot keeps a CPU core busy, so this thread lowers its priority in favor of the threads that apply
 * commands. This is done only on Linux, because elsewhere the priority applies to the whole process.
 */
if (!isMainThread && process.platform === 'linux') lowerPriority();

function lowerPriority(): void {
  try {
    setPriority(constants.priority.PRIORITY_BELOW_NORMAL);
  } catch {
    // The operating system did not allow lowering the priority, so the thread keeps its normal priority.
  }
}

type Task = PublishTask & { native: 'auto' | 'required' | 'off' };

/**
 * Performs one step on a snapshot file: flushing a part, verifying the file, or giving it its final name. The piscina
 * thread pool calls this function. It throws if the snapshot is corrupt or the disk reports an error.
 */
export function publish(task: Task): void {
  if (task.step === 'flush') flushPart(task);
  else if (task.step === 'verify') verifyRest(task);
  else name(task);
}

/**
 * Reads a snapshot file back and verifies its checksums, part by part as the file grows. The file is closed between
 * parts, because an open descriptor would keep the disk space of an abandoned, deleted snapshot in use.
 */
class ReadBack {
  readonly #verifier: SnapshotVerifier;
  readonly #file: string;
  #source: OpenSnapshot | undefined;

  constructor(task: Task) {
    this.#file = task.file;
    const read: OpenSnapshot['read'] = (offset, target, size) => this.#source?.read(offset, target, size);
    this.#verifier = new SnapshotVerifier(read, task, checksumOf(task.native));
  }

  advance(size: number): void {
    this.#read(() => this.#verifier.advance(size));
  }

  finish(): void {
    this.#read(({ size }) => this.#verifier.finish(size));
  }

  #read(verify: (source: OpenSnapshot) => void): void {
    const source = openSnapshotFile(this.#file);
    this.#source = source;
    try {
      verify(source);
    } finally {
      source.close();
    }
  }

  close(): void {
    this.#verifier.close();
  }
}

/**
 * The verification state of snapshot files that are still being written. The oldest entries are evicted, so that
 * entries of abandoned snapshots do not accumulate.
 */
const growing = new Map<string, ReadBack>();
const GROWING_MAX = 8;

/**
 * Flushes one part of a snapshot file to disk. On Linux with the addon, the previous part is verified while the disk
 * writes this part.
 */
function flushPart(task: Task): void {
  const binding = linuxPart(loadNative(task.native).binding);
  if (binding === undefined) {
    syncFile(task.file, 'fdatasyncSync');
    return;
  }
  check(binding.imageBegin(task.file, task.from, task.end), task);
  readBackOf(task).advance(task.from);
  check(binding.imageFlush(task.file, task.from, task.end, task.isUrgent), task);
}

function check(result: number, task: Task): void {
  if (result !== 0) throw new Error(`${task.file} cannot be written: ${getSystemErrorName(result)}`);
}

function readBackOf(task: Task): ReadBack {
  const known = growing.get(task.file);
  if (known !== undefined) return known;
  for (const file of growing.keys()) if (growing.size >= GROWING_MAX) forget(file);
  const readBack = new ReadBack(task);
  growing.set(task.file, readBack);
  return readBack;
}

function forget(file: string): void {
  growing.get(file)?.close();
  growing.delete(file);
}

function name(task: Task): void {
  const binding = linuxPart(loadNative(task.native).binding);
  if (binding !== undefined) check(binding.imageFlush(task.file, task.from, task.end, task.isUrgent), task);
  syncFile(task.file);
  verifyRest(task);
  renameOver(task.file, task.final);
  // Sync the snapshot's directory and its two ancestors, which may also be new. A file name is durable only if every
  // directory on its path is durable.
  syncDirectory(task.directory);
  syncDirectory(dirname(task.directory));
  syncDirectory(dirname(dirname(task.directory)));
}

let checksum: Crc | undefined;

function checksumOf(native: Task['native']): Crc {
  checksum ??= snapshotChecksum(loadNative(native).binding);
  return checksum;
}

/** Verifies the part of the file that has not been read back yet. */
function verifyRest(task: Task): void {
  const readBack = growing.get(task.file) ?? new ReadBack(task);
  growing.delete(task.file);
  try {
    readBack.finish();
  } finally {
    readBack.close();
  }
}
