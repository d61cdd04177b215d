/**
 * Lists or verifies the snapshot files below a path, without changing anything.
 *
 *   <cluster>/replica-<i>/snapshots/group-<g>/<watermark>.snapshot │ .damaged │ .<id>.tmp     start at any level
 */
import { readdirSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { SynodError } from '../../base/errors.ts';
import { openSnapshotFile } from './file-store.ts';
import { type Crc, readSnapshot, readSnapshotName } from './format.ts';

/** The maximum number of directory levels between a cluster's directory and its snapshots. */
const DEPTH_MAX = 4;
const FILE = /^([0-9a-f]{16})\.snap(?:shot)?(\.damaged|\.\d+\.tmp)?$/;
const GROUP = /^group-(\d+)$/;

export interface SnapshotInspection {
  path: string;
  /**
   * The shard that the snapshot belongs to, or -1 if neither the directory's name nor the file's header identifies it.
   */
  shard: number;
  watermark: number;
  bytes: number;
  /**
   * 'setAside' means that the file was found damaged and renamed. 'unfinished' means that it is still being written, or
   * was left by a process that exited.
   */
  state: 'published' | 'setAside' | 'unfinished';
  publishedAt: string;
  ageMs: number;
  /** The number of chunks of state machine data in the snapshot, or -1 if the snapshot was not verified. */
  chunks: number;
  /** What is wrong with the file, or null if nothing was found. */
  problem: string | null;
}

/** Lists every snapshot file below `directory`, sorted by path. Throws ERR_SYNOD_DIRECTORY if it cannot be read. */
export function inspectSnapshots(directory: string, nowMs: number): SnapshotInspection[] {
  return findFiles(directory, DEPTH_MAX)
    .sort()
    .map((path) => inspectFile(path, nowMs));
}

/** Like `inspectSnapshots`, but also reads and checks every block of each published snapshot. */
export function verifySnapshots(directory: string, nowMs: number, crc: Crc): SnapshotInspection[] {
  return inspectSnapshots(directory, nowMs).map((found) =>
    found.state === 'published' && found.problem === null ? verifyFile(found, crc) : found,
  );
}

function findFiles(directory: string, depth: number): string[] {
  const files: string[] = [];
  for (const entry of entriesOf(directory)) {
    const path = join(directory, entry.name);
    if (entry.isDirectory() && depth > 0) files.push(...findFiles(path, depth - 1));
    else if (entry.isFile() && FILE.test(entry.name)) files.push(path);
  }
  return files;
}

function entriesOf(directory: string) {
  try {
    return readdirSync(directory, { withFileTypes: true });
  } catch (cause) {
    throw new SynodError('ERR_SYNOD_DIRECTORY', `${directory} cannot be read. Check its path and permissions.`, {
      cause,
    });
  }
}

function inspectFile(path: string, nowMs: number): SnapshotInspection {
  const [, digits = '', ending] = FILE.exec(basename(path)) ?? [];
  const watermark = Number.parseInt(digits, 16);
  const { size, mtimeMs } = statSync(path);
  const group = Number(GROUP.exec(basename(dirname(path)))?.[1] ?? -1);
  const named = nameIn(path);
  const state = ending === undefined ? 'published' : ending === '.damaged' ? 'setAside' : 'unfinished';
  return {
    path,
    shard: group < 0 ? (named?.group ?? -1) : group,
    watermark,
    bytes: size,
    state,
    publishedAt: new Date(mtimeMs).toISOString(),
    ageMs: Math.max(0, Math.round(nowMs - mtimeMs)),
    chunks: -1,
    problem: state === 'published' ? problemOf(named, watermark, group) : null,
  };
}

function nameIn(path: string) {
  const source = openSnapshotFile(path);
  try {
    return readSnapshotName(source);
  } finally {
    source.close();
  }
}

function problemOf(named: ReturnType<typeof readSnapshotName>, watermark: number, group: number): string | null {
  if (named === undefined) return 'its first block is damaged';
  if (named.watermark !== watermark) return `its header names slot ${named.watermark}, so it was renamed`;
  if (group >= 0 && named.group !== group) return `its header names shard ${named.group}, so it was moved`;
  return null;
}

function verifyFile(found: SnapshotInspection, crc: Crc): SnapshotInspection {
  const source = openSnapshotFile(found.path);
  try {
    const name = readSnapshotName(source);
    let chunks = 0;
    if (name !== undefined) for (const _chunk of readSnapshot(source, name, crc)) chunks += 1;
    return { ...found, chunks };
  } catch (error) {
    return { ...found, problem: error instanceof Error ? error.message : String(error) };
  } finally {
    source.close();
  }
}
