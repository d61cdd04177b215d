/** Rebuilds one shard's state in this thread, from a snapshot and the values of the later slots. */
import { setImmediate as turn } from 'node:timers/promises';
import { type Checksum, NativeChecksum, softwareChecksum } from '../base/crc32c.ts';
import { SynodError } from '../base/errors.ts';
import type { GroupId, LogPosition, Slot } from '../base/types.ts';
import { makeReplyMemory } from '../machine/command-batch.ts';
import type { HostedFactory } from '../machine/hosted-machine.ts';
import { nativeOpener } from '../machine/native-machine.ts';
import type { NativeBinding } from '../platform/addon/binding.ts';
import { Applier, MachineFailure } from '../replica/apply/applier.ts';
import { SessionTable } from '../replica/apply/session-table.ts';
import type { Checkpoint } from '../replica/group/recovery.ts';
import { ReplayCheck } from '../replica/worker/replay-check.ts';
import { openSnapshotFile } from '../storage/snapshot/file-store.ts';
import { type Crc, readSnapshot, type SnapshotName, snapshotChecksum } from '../storage/snapshot/format.ts';
import type { SegmentReader } from '../storage/wal/segment-reader.ts';
import { type ReplayPaging, type ReplayScratch, replayPaging } from './replay-pager.ts';
import { ValueReader } from './value-reader.ts';

const SLOTS_PER_STEP = 256;
const OTHER_CODE =
  'Name the code that wrote the log with --machine, or first start the node once with acceptChangedReplies.';

/** The data of a node between two reshardings. */
export interface Generation {
  clusterId: number;
  shards: number;
  logs: number;
}

/** The snapshot from which a replay starts. The watermark 0 stands for the empty state. */
export interface Base {
  watermark: Slot;
  path: string;
}

/** Finds a slot's record. A slot without one is a no-op. */
export type Locate = (slot: Slot) => { log: SegmentReader; position: LogPosition } | undefined;

export const logChecksum = (binding: NativeBinding | undefined): Checksum =>
  binding === undefined ? softwareChecksum : new NativeChecksum(binding);

export const isDamagedSnapshot = (error: unknown): boolean =>
  error instanceof SynodError && error.code === 'ERR_SYNOD_SNAPSHOT_DAMAGED';

/** Runs a replay to its end. The callbacks that a machine's logger defers run between its steps, or they would pile up. */
export async function runReplay(steps: Generator<void, Applier>): Promise<Applier> {
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value;
    await turn();
  }
}

export class ShardReplayer implements Disposable {
  readonly values: ValueReader;
  readonly #createMachine: HostedFactory;
  readonly #binding: NativeBinding | undefined;
  readonly #crc: Crc;
  readonly #scratch: ReplayScratch | undefined;
  readonly #memory = makeReplyMemory();
  readonly #remedy: string;
  #paging: ReplayPaging | undefined;

  /** `remedy` is the advice if the code gives other results than were logged. */
  constructor(
    createMachine: HostedFactory,
    binding: NativeBinding | undefined,
    scratch: ReplayScratch | undefined,
    remedy = OTHER_CODE,
  ) {
    this.#remedy = remedy;
    this.#scratch = scratch;
    this.#createMachine = createMachine;
    this.#binding = binding;
    this.#crc = snapshotChecksum(binding);
    this.values = new ValueReader(logChecksum(binding));
  }

  /**
   * Applies the slots from `base` up to `end`, yielding regularly. Returns undefined if the snapshot is damaged, so that
   * the caller can try an older one. Throws ERR_SYNOD_REPLAY_DIFFERS if the replies differ from the checkpoints.
   * The result is valid only until the next replay begins.
   */
  *replay(
    { clusterId, shards }: Generation,
    group: GroupId,
    { watermark, path }: Base,
    end: Slot,
    locate: Locate,
    checkpoints: readonly Checkpoint[],
  ): Generator<void, Applier | undefined> {
    this[Symbol.dispose]();
    const openNative = nativeOpener(this.#binding, group, 0);
    const machine = this.#createMachine({ groupId: group, shards, replicaIndex: 0, openNative });
    this.#paging = replayPaging(this.#scratch, machine);
    const applier = new Applier(machine, new SessionTable(), this.#memory, undefined, this.#paging?.pager);
    if (watermark > 0 && !(yield* this.#restore(applier, path, { clusterId, group, watermark }))) return undefined;
    const { values } = this;
    const check = new ReplayCheck(group, checkpoints, watermark, end, this.#remedy);
    try {
      for (let slot = watermark; slot < end; slot++) {
        const found = locate(slot);
        const length = found === undefined ? 0 : values.load(found.log, found.position);
        applier.applyValue(values.bytes, values.words, values.offset, length, slot);
        if (check.next === slot + 1) yield* check.compare(applier);
        if (slot % SLOTS_PER_STEP === 0) yield;
      }
    } catch (cause) {
      if (!(cause instanceof MachineFailure)) throw cause;
      const text = `The machine threw while shard ${group} was replayed. ${this.#remedy} ${cause.details}`;
      throw new SynodError('ERR_SYNOD_MACHINE_FAILED', text, { cause });
    }
    return applier;
  }

  /** Frees the last replayed shard. */
  [Symbol.dispose](): void {
    this.#paging?.[Symbol.dispose]();
    this.#paging = undefined;
  }

  *#restore(applier: Applier, path: string, name: SnapshotName): Generator<void, boolean> {
    const source = openSnapshotFile(path);
    try {
      yield* applier.restore(readSnapshot(source, name, this.#crc));
      return true;
    } catch (error) {
      if (isDamagedSnapshot(error)) return false;
      throw error;
    } finally {
      source.close();
    }
  }
}
