/**
 * What a member that does not run would know after its start, brought up to any slot, without starting it or writing anything.
 *
 *   log-<k>/ ─ records ─▶ per shard: what is chosen, what it voted for, where values stand ─┐
 *   snapshots/group-<g>/ ─ the newest from which the log goes on ───────────────────────────┴─▶ sessions, machine ─ slot by slot ─▶ image
 *
 * Behind what it knows to be chosen come its votes: each may have been acknowledged. They are taken as a new leader would take them that hears nobody else.
 */
import { join } from 'node:path';
import { assert } from '../../base/assert.ts';
import { NativeChecksum, softwareChecksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import type { GroupId, LogPosition, Slot } from '../../base/types.ts';
import { makeReplyMemory } from '../../machine/command-batch.ts';
import { loadHostedMachine, type MachineFactory } from '../../machine/load.ts';
import { nativeOpener } from '../../machine/native-machine.ts';
import { Configuration } from '../../paxos/configuration.ts';
import { recoverCommit } from '../../paxos/recovery.ts';
import { ReplicaState } from '../../paxos/replica-state.ts';
import { loadNative, type NativeBinding } from '../../platform/addon/binding.ts';
import { Applier } from '../../replica/apply/applier.ts';
import { SessionTable } from '../../replica/apply/session-table.ts';
import { recoverLoss, recoverRecord } from '../../replica/group/recovery.ts';
import { SlotIndex } from '../../replica/group/slot-index.ts';
import type { OfflineDirectory } from '../../storage/datadir/offline-directory.ts';
import { listSnapshots, openSnapshotFile, snapshotFileName } from '../../storage/snapshot/file-store.ts';
import { type Crc, readSnapshot, snapshotChecksum } from '../../storage/snapshot/format.ts';
import { damageText, recoverWal } from '../../storage/wal/recovery.ts';
import { FileSegmentReader } from '../../storage/wal/segment-reader.ts';
import { hostingOptionsOf } from '../machine-deployment.ts';
import { machineInHead } from './format.ts';
import { ValueReader } from './value-reader.ts';

/** Nothing here knows time. */
const STILL = {
  heartbeatTicks: 1,
  electionTimeoutTicks: 4,
  electionJitterTicks: 1,
  retryTicks: 1,
  windowSlotsMax: 1,
  quiesceTicks: 0,
};
/** Slots applied in one step. */
const SLOTS_PER_STEP = 256;

/** A shard as its records tell of it. */
interface ShardRecords {
  readonly groupId: GroupId;
  readonly replica: { readonly state: ReplicaState };
  readonly index: SlotIndex;
  readonly log: FileSegmentReader;
  recoverIndex(slot: Slot, position: LogPosition): void;
}

export interface ShardReach {
  shard: GroupId;
  /** All slots below are known to be chosen. */
  chosen: Slot;
  /** One past the last slot of which a value is here. */
  held: Slot;
  /** Slots between the two without a value: nothing was voted for here. */
  missing: number;
}

export class OfflineReplica {
  readonly home: OfflineDirectory;
  /** As the head of a backup names it. */
  readonly machine: string;
  /** Logs that are damaged, in the words of an operator: what stood behind that is gone. */
  readonly damages: string[] = [];
  readonly #createMachine: MachineFactory;
  readonly #binding: NativeBinding | undefined;
  readonly #crc: Crc;
  readonly #shards: ShardRecords[] = [];
  readonly #values: ValueReader;
  readonly #memory = makeReplyMemory();

  private constructor(home: OfflineDirectory, machine: string, createMachine: MachineFactory) {
    this.home = home;
    this.machine = machineInHead(machine);
    this.#createMachine = createMachine;
    this.#binding = loadNative('auto').binding;
    this.#crc = snapshotChecksum(this.#binding);
    this.#values = new ValueReader(this.#checksum());
    for (let log = 0; log < home.logs; log++) this.#readLog(log);
  }

  /** Reads its logs. `machine`: the state machine that it ran, instead of what the directory says. */
  static async open(home: OfflineDirectory, machine = home.machine): Promise<OfflineReplica> {
    if (machine !== undefined)
      return new OfflineReplica(home, machine, await loadHostedMachine(machine, hostingOptionsOf(home.directory)));
    const { directory } = home;
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `${directory} does not say which state machine it ran: name it with --machine.`,
    );
  }

  #checksum() {
    return this.#binding === undefined ? softwareChecksum : new NativeChecksum(this.#binding);
  }

  #readLog(logNumber: number): void {
    const { directory, clusterId, nodeId, shards, logs } = this.home;
    const log = new FileSegmentReader(join(directory, `log-${logNumber}`));
    const here: ShardRecords[] = [];
    for (let group = logNumber; group < shards; group += logs) {
      const records = this.#recordsOf(group, log);
      this.#shards[group] = records;
      here.push(records);
    }
    const { damage } = recoverWal(
      log,
      { clusterId, nodeId, logNumber },
      this.#checksum(),
      (record) => recoverRecord(this.#of(record.group), record),
      () => here.forEach(recoverLoss),
    );
    if (damage !== undefined) this.damages.push(damageText(damage));
    for (const { groupId, replica } of here) {
      const newest = listSnapshots(this.#snapshots(groupId)).at(-1) ?? 0;
      recoverCommit(replica.state, newest);
    }
  }

  #recordsOf(groupId: GroupId, log: FileSegmentReader): ShardRecords {
    const { nodeId, memberIds } = this.home;
    const place = memberIds.indexOf(nodeId);
    // Who joined later was none in the first epoch.
    const configuration = place < 0 ? Configuration.unknown(1, 0, nodeId) : new Configuration(1, memberIds, place);
    // Nothing is ever sent: one outbox does for all.
    const state = new ReplicaState(configuration, STILL, () => true, this.#shards.find(Boolean)?.replica.state.outbox);
    const index = new SlotIndex();
    return { groupId, replica: { state }, index, log, recoverIndex: (slot, position) => index.set(slot, position) };
  }

  #of(group: GroupId): ShardRecords {
    const shard = this.#shards[group];
    assert(shard !== undefined, 'a log holds the shards of its node');
    return shard as ShardRecords;
  }

  #snapshots(group: GroupId): string {
    return join(this.home.directory, 'snapshots', `group-${group}`);
  }

  /** How far this member knows each shard. */
  reach(): ShardReach[] {
    return this.#shards.map(({ groupId: shard, replica, index }) => {
      const { commitWatermark: chosen, window } = replica.state;
      const held = Math.max(chosen, window.nextSlot) as Slot;
      let missing = 0;
      for (let slot = chosen; slot < held; slot++) if (index.get(slot) === 0) missing += 1;
      return { shard, chosen, held, missing };
    });
  }

  /** The state of a shard with all slots below `end` applied, in steps. Throws ERR_SYNOD_LOG_DAMAGED where what it takes is not here. */
  *replay(group: GroupId, end: Slot): Generator<void, Applier> {
    const shard = this.#of(group);
    const chosen = shard.replica.state.commitWatermark;
    const found = listSnapshots(this.#snapshots(group)).filter((slot) => slot <= end);
    for (const from of [...found.reverse(), 0 as Slot]) {
      if (!shard.index.holds(from, Math.min(end, chosen) as Slot)) continue;
      const applier = this.#makeApplier(group);
      if (from > 0 && !(yield* this.#restore(applier, group, from))) continue;
      yield* this.#applyAll(applier, shard, from, end);
      return applier;
    }
    const first = listSnapshots(this.#snapshots(group))[0];
    const advice =
      first === undefined ? 'its snapshots are missing' : `the oldest state that is kept is that of slot ${first}`;
    throw new SynodError('ERR_SYNOD_LOG_DAMAGED', `Shard ${group} cannot be brought to slot ${end}: ${advice}.`);
  }

  #makeApplier(groupId: GroupId): Applier {
    const openNative = nativeOpener(this.#binding, groupId, 0);
    const machine = this.#createMachine({ groupId, replicaIndex: 0, openNative });
    return new Applier(machine, new SessionTable(), this.#memory);
  }

  /** False where the snapshot is damaged: an older one may do. */
  *#restore(applier: Applier, group: GroupId, watermark: Slot): Generator<void, boolean> {
    const source = openSnapshotFile(join(this.#snapshots(group), snapshotFileName(watermark)));
    try {
      const name = { clusterId: this.home.clusterId, group, watermark };
      yield* applier.restore(readSnapshot(source, name, this.#crc));
      return true;
    } catch (error) {
      if (error instanceof SynodError && error.code === 'ERR_SYNOD_SNAPSHOT_DAMAGED') return false;
      throw error;
    } finally {
      source.close();
    }
  }

  *#applyAll(applier: Applier, { index, log }: ShardRecords, from: Slot, end: Slot): Generator<void> {
    const values = this.#values;
    for (let slot = from; slot < end; slot++) {
      const position = index.get(slot);
      const length = position === 0 ? 0 : values.load(log, position);
      applier.applyValue(values.bytes, values.words, values.offset, length, slot);
      if (slot % SLOTS_PER_STEP === 0) yield;
    }
    log.close();
  }
}
