/**
 * Names and lists the rewind files of a node: the WAL segments and snapshots that it no longer needs, and keeps only so
 * that `synod backup --until` can go back in time. A start never reads them, and any of them may be deleted at any time.
 *
 *   log-<k>/rewind/    <cluster>-<log>-<period>-0-<segment number>-<0 for its period's first, else 1>.seg
 *   snapshots/rewind/  <cluster>-<log>-<period>-<shard>-<watermark>-<machine version>.snapshot
 *                      <cluster>-<log>-<time>-<shard>-<slot>-0.gap      a peer's snapshot replaced the log from this slot on
 *                      <cluster>-<logs>-<time>-<shards>-0-0.end         a resharding ended this generation of the data
 *
 * The files of one WAL are kept and deleted in *periods*. A period is named after the earliest time that can be reached
 * with its files, those of the later periods and the files in use.
 */
import { readdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { dataFileMode, makeDataDirectory } from '../../platform/private-files.ts';
import { syncDirectory } from '../../platform/sync-path.ts';

export interface RewindName {
  kind: 'seg' | 'snapshot' | 'gap' | 'end';
  clusterId: number;
  log: number;
  /** The file's period, or the time of a `gap` or an `end`. */
  timeMs: number;
  shard: number;
  /** The number of a segment, or a slot. */
  at: number;
  version: number;
}

export interface RewindFile extends RewindName {
  path: string;
  bytes: number;
  modifiedMs: number;
}

const FOLDER = 'rewind';
const NAME = /^(\d+)-(\d+)-(\d+)-(\d+)-(\d+)-(\d+)\.(seg|snapshot|gap|end)$/;

/** True for a file with data. The others are empty, and only their names count. */
export const holdsData = ({ kind }: RewindName): boolean => kind === 'seg' || kind === 'snapshot';

export const sumBytes = (files: readonly RewindFile[]): number => files.reduce((sum, { bytes }) => sum + bytes, 0);

/** Returns the `end` files, newest first. */
export const endsOf = (files: readonly RewindFile[]): RewindFile[] =>
  files.filter(({ kind }) => kind === 'end').sort((one, other) => other.timeMs - one.timeMs);

/** A file stays on its disk, because each WAL and the snapshots may have a disk of their own. */
function pathOf(dataDir: string, { kind, clusterId, log, timeMs, shard, at, version }: RewindName): string {
  const name = `${[clusterId, log, Math.ceil(timeMs), shard, at, version].join('-')}.${kind}`;
  return join(dataDir, kind === 'seg' ? `log-${log}` : 'snapshots', FOLDER, name);
}

/**
 * Moves the file `from` to the rewind files, or creates an empty one. Returns its path. Only an empty file is durable at
 * once. A power cut may undo a move until its folder has been synced.
 */
export function addRewindFile(dataDir: string, name: RewindName, from?: string): string {
  const path = pathOf(dataDir, name);
  makeDataDirectory(dirname(path));
  if (from !== undefined) renameSync(from, path);
  else {
    writeFileSync(path, '', { mode: dataFileMode(path) });
    syncRewindFolder(dirname(path));
  }
  return path;
}

/** Makes the moves into a folder durable. That must precede any other use of the files' former names. */
export function syncRewindFolder(folder: string): void {
  syncDirectory(dirname(folder));
  syncDirectory(folder);
}

/** Lists the folders that may hold rewind files, of one WAL or of all. They need not exist. */
export function rewindFolders(dataDir: string, log?: number): string[] {
  const parents =
    log === undefined
      ? namesIn(dataDir).filter((name) => /^(log-\d+|snapshots)$/.test(name))
      : [`log-${log}`, 'snapshots'];
  return parents.map((parent) => join(dataDir, parent, FOLDER));
}

export function namesIn(folder: string): string[] {
  try {
    return readdirSync(folder);
  } catch {
    // reason: most of these folders do not exist, and a node works without any of its rewind files.
    return [];
  }
}

/** Lists the rewind files. Those in `known` are not examined again, because a rewind file never changes. */
export function listRewindFiles(dataDir: string, known: readonly RewindFile[] = []): RewindFile[] {
  const byPath = new Map(known.map((file) => [file.path, file]));
  return rewindFolders(dataDir).flatMap((folder) =>
    namesIn(folder).flatMap((name) => byPath.get(join(folder, name)) ?? describe(folder, name) ?? []),
  );
}

function describe(folder: string, name: string): RewindFile | undefined {
  const path = join(folder, name);
  const match = NAME.exec(name);
  const stats = match === null ? undefined : statSync(path, { throwIfNoEntry: false });
  if (match === null || stats === undefined) return undefined;
  const [clusterId, log, timeMs, shard, at, version] = match.slice(1).map(Number);
  const kind = match[7] as RewindName['kind'];
  return { kind, clusterId, log, timeMs, shard, at, version, path, bytes: stats.size, modifiedMs: stats.mtimeMs };
}

/** Returns the disk space that the rewind files would give up. */
export const rewindBytes = (dataDir: string): number => sumBytes(listRewindFiles(dataDir));

/** Deletes all rewind files that hold data, and returns true if there were any. */
export function deleteRewindFiles(dataDir: string): boolean {
  const files = listRewindFiles(dataDir).filter(holdsData);
  for (const { path } of files) rmSync(path, { force: true });
  return files.length > 0;
}
