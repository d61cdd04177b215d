/**
 * Gives all replicas of an in-process cluster the newest snapshot that any of them has. Replicas take snapshots at
 * different slots, so after a crash they would replay different parts of the log. If the state machine's code has
 * changed meanwhile, they would then reach different states.
 */
import { copyFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { syncDirectory, syncFile } from '../../platform/sync-path.ts';
import { makeDirectory } from '../../storage/datadir/files.ts';
import { readDivergence } from '../../storage/snapshot/divergence-file.ts';
import { listSnapshots, snapshotFileName, snapshotPath } from '../../storage/snapshot/file-store.ts';

/**
 * Copies each shard's newest snapshot to the replicas that lack it. `dataDirs` are the replicas' snapshot directories,
 * and no worker may be running. To a replica, the copy looks like a snapshot that it received from a peer just before
 * it stopped. Returns a warning if a copy failed.
 */
export function shareNewestSnapshots(dataDirs: readonly string[], shards: number): string | undefined {
  try {
    for (let shard = 0; shard < shards; shard++) {
      const folders = dataDirs.map((dataDir) => join(dataDir, `group-${shard}`));
      const newest = folders.map((folder) => listSnapshots(folder).at(-1) ?? 0);
      // The snapshots of a replica that has diverged may hold its wrong state.
      const trusted = folders.map((folder, replica) => (readDivergence(folder) === undefined ? newest[replica] : 0));
      const watermark = Math.max(...trusted);
      for (const [replica, folder] of folders.entries())
        if (newest[replica] < watermark)
          copy(snapshotPath(folders[trusted.indexOf(watermark)], watermark), folder, snapshotFileName(watermark));
    }
    return undefined;
  } catch (error) {
    return `The newest snapshots could not be copied to all replicas: ${String(error)}. If the machine's code has changed since a crash, their states may now differ.`;
  }
}

function copy(from: string, to: string, name: string): void {
  const temporary = join(to, `${name}.0.tmp`);
  makeDirectory(to);
  try {
    copyFileSync(from, temporary);
    syncFile(temporary);
    renameSync(temporary, join(to, name));
  } finally {
    rmSync(temporary, { force: true });
  }
  syncDirectory(to);
}
