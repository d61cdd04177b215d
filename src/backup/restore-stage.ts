/**
 * Writes the shards of a backup to the staging folder of a new directory. If the shard count changes, this runs on the
 * builder thread (resharding/build/builder-thread.ts).
 */
import { dirname } from 'node:path';
import type { Slot } from '../base/types.ts';
import { MessageChannels, type MessageLoss } from '../capture/message-channels.ts';
import { writeSnapshotFile } from '../capture/snapshot-file.ts';
import { loadNative } from '../platform/addon/binding.ts';
import { checkDiskSpace } from '../resharding/build/disk-space.ts';
import { hostImageOwner, type ImageOwner } from '../resharding/build/keyed-machine.ts';
import { Repartition } from '../resharding/build/repartition.ts';
import { ScratchFolder } from '../resharding/build/scratch-folder.ts';
import { StepRunner } from '../resharding/build/steps.ts';
import { type Crc, readSnapshot, snapshotChecksum } from '../storage/snapshot/format.ts';
import type { BackupPart } from './format.ts';
import { BackupReader, type ReaderPosition } from './reader.ts';
import { rewriteImageForRestore } from './rewritten-image.ts';
import type { BackupProgress } from './take.ts';

export interface RestoreTask {
  stage: string;
  /** The id and the shard count of the new cluster. */
  clusterId: number;
  shards: number;
  /** Describes the state machine for resharding. It is undefined if the shard count stays the same. */
  owner: ImageOwner | undefined;
  leastRevision: number;
}

export interface HandedOverRestore extends RestoreTask {
  backup: ReaderPosition;
}

export interface Staged {
  /** The built-in state machine that the data needs, or '' for a user machine. */
  machine: string;
  bytes: number;
  messageLosses: MessageLoss[];
  warning: string | undefined;
}

export function stageHandedOver(
  task: HandedOverRestore,
  onProgress: (progress: BackupProgress) => void,
): Promise<Staged> {
  return stageBackup(new BackupReader(task.backup), task, onProgress);
}

export async function stageBackup(
  reader: BackupReader,
  { stage, clusterId, shards, owner, leastRevision }: RestoreTask,
  onProgress: (progress: BackupProgress) => void,
): Promise<Staged> {
  const { shards: from, routesByTag, timeZone } = reader.head;
  let { machine } = reader.head;
  // A shard may have switched to the user's machine during a backup whose head names the kv machine.
  const onSwitched = (): void => {
    machine = '';
  };
  const crc = snapshotChecksum(loadNative('auto').binding);
  using scratch = new ScratchFolder(stage, Math.max(from, shards));
  const repartition =
    owner && new Repartition({ from, to: shards, routesByTag }, await hostImageOwner(owner, timeZone), scratch);
  const progress = { done: 0, shards: from + (owner === undefined ? 0 : shards), bytes: 0 };
  const runner = new StepRunner(() => onProgress({ ...progress }));
  const write = (group: number, watermark: Slot, chunks: Iterable<Uint8Array>): Generator<void> =>
    writeSnapshotFile(stage, { clusterId, group, watermark }, crc, chunks, (bytes) => {
      progress.bytes += bytes;
    });
  const channels = new MessageChannels();
  try {
    let latestSlot = 0;
    for (let part = reader.next(); part !== undefined; part = reader.next(), progress.done++) {
      const chunks = channels.read(part.shard, rewritePartForRestore(reader, part, crc, leastRevision, onSwitched));
      await runner.run(repartition?.read(part.shard, chunks) ?? write(part.shard, part.slot, chunks));
      latestSlot = Math.max(latestSlot, part.slot);
    }
    if (repartition !== undefined) {
      // A restore does not know the settings, and the node may keep records on disk.
      repartition.check({ replicas: 1, coldBytesMax: Number.POSITIVE_INFINITY });
      checkDiskSpace(dirname(stage), repartition.diskBytes, shards);
      for (let shard = 0; shard < shards; shard++, progress.done++)
        await runner.run(write(shard, latestSlot, await runner.run(repartition.image(shard))));
      scratch.delete();
    }
  } catch (error) {
    throw reader.explain(error);
  }
  onProgress({ ...progress });
  return { machine, bytes: progress.bytes, messageLosses: channels.losses, warning: repartition?.warnOfCold() };
}

/**
 * Yields a shard's serialized state, rewritten for the new cluster. Throws when it reaches a damaged block of the
 * backup.
 */
function* rewritePartForRestore(
  reader: BackupReader,
  part: BackupPart,
  crc: Crc,
  leastRevision: number,
  onSwitched: () => void,
): Generator<Uint8Array> {
  const { clusterId, machine } = reader.head;
  const chunks = readSnapshot(reader.source(part), { clusterId, group: part.shard, watermark: part.slot }, crc);
  yield* rewriteImageForRestore(chunks, machine, leastRevision, onSwitched);
}
