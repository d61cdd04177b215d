/**
 * After resharding, replaces the data of a replica with the new generation of data, which has its own cluster id,
 * shard count and WALs. The commit point is one atomic write of `cluster.json` (cluster-directory.ts), or of a node's
 * `node.json` (node-generation.ts).
 *
 *   before the write   replica-<i>/snapshots/reshard-<id>.tmp/group-<g>/ is built; a restart deletes it
 *   after the write    old WALs and snapshots are deleted ─▶ .tmp is renamed to .new
 *                      ─▶ its group-<g> directories move to snapshots/ ─▶ identity.json is rewritten
 *
 * After a crash, the next start repeats the steps after the write, so each step is idempotent. The directory then has
 * its usual layout. The staging directory is inside `snapshots`, and WAL directories are emptied in place, because each
 * of those directories may be on a disk of its own.
 */
import { existsSync, readdirSync, renameSync, rmdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { makeDataDirectory } from '../../platform/private-files.ts';
import { syncDirectory } from '../../platform/sync-path.ts';
import { makeDirectory } from './files.ts';
import { linkOrCopy } from './restored-directory.ts';

const SNAPSHOTS = 'snapshots';
const STAGE = /^reshard-\d+\.(tmp|new)$/;
const GROUP = /^group-\d+$/;
const LOG = /^log-(\d+)$/;

const namesIn = (directory: string): string[] => (existsSync(directory) ? readdirSync(directory) : []);

/**
 * Returns the staging directory in which resharding builds a replica's new snapshots. `clusterId` is the id that the
 * cluster will have afterwards.
 */
export function stageOf(dataDir: string, clusterId: number): string {
  return join(dataDir, SNAPSHOTS, `reshard-${clusterId}.tmp`);
}

/**
 * Durably links or copies the resharded snapshots from one replica's staging directory to another's. It yields after
 * each shard.
 */
export function* shareStage(from: string, to: string): Generator<void> {
  makeDirectory(to);
  const groups = readdirSync(from);
  for (const group of groups) {
    makeDataDirectory(join(to, group));
    for (const name of readdirSync(join(from, group))) linkOrCopy(join(from, group, name), join(to, group, name));
    yield;
  }
  for (const group of groups) yield syncDirectory(join(to, group));
  syncDirectory(to);
}

/**
 * Replaces a replica's WALs and snapshots with the resharded snapshots in its staging directory. Returns false, and
 * changes nothing, if there is no staging directory. That happens if the replica's directory was replaced after
 * resharding was committed.
 */
export function installStage(dataDir: string, clusterId: number, logs: number, { keepsStamp = false } = {}): boolean {
  const snapshots = join(dataDir, SNAPSHOTS);
  const staged = stageOf(dataDir, clusterId);
  const cleared = staged.replace(/tmp$/, 'new');
  if (existsSync(staged)) {
    deleteOldData(dataDir, logs, keepsStamp);
    renameSync(staged, cleared);
  }
  if (!existsSync(cleared)) return false;
  // Make the rename of the staging directory from `.tmp` to `.new` durable before moving the new snapshots out of it.
  // If a crash undid the rename, the next start would delete the already moved snapshots as old data.
  syncDirectory(snapshots);
  for (const group of readdirSync(cleared)) renameSync(join(cleared, group), join(snapshots, group));
  syncDirectory(snapshots);
  syncDirectory(cleared);
  for (let log = 0; log < logs; log++) makeDataDirectory(join(dataDir, `log-${log}`));
  syncDirectory(dataDir);
  return true;
}

function deleteOldData(dataDir: string, logs: number, keepsStamp: boolean): void {
  for (const name of readdirSync(dataDir)) {
    const log = LOG.exec(name)?.[1];
    if (log === undefined) continue;
    const directory = join(dataDir, name);
    for (const entry of readdirSync(directory, { withFileTypes: true }))
      if (entry.isFile()) rmSync(join(directory, entry.name));
    syncDirectory(directory);
    if (Number(log) >= logs) removeIfPossible(directory);
  }
  for (const stamp of keepsStamp ? [] : ['stamp', 'stamp.json']) rmSync(join(dataDir, stamp), { force: true });
  syncDirectory(dataDir);
  const snapshots = join(dataDir, SNAPSHOTS);
  for (const name of readdirSync(snapshots)) if (GROUP.test(name)) rmSync(join(snapshots, name), { recursive: true });
  syncDirectory(snapshots);
}

function removeIfPossible(directory: string): void {
  try {
    rmdirSync(directory);
  } catch {
    // reason: removal fails if the WAL directory is a mount point or a symbolic link. The directory is empty and
    // unused, so it may stay.
  }
}

/** Deletes the staging directories that an abandoned or completed resharding left in a replica's directory. */
export function removeStages(dataDir: string): void {
  const snapshots = join(dataDir, SNAPSHOTS);
  for (const name of namesIn(snapshots)) if (STAGE.test(name)) rmSync(join(snapshots, name), { recursive: true });
}
