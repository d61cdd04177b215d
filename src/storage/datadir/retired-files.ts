/**
 * Keeps the freeing of a node's old WALs and snapshots, which takes time in proportion to their size, out of the pause of
 * resharding. The large files get a second name, so the switch removes only their first. Nothing reads them again.
 */
import { existsSync, linkSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import { measureVolume } from '../../platform/free-space.ts';
import { makeDataDirectory } from '../../platform/private-files.ts';
import { mintId } from './files.ts';

const LARGE_BYTES = 1 << 20;
/** With less room for each new WAL, the old files must be gone before it starts. */
const ROOM_BYTES = 32 * LOG_SEGMENT_BYTES;

const retiredIn = (directory: string): string => join(directory, 'snapshots', 'retired.tmp');

const pathsIn = (folder: string, pattern: RegExp): string[] =>
  readdirSync(folder).flatMap((name) => (pattern.test(name) ? [join(folder, name)] : []));

const hasRoom = (directory: string, logs: number): boolean =>
  (measureVolume(join(directory, 'snapshots'))?.freeBytes ?? 0) >= logs * ROOM_BYTES;

/** Call it between the commit and the installation. `logs` is the new number of WALs. */
export function retireFiles(directory: string, logs: number): void {
  const snapshots = join(directory, 'snapshots');
  if (!hasRoom(directory, logs)) return;
  try {
    const folders = [...pathsIn(snapshots, /^group-\d+$/), ...pathsIn(directory, /^log-\d+$/)];
    for (const path of folders.flatMap((folder) => pathsIn(folder, /./))) {
      if (statSync(path).size < LARGE_BYTES) continue;
      makeDataDirectory(retiredIn(directory));
      linkSync(path, join(retiredIn(directory), String(mintId())));
    }
  } catch {
    // reason: without hard links, or with a WAL on another disk, the switch frees the remaining files itself.
  }
}

/** Removes a folder below `snapshots`, and leaves freeing it for later if there is room. */
export function retireFolder(directory: string, folder: string, logs: number): void {
  if (hasRoom(directory, logs)) {
    makeDataDirectory(retiredIn(directory));
    renameSync(folder, join(retiredIn(directory), String(mintId())));
  } else rmSync(folder, { recursive: true });
}

/** Frees the retired files without blocking the thread. What it fails to delete is left for the next start. */
export async function deleteRetiredFiles(directory: string): Promise<void> {
  const folder = retiredIn(directory);
  if (existsSync(folder)) await rm(folder, { recursive: true, force: true }).catch(() => {});
}
