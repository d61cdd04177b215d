/** Writes the snapshots of the next generation to a staging directory. It runs on the builder thread. */
import { renameSync } from 'node:fs';
import { dirname } from 'node:path';
import { assert } from '../../base/assert.ts';
import { crc32c } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { Slot } from '../../base/types.ts';
import { writeSnapshotFile } from '../../capture/snapshot-file.ts';
import type { CommonConfig } from '../../config/index.ts';
import { KvHashTable } from '../../machine/kv/hash-table.ts';
import { applyChanges } from '../../machine/kv/image.ts';
import { KvMachine } from '../../machine/kv/machine.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import { loadNative } from '../../platform/addon/binding.ts';
import { explainAllocation } from '../../platform/address-space.ts';
import { syncDirectory } from '../../platform/sync-path.ts';
import { type PreloadedStore, storeChunks } from '../../replica/apply/preloaded-store.ts';
import type { ShardChanges, TrackedShard } from '../../replica/apply/shard-changes.ts';
import type { StoredCluster } from '../../storage/datadir/cluster-directory.ts';
import { makeDirectory, unwritable } from '../../storage/datadir/files.ts';
import { stageOf } from '../../storage/datadir/generation-switch.ts';
import { retireFolder } from '../../storage/datadir/retired-files.ts';
import { type Crc, snapshotChecksum } from '../../storage/snapshot/format.ts';
import { checkDiskSpace } from './disk-space.ts';
import { DraftSnapshot } from './draft-snapshot.ts';
import { hostImageOwner, type ImageOwner } from './keyed-machine.ts';
import type { Purpose } from './kv-repartition.ts';
import { bytesOfSnapshots, OldSnapshot, type SnapshotAddress, storedStateBytes } from './old-snapshot.ts';
import { Repartition } from './repartition.ts';
import { ScratchFolder } from './scratch-folder.ts';
import { StepRunner } from './steps.ts';
import type { Clocks } from './time-shift.ts';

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
  /** The limit of the new shards of all replicas. */
  storeBytesMax: number;
  /** The disk space for their cold records. */
  coldBytesMax: number;
  /** Every member must complete its build with the same ones. */
  clocks?: Clocks | undefined;
  /** Given if the old shards still serve. A snapshot that is missing is then replaced by a later one. */
  purpose?: Exclude<Purpose, 'build'>;
  /** The memory into which a base may be loaded. */
  roomBytes?: number;
}

/** What a base waits for: any number of times the changes of each old store, and then its completion. */
export type Sequel = Uint8Array[] | Completion;

export interface Completion {
  clusterId: number;
  shards: readonly TrackedShard[];
  clocks: Clocks | undefined;
}

export interface BuildProgress {
  step: 'read' | 'write';
  /** The number of shards that the step has finished. */
  done: number;
  /** True when a base begins to wait for a sequel. */
  isWaiting?: boolean;
  /** The store of a new shard, once it is complete. */
  loaded?: PreloadedStore;
}

/** Resolves with a checksum that is equal at nodes that have built the same states, or with 0 if they were only copied. */
export async function writeGeneration(
  task: GenerationTask,
  onProgress: (progress: BuildProgress) => void,
  sequel?: () => Promise<Sequel>,
): Promise<number> {
  let latest: BuildProgress = { step: 'read', done: 0 };
  const report = (progress: BuildProgress): void => {
    latest = { step: progress.step, done: progress.done };
    onProgress(progress);
  };
  try {
    const owner =
      task.purpose === 'check' ? task.owner : task.owner && (await hostImageOwner(task.owner, task.timeZone));
    const runner = new StepRunner(() => onProgress(latest));
    const { dataDir, old, next } = task;
    using scratch = new ScratchFolder(stageOf(dataDir, next.clusterId), Math.max(old.shards, next.shards));
    const writer = new GenerationWriter({ ...task, owner }, scratch, report);
    await runner.run(writer.read());
    if (task.purpose === 'check') return 0;
    if (task.purpose === undefined || sequel === undefined) return await runner.run(writer.write());
    await runner.run(writer.writeBase());
    latest = { step: 'write', done: task.next.shards };
    for (;;) {
      onProgress({ ...latest, isWaiting: true });
      const input = await sequel();
      if (!Array.isArray(input)) return await runner.run(writer.complete(input));
      await runner.run(writer.catchUp(input));
    }
  } catch (error) {
    throw asTyped(task.dataDir, error);
  }
}

