/**
 * Builds the resharded data (the next generation) of a stopped cluster from one snapshot per old shard, and switches
 * the data directory to it. If the build fails, the partial result is deleted and the old data stays in use.
 */
import { join } from 'node:path';
import { SynodError } from '../../base/errors.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { Slot } from '../../base/types.ts';
import { replicaDirectoryOf, type StoredCluster, switchGeneration } from '../../storage/datadir/cluster-directory.ts';
import { makeDirectory, mintId, syncDirectory, unwritable } from '../../storage/datadir/files.ts';
import { removeStages, shareStage, stageOf } from '../../storage/datadir/generation-switch.ts';
import { listSnapshots, openSnapshotFile, snapshotFileName } from '../../storage/snapshot/file-store.ts';
import { type Crc, readSnapshot } from '../../storage/snapshot/format.ts';
import { writeSnapshotFile } from '../capture/snapshot-file.ts';
import { checkDiskSpace } from './disk-space.ts';
import type { ImageOwner } from './keyed-machine.ts';
import type { ReshardProgress } from './progress.ts';
import { Repartition } from './repartition.ts';
import { StepRunner } from './steps.ts';

export interface GenerationChange {
  directory: string;
  old: StoredCluster;
  /**
   * For each old shard, the index of a replica whose newest snapshot includes all of that shard's acknowledged
   * commands.
   */
  sources: readonly number[];
  shards: number;
  logs: number;
  /**
   * Describes the state machine that wrote the snapshots. Undefined if only the number of WALs changes, in which case
   * each shard's state is copied unchanged, whatever its machine.
   */
  owner: ImageOwner | undefined;
  crc: Crc;
  progress: ReshardProgress;
  /**
   * Returns true if this process still holds the data directory's lock, and false if another process has taken the lock
   * over.
   */
  isLocked(): boolean;
}

export async function changeGeneration(change: GenerationChange): Promise<void> {
  const { directory, old, shards, logs, progress } = change;
  const clusterId = mintId();
  const dataDirs = Array.from({ length: old.replicas }, (_, replica) => replicaDirectoryOf(directory, replica));
  const [stage, ...others] = dataDirs.map((dataDir) => stageOf(dataDir, clusterId));
  const runner = new StepRunner(progress.tick);
  try {
    await runner.run(build(change, stage, clusterId));
    for (const other of others) await runner.run(shareStage(stage, other));
  } catch (error) {
    if (change.isLocked()) dataDirs.forEach(removeStages);
    throw asTyped(directory, error);
  }
  if (!change.isLocked())
    throw new SynodError('ERR_SYNOD_DIRECTORY_LOCKED', `Another process took over ${directory}. Nothing was changed.`);
  progress.begin('switch');
  switchGeneration(directory, { clusterId, shards, logs });
}

const asTyped = (directory: string, error: unknown): SynodError =>
  error instanceof SynodError ? error : unwritable(directory, error);

function* build(change: GenerationChange, stage: string, clusterId: number): Generator<void> {
  const { directory, old, shards, logs, owner, crc, progress } = change;
  const snapshots = change.sources.map((replica, shard) => new OldSnapshot(change, replica, shard));
  const repartition = owner && new Repartition({ from: old.shards, to: shards, routesByTag: old.routesByTag }, owner);
  progress.begin('read');
  for (const [shard, snapshot] of snapshots.entries()) {
    if (repartition !== undefined) yield* snapshot.use((chunks) => repartition.read(shard, chunks));
    progress.done += 1;
  }
  repartition?.check({ replicas: old.replicas });
  const imageBytes = repartition?.imageBytes ?? snapshots.reduce((sum, snapshot) => sum + snapshot.bytes, 0);
  // Only the additional WALs need free disk space, one segment each, without which the resharded cluster cannot start.
  // The other new WALs reuse the space that is freed when the old WALs are deleted.
  const logBytes = Math.max(0, logs - old.logs) * old.replicas * LOG_SEGMENT_BYTES;
  checkDiskSpace(replicaDirectoryOf(directory, 0), imageBytes + logBytes, shards * old.replicas);
  progress.begin('write');
  makeDirectory(stage);
  // Every new shard starts at the highest slot of any old shard. Slot numbers must never decrease, because a state
  // machine may store them.
  const latest = snapshots.reduce((slot, { watermark }) => Math.max(slot, watermark), 0);
  for (let group = 0; group < shards; group++, progress.done++) {
    const write = (watermark: Slot, chunks: Iterable<Uint8Array>) =>
      writeSnapshotFile(stage, { clusterId, group, watermark }, crc, chunks);
    if (repartition !== undefined) yield* write(latest, yield* repartition.image(group));
    else yield* snapshots[group].use((chunks) => write(snapshots[group].watermark, chunks));
  }
  syncDirectory(stage);
}

/** The newest snapshot of a shard in one replica. */
class OldSnapshot {
  readonly watermark: Slot;
  readonly #change: GenerationChange;
  readonly #group: number;
  readonly #path: string;

  constructor(change: GenerationChange, replica: number, group: number) {
    const folder = join(replicaDirectoryOf(change.directory, replica), 'snapshots', `group-${group}`);
    this.watermark = listSnapshots(folder).at(-1) ?? 0;
    this.#change = change;
    this.#group = group;
    this.#path = join(folder, snapshotFileName(this.watermark));
  }

  get bytes(): number {
    const file = openSnapshotFile(this.#path);
    file.close();
    return file.size;
  }

  *use(work: (chunks: Generator<Uint8Array>) => Generator<void>): Generator<void> {
    const { old, crc } = this.#change;
    const file = openSnapshotFile(this.#path);
    const chunks = readSnapshot(file, { clusterId: old.clusterId, group: this.#group, watermark: this.watermark }, crc);
    try {
      yield* work(chunks);
    } finally {
      chunks.return(undefined);
      file.close();
    }
  }
}
