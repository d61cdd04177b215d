/**
 * Makes the directory of a new cluster out of a backup.
 *
 *   backup ─▶ shard by shard: checked ─▶ reborn image ─▶ new-home ─▶ a directory that fits any node of any set of members, or a cluster in one process
 */
import { setImmediate as turn } from 'node:timers/promises';
import { SynodError } from '../../base/errors.ts';
import { loadNative } from '../../platform/addon/binding.ts';
import { restoredClusterId } from '../../storage/datadir/restored-directory.ts';
import { type Crc, readSnapshot, snapshotChecksum } from '../../storage/snapshot/format.ts';
import type { BackupPart } from './format.ts';
import { NewDirectory, rebornImage } from './new-directory.ts';
import { BackupReader } from './reader.ts';
import type { BackupProgress } from './take.ts';

const US_PER_MS = 1000;
/** The event loop gets a turn after so many chunks. */
const CHUNKS_PER_TURN = 16;

export interface RestoreOptions {
  onProgress?(progress: BackupProgress): void;
}

export interface Restored {
  directory: string;
  shards: number;
  /** When the backup was made. */
  madeAt: string;
  /** The ready-made state machine that it needs; '' for one of your own. */
  machine: string;
  bytes: number;
}

/**
 * Restores the backup `file` ('-' for the standard input) into a new directory. Rejects with ERR_SYNOD_BACKUP, ERR_SYNOD_DIRECTORY,
 * ERR_SYNOD_DIRECTORY_MISMATCH or ERR_SYNOD_DISK_FULL; then nothing was changed.
 */
export async function restore(file: string, directory: string, options: RestoreOptions = {}): Promise<Restored> {
  const reader = new BackupReader(file);
  try {
    return await restoreAll(reader, directory, options);
  } finally {
    reader.close();
  }
}

async function restoreAll(reader: BackupReader, directory: string, { onProgress }: RestoreOptions): Promise<Restored> {
  const { id, clusterId: from, shards, routesByTag, madeAt, machine } = reader.head;
  const clusterId = restoredClusterId(id);
  const crc = snapshotChecksum(loadNative('auto').binding);
  const home = new NewDirectory(directory, clusterId, crc);
  // No revision comes twice, though the same backup be restored again: none is given out faster than one in a microsecond for long.
  const leastRevision = Date.now() * US_PER_MS;
  try {
    for (let part = reader.next(); part !== undefined; part = reader.next()) {
      const { shard } = part;
      const steps = home.add(shard, part.slot, rebornPart(reader, part, crc, leastRevision));
      for (let step = 1; steps.next().done !== true; step++) {
        if (step % CHUNKS_PER_TURN !== 0) continue;
        onProgress?.({ done: shard, shards, bytes: home.bytes });
        await turn();
      }
    }
    home.finish({ clusterId, shards, routesByTag, origin: { backup: id, clusterId: from, madeAt } });
  } catch (error) {
    home.abandon();
    throw isDamage(error) ? reader.damaged(error) : error;
  }
  return { directory: home.directory, shards, madeAt, machine, bytes: home.bytes };
}

/** The shard's image as the new cluster begins with it; what is damaged is found out on the way. */
function* rebornPart(reader: BackupReader, part: BackupPart, crc: Crc, leastRevision: number): Generator<Uint8Array> {
  const { clusterId, machine } = reader.head;
  const chunks = readSnapshot(reader.source(part), { clusterId, group: part.shard, watermark: part.slot }, crc);
  yield* rebornImage(chunks, machine, leastRevision);
}

/** Of what was read; everything else says itself what is wrong. */
function isDamage(error: unknown): boolean {
  return (
    error instanceof SynodError &&
    ['ERR_SYNOD_SNAPSHOT_DAMAGED', 'ERR_SYNOD_DIRECTORY_MISMATCH', 'ERR_SYNOD_INVARIANT'].includes(error.code)
  );
}
