/** The offline tools of the runbooks. A run of a tool is plain data, so it can be sent to another process. */

import { forceNewCluster } from '../../../../src/backup/force-new-cluster.ts';
import { backupStopped } from '../../../../src/backup/offline-source.ts';
import { restore } from '../../../../src/backup/restore.ts';
import { writeBackup } from '../../../../src/backup/writer.ts';
import type { ClusterOptions } from '../../../../src/config/index.ts';
import { openCluster } from '../../../../src/open/open-cluster.ts';
import { acceptDirectory } from '../../../../src/storage/datadir/accept.ts';

export interface Tool {
  name: 'accept' | 'backup' | 'recover' | 'reshard' | 'restore';
  machine?: string | undefined;
  shards?: number;
  /** The members that `accept` excludes. */
  without?: number[];
  /** The settings with which `reshard` opens the directory as a cluster in one process. */
  settings?: ClusterOptions;
}

export interface Paths {
  directory: string;
  backup: string;
}

export async function executeTool(
  { name, machine, shards, settings, without }: Tool,
  { directory, backup }: Paths,
): Promise<void> {
  if (name === 'accept') acceptDirectory(directory, without && { without });
  else if (name === 'backup') await writeBackup(backupStopped(directory, { machine }), backup);
  else if (name === 'recover') await forceNewCluster(directory, { machine });
  else if (name === 'restore') await restore(backup, directory, { machine, shards });
  else {
    const cluster = await openCluster({ ...settings, directory, reshard: true });
    await cluster.backup(backup);
    await cluster.close();
  }
}
