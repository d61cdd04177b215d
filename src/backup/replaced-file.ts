/** Keeps the file at a backup's path, unless the new backup makes it obsolete. */
import { rmSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { syncDirectory } from '../platform/sync-path.ts';
import { mintId } from '../storage/datadir/files.ts';
import { linkOrCopy } from '../storage/datadir/restored-directory.ts';
import { filesBeside, removeFiles } from './files-beside.ts';
import type { BackupHead } from './format.ts';
import { BackupReader } from './reader.ts';

/** A job that backs up a new cluster on each run must not fill the disk. */
const KEPT_FILES_MAX = 3;

/**
 * Gives the file at `path` a second name unless `backup` supersedes it, and returns a warning if it does so. The first
 * name stays, so that a crash leaves a complete file there.
 */
export function keepReplaced(backup: string, path: string): string | undefined {
  if (supersedes(backup, path)) return undefined;
  // The largest stay, so that the backups of empty clusters do not push a good one out.
  const earlier = filesBeside(path, /^\.\d+\.kept$/).sort((a, b) => b.stats.size - a.stats.size);
  const kept = `${path}.${mintId()}.kept`;
  try {
    linkOrCopy(path, kept);
  } catch (error) {
    rmSync(kept, { force: true });
    throw error;
  }
  syncDirectory(dirname(path));
  removeFiles(earlier.slice(KEPT_FILES_MAX - 1));
  return (
    `${path} is not known to be an earlier backup of this cluster, so it is kept as ${kept}. Rename it if you ` +
    `need it, because only ${KEPT_FILES_MAX} such files stay.`
  );
}

/** True if `path` is missing or empty, or is a backup of the same history in which no shard is ahead of `backup`. */
function supersedes(backup: string, path: string): boolean {
  if (!statSync(path, { throwIfNoEntry: false })?.size) return true;
  const [next, old] = [positionOf(backup), positionOf(path)];
  if (next === undefined || old === undefined) return false;
  const isBehind = old.slots.every((slot, shard) => slot <= next.slots[shard]);
  const [own, other] = [next.head.history, old.head.history];
  // A file without an id, as from 0.14, may be that of an earlier cluster with the same settings.
  if (own?.id === undefined || other?.id === undefined)
    return next.head.hasRandomId === true && old.head.clusterId === next.head.clusterId && isBehind;
  return (
    own.id === other.id && (own.reshardings === other.reshardings ? isBehind : own.reshardings > other.reshardings)
  );
}

/** Returns undefined unless the file is a complete backup. */
function positionOf(path: string): { head: BackupHead; slots: number[] } | undefined {
  let reader: BackupReader | undefined;
  try {
    reader = new BackupReader(path);
    const slots: number[] = [];
    for (let part = reader.next(); part !== undefined; part = reader.next()) {
      slots.push(part.slot);
      reader.skip(part);
    }
    return { head: reader.head, slots };
  } catch {
    // reason: a file that cannot be read as a backup is not known to be obsolete.
    return undefined;
  } finally {
    reader?.close();
  }
}