export function asTyped(directory: string, thrown: unknown): SynodError {
  const error = explainAllocation(thrown);
  return error instanceof SynodError ? error : unwritable(directory, error);
}

/** Every new shard starts at the highest slot of any old shard, because a machine may store slot numbers. */
export const latestOf = (slots: readonly Slot[]): Slot => slots.reduce((latest, slot) => Math.max(latest, slot), 0);

interface Start {
  watermark: Slot;
  members: MemberSet | undefined;
}

function startAfter(slots: readonly Slot[], members: MemberSet | undefined): Start {
  const watermark = latestOf(slots);
  // The members' epoch continues, and has a chosen slot in every new shard.
  return { watermark, members: members && { ...members, since: watermark - 1 } };
}

class GenerationWriter {
  readonly #task: GenerationTask;
  readonly #report: (progress: BuildProgress) => void;
  readonly #crc: Crc;
  readonly #stage: string;
  readonly #scratch: ScratchFolder;
  readonly #repartition: Repartition | undefined;
  readonly #snapshots: OldSnapshot[];
  readonly #drafts: { file: DraftSnapshot; store: KvHashTable | undefined }[] = [];

  constructor(task: GenerationTask, scratch: ScratchFolder, report: (progress: BuildProgress) => void) {
    const { old, next, owner } = task;
    this.#task = task;
    this.#report = report;
    this.#scratch = scratch;
    this.#crc = snapshotChecksum(loadNative(task.native).binding);
    this.#stage = stageOf(task.dataDir, next.clusterId);
    this.#snapshots = task.snapshots.map((address) => new OldSnapshot(...address));
    const plan = { from: old.shards, to: next.shards, routesByTag: old.routesByTag };
    this.#repartition =
      owner && new Repartition(plan, owner, scratch, task.isCompared ? this.#crc : undefined, task.purpose);
  }

  /** Reads the old shards, and throws if the new ones cannot be built or will not fit. */
  *read(): Generator<void> {
    const { dataDir, old, next, storeBytesMax, coldBytesMax, clocks, purpose } = this.#task;
    const repartition = this.#repartition;
    // Reading fills the scratch files before the exact need is known. A base's snapshots may have been replaced.
    if (purpose === 'base') checkDiskSpace(dataDir, storedStateBytes(dataDir, old.shards), 0);
    else if (purpose === undefined) checkDiskSpace(dataDir, bytesOfSnapshots(this.#snapshots), 0);
    for (let shard = 0; shard < old.shards; shard++) {
      this.#report({ step: 'read', done: shard });
      if (repartition !== undefined) yield* this.#readShard(repartition, shard);
    }
    repartition?.check({ replicas: old.replicas, storeBytesMax, coldBytesMax }, clocks);
    const diskBytes = repartition?.diskBytes ?? bytesOfSnapshots(this.#snapshots);
    // Only the additional WALs need free disk space, one segment each, without which the resharded cluster cannot start.
    // The other new WALs reuse the space that is freed when the old WALs are deleted.
    const logBytes = Math.max(0, next.logs - old.logs) * old.replicas * LOG_SEGMENT_BYTES;
    checkDiskSpace(dataDir, diskBytes + logBytes, next.shards * old.replicas);
  }

  *#readShard(repartition: Repartition, shard: number): Generator<void> {
    const [dataDir, clusterId, , least] = this.#snapshots[shard].address;
    try {
      yield* this.#snapshots[shard].use(this.#crc, (chunks) => repartition.read(shard, chunks));
    } catch (error) {
      if (this.#task.purpose === undefined || (error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      this.#snapshots[shard] = new OldSnapshot(dataDir, clusterId, shard);
      if (this.#snapshots[shard].watermark <= least) throw error;
      yield* this.#readShard(repartition, shard);
    }
  }

  /** Writes the new shards from final snapshots. */
  *write(): Generator<void, number> {
    const { clusterId, shards } = this.#task.next;
    const [stage, crc, snapshots, repartition] = [this.#stage, this.#crc, this.#snapshots, this.#repartition];
    const start = startAfter(
      snapshots.map(({ watermark }) => watermark),
      snapshots[0].members,
    );
    makeDirectory(stage);
    for (let group = 0; group < shards; group++) {
      this.#report({ step: 'write', done: group });
      if (repartition === undefined) {
        const { watermark, members } = snapshots[group];
        const header = { clusterId, group, watermark, members };
        yield* snapshots[group].use(crc, (chunks) => writeSnapshotFile(stage, header, crc, chunks));
      } else yield* writeSnapshotFile(stage, { clusterId, group, ...start }, crc, yield* repartition.image(group));
    }
    this.#scratch.delete();
    syncDirectory(stage);
    return this.#checksum(start);
  }

  /** Writes the new shards as drafts, and loads them if the memory allows it. */
  *writeBase(): Generator<void> {
    const repartition = this.#repartition as Repartition;
    const loads = repartition.storeBytes <= (this.#task.roomBytes ?? 0);
    makeDirectory(this.#stage);
    for (let group = 0; group < this.#task.next.shards; group++) {
      this.#report({ step: 'write', done: group });
      const file = new DraftSnapshot(this.#stage, group, this.#crc);
      const written = file.write(yield* repartition.image(group));
      const machine = loads ? new KvMachine(new KvHashTable(true)) : undefined;
      const chunks = storeChunks(written);
      if (machine !== undefined) yield* machine.restore(chunks);
      for (const _chunk of chunks) yield;
      this.#drafts.push({ file, store: machine?.records.store });
    }
    syncDirectory(this.#stage);
  }

  /** Patches the loaded stores. The files get the edits of all rounds in `complete`. */
  *catchUp(records: readonly Uint8Array[]): Generator<void> {
    const repartition = this.#repartition as Repartition;
    yield* repartition.catchUp(records);
    for (const [group, draft] of this.#drafts.entries()) {
      const { changes } = yield* repartition.patch(group);
      // If that fails, the new worker reads the file.
      if (draft.store !== undefined && !applyChanges(draft.store, changes)) draft.store = undefined;
    }
  }

  /** Brings the drafts and the loaded stores up to date, and moves the files to the stage of the attempt. */
  *complete({ clusterId, shards, clocks }: Completion): Generator<void, number> {
    const repartition = this.#repartition as Repartition;
    const slots = shards.map(({ applied }) => applied);
    assert(
      slots.every((slot, shard) => slot >= this.#snapshots[shard].watermark),
      'changes must not end before their base',
    );
    const start = startAfter(slots, shards[0].members);
    this.#report({ step: 'read', done: 0 });
    yield* repartition.update(
      shards.map(({ changes }) => changes as ShardChanges),
      clocks,
    );
    for (const [group, { file, store }] of this.#drafts.entries()) {
      this.#report({ step: 'write', done: group });
      const { edits, changes } = yield* repartition.patch(group);
      yield* file.complete({ clusterId, group, ...start }, edits);
      if (store === undefined || !applyChanges(store, changes)) continue;
      const loaded = { clusterId, group, watermark: start.watermark, parts: store.parts };
      this.#report({ step: 'write', done: group, loaded });
    }
    if (this.#scratch.isUsed) {
      this.#scratch[Symbol.dispose]();
      retireFolder(this.#task.dataDir, this.#scratch.path, this.#task.next.logs);
      syncDirectory(this.#stage);
    }
    renameSync(this.#stage, stageOf(this.#task.dataDir, clusterId));
    syncDirectory(dirname(this.#stage));
    return this.#checksum(start);
  }

  #checksum({ watermark, members }: Start): number {
    if (this.#repartition === undefined) return 0;
    const headers = Buffer.from(JSON.stringify([watermark, members]));
    return crc32c(headers, 0, headers.length, this.#repartition.checksum);
  }
}
