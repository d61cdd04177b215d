/** Writes the snapshots of the next generation to a staging directory. It runs on the builder thread. */
import { crc32c } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { CommonConfig } from '../../config/index.ts';
import { loadNative } from '../../platform/addon/binding.ts';
import { explainAllocation } from '../../platform/address-space.ts';
import type { StoredCluster } from '../../storage/datadir/cluster-directory.ts';
import { makeDirectory, syncDirectory, unwritable } from '../../storage/datadir/files.ts';
import { stageOf } from '../../storage/datadir/generation-switch.ts';
import { snapshotChecksum } from '../../storage/snapshot/format.ts';
import { writeSnapshotFile } from '../capture/snapshot-file.ts';
import { checkDiskSpace } from './disk-space.ts';
import { hostImageOwner, type ImageOwner } from './keyed-machine.ts';
import { OldSnapshot, type SnapshotAddress } from './old-snapshot.ts';
import { Repartition } from './repartition.ts';
import { StepRunner } from './steps.ts';

export interface GenerationTask {
  dataDir: string;
  /** `replicas` counts the replicas in this process. */
  old: Pick<StoredCluster, 'shards' | 'logs' | 'routesByTag' | 'replicas'>;
  snapshots: readonly SnapshotAddress[];
  next: { clusterId: number; shards: number; logs: number };
  /**
   * Describes the state machine that wrote the snapshots. Undefined if only the number of WALs changes, in which case
   * each shard's state is copied unchanged, whatever its machine.
   */
  owner: ImageOwner | undefined;
  timeZone: string | undefined;
  native: CommonConfig['native'];
  /** True if the caller needs the checksum. */
  isCompared: boolean;
}

export interface BuildProgress {
  step: 'read' | 'write';
  /** The number of shards that the step has finished. */
  done: number;
}

/** Resolves with a checksum that is equal at nodes that have built the same states, or with 0 if they were only copied. */
export async function writeGeneration(
  task: GenerationTask,
  onProgress: (progress: BuildProgress) => void,
): Promise<number> {
  let latest: BuildProgress = { step: 'read', done: 0 };
  const report = (progress: BuildProgress): void => {
    latest = progress;
    onProgress(progress);
  };
  try {
    const owner = task.owner && (await hostImageOwner(task.owner, task.timeZone));
    return await new StepRunner(() => onProgress(latest)).run(build({ ...task, owner }, report));
  } catch (error) {
    throw asTyped(task.dataDir, error);
  }
}

export function asTyped(directory: string, thrown: unknown): SynodError {
  const error = explainAllocation(thrown);
  return error instanceof SynodError ? error : unwritable(directory, error);
}

function* build(task: GenerationTask, report: (progress: BuildProgress) => void): Generator<void, number> {
  const { dataDir, old, next, owner, isCompared } = task;
  const { clusterId, shards, logs } = next;
  const snapshots = task.snapshots.map((address) => new OldSnapshot(...address));
  const crc = snapshotChecksum(loadNative(task.native).binding);
  const stage = stageOf(dataDir, clusterId);
  const plan = { from: old.shards, to: shards, routesByTag: old.routesByTag };
  const repartition = owner && new Repartition(plan, owner, isCompared ? crc : undefined);
  for (const [shard, snapshot] of snapshots.entries()) {
    report({ step: 'read', done: shard });
    if (repartition !== undefined) yield* snapshot.use(crc, (chunks) => repartition.read(shard, chunks));
  }
  repartition?.check({ replicas: old.replicas });
  const imageBytes = repartition?.imageBytes ?? snapshots.reduce((sum, snapshot) => sum + snapshot.bytes, 0);
  // Only the additional WALs need free disk space, one segment each, without which the resharded cluster cannot start.
  // The other new WALs reuse the space that is freed when the old WALs are deleted.
  const logBytes = Math.max(0, logs - old.logs) * old.replicas * LOG_SEGMENT_BYTES;
  checkDiskSpace(dataDir, imageBytes + logBytes, shards * old.replicas);
  makeDirectory(stage);
  // Every new shard starts at the highest slot of any old shard. Slot numbers must never decrease, because a state
  // machine may store them.
  const latest = snapshots.reduce((slot, { watermark }) => Math.max(slot, watermark), 0);
  // The members' epoch continues, and has a chosen slot in every new shard.
  const present = snapshots[0].members;
  const members = present && { ...present, since: latest - 1 };
  for (let group = 0; group < shards; group++) {
    report({ step: 'write', done: group });
    if (repartition === undefined) {
      const { watermark, members } = snapshots[group];
      const header = { clusterId, group, watermark, members };
      yield* snapshots[group].use(crc, (chunks) => writeSnapshotFile(stage, header, crc, chunks));
      continue;
    }
    const header = { clusterId, group, watermark: latest, members };
    yield* writeSnapshotFile(stage, header, crc, yield* repartition.image(group));
  }
  syncDirectory(stage);
  if (repartition === undefined) return 0;
  const headers = Buffer.from(JSON.stringify([latest, members]));
  return crc32c(headers, 0, headers.length, repartition.checksum);
}
