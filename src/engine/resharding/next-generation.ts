/**
 * Builds the resharded data (the next generation) of a stopped cluster from one snapshot per old shard, and switches
 * the data directory to it. If the build fails, the partial result is deleted and the old data stays in use.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { crc32c } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { Slot } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import { replicaDirectoryOf, type StoredCluster, switchGeneration } from '../../storage/datadir/cluster-directory.ts';
import { makeDirectory, mintId, syncDirectory, unwritable } from '../../storage/datadir/files.ts';
import { removeStages, shareStage, stageOf } from '../../storage/datadir/generation-switch.ts';
import { listSnapshots, openSnapshotFile, snapshotFileName } from '../../storage/snapshot/file-store.ts';
import { type Crc, readSnapshot, readSnapshotMembers } from '../../storage/snapshot/format.ts';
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
  const { directory, old, shards, logs, owner, crc, progress } = change;
  const clusterId = mintId();
  const dataDirs = Array.from({ length: old.replicas }, (_, replica) => replicaDirectoryOf(directory, replica));
  const [stage, ...others] = dataDirs.map((dataDir) => stageOf(dataDir, clusterId));
  const runner = new StepRunner(progress.tick);
  try {
    const snapshots = change.sources.map((replica, group) => new OldSnapshot(dataDirs[replica], old.clusterId, group));
    const next = { clusterId, shards, logs };
    await runner.run(build(dataDirs[0], { old, snapshots, next, owner, crc, progress }));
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

export interface GenerationBuild extends Pick<GenerationChange, 'owner' | 'crc' | 'progress'> {
  /** `replicas` counts the replicas in this process. */
  old: Pick<StoredCluster, 'shards' | 'logs' | 'routesByTag' | 'replicas'>;
  snapshots: readonly OldSnapshot[];
  next: { clusterId: number; shards: number; logs: number };
}

/**
 * Durably writes the new shards to the staging directory of a node. Resolves with a checksum that is equal at nodes that
 * have built the same states, or with 0 if the shards were only copied.
 */
export function buildGeneration(dataDir: string, plan: GenerationBuild): Promise<number> {
  return new StepRunner(plan.progress.tick).run(build(dataDir, plan, true)).catch((error) => {
    throw asTyped(dataDir, error);
  });
}

function* build(
  dataDir: string,
  { old, snapshots, next, owner, crc, progress }: GenerationBuild,
  isCompared = false,
): Generator<void, number> {
  const { clusterId, shards, logs } = next;
  const stage = stageOf(dataDir, clusterId);
  const plan = { from: old.shards, to: shards, routesByTag: old.routesByTag };
  const repartition = owner && new Repartition(plan, owner, isCompared ? crc : undefined);
  progress.begin('read');
  for (const [shard, snapshot] of snapshots.entries()) {
    if (repartition !== undefined) yield* snapshot.use(crc, (chunks) => repartition.read(shard, chunks));
    progress.done += 1;
  }
  repartition?.check({ replicas: old.replicas });
  const imageBytes = repartition?.imageBytes ?? snapshots.reduce((sum, snapshot) => sum + snapshot.bytes, 0);
  // Only the additional WALs need free disk space, one segment each, without which the resharded cluster cannot start.
  // The other new WALs reuse the space that is freed when the old WALs are deleted.
  const logBytes = Math.max(0, logs - old.logs) * old.replicas * LOG_SEGMENT_BYTES;
  checkDiskSpace(dataDir, imageBytes + logBytes, shards * old.replicas);
  progress.begin('write');
  makeDirectory(stage);
  // Every new shard starts at the highest slot of any old shard. Slot numbers must never decrease, because a state
  // machine may store them.
  const latest = snapshots.reduce((slot, { watermark }) => Math.max(slot, watermark), 0);
  // The members' epoch continues, and has a chosen slot in every new shard.
  const present = snapshots[0].members;
  const members = present && { ...present, since: latest - 1 };
  for (let group = 0; group < shards; group++, progress.done++) {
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

/** A snapshot of an old shard in one replica. */
export class OldSnapshot {
  readonly watermark: Slot;
  readonly #clusterId: number;
  readonly #group: number;
  readonly #path: string;

  /** Without `watermark`, it is the newest snapshot. */
  constructor(dataDir: string, clusterId: number, group: number, watermark?: Slot) {
    const folder = join(dataDir, 'snapshots', `group-${group}`);
    this.watermark = watermark ?? listSnapshots(folder).at(-1) ?? 0;
    this.#clusterId = clusterId;
    this.#group = group;
    this.#path = join(folder, snapshotFileName(this.watermark));
  }

  get exists(): boolean {
    return existsSync(this.#path);
  }

  get bytes(): number {
    const file = openSnapshotFile(this.#path);
    file.close();
    return file.size;
  }

  /** Undefined if the members have never changed. */
  get members(): MemberSet | undefined {
    const file = openSnapshotFile(this.#path);
    try {
      return readSnapshotMembers(file);
    } finally {
      file.close();
    }
  }

  *use(crc: Crc, work: (chunks: Generator<Uint8Array>) => Generator<void>): Generator<void> {
    const file = openSnapshotFile(this.#path);
    const chunks = readSnapshot(
      file,
      { clusterId: this.#clusterId, group: this.#group, watermark: this.watermark },
      crc,
    );
    try {
      yield* work(chunks);
    } finally {
      chunks.return(undefined);
      file.close();
    }
  }
}
