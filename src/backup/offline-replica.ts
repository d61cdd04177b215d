/**
 * Rebuilds the state of a stopped member at any slot, without starting it or writing anything.
 *
 *   log-<k>/              per shard: the chosen slots, the votes, and the positions of values ─┐
 *   snapshots/group-<g>/  the newest snapshot from which the log continues ────────────────────┴─▶ replay ─▶ image
 *
 * Votes beyond the chosen slots are applied too, because each may have been acknowledged. If the copies of several
 * members are given, each such slot gets the vote with the highest ballot, as it would from a new leader (I7).
 *
 * If a log has a gap that a shard's newest snapshot covers, the shard continues with the records after the gap.
 */

import { join } from 'node:path';
import { assert } from '../base/assert.ts';
import { SynodError } from '../base/errors.ts';
import { Prng } from '../base/prng.ts';
import type { GroupId, LogPosition, Slot } from '../base/types.ts';
import { listOf } from '../coordinator/availability.ts';
import { hostingOptionsOf, timeZoneOf } from '../coordinator/rollout/machine-deployment.ts';
import { installEnvironment } from '../machine/environment/determinism.ts';
import type { HostedFactory } from '../machine/hosted-machine.ts';
import { loadHostedMachine } from '../machine/hosting/load.ts';
import { BALLOT_CHOSEN } from '../paxos/ballot.ts';
import { Configuration } from '../paxos/configuration.ts';
import { Replica } from '../paxos/replica.ts';
import { loadNative, type NativeBinding } from '../platform/addon/binding.ts';
import type { Applier } from '../replica/apply/applier.ts';
import { LogChain } from '../replica/group/log-chain.ts';
import { type Checkpoint, recoverRecord } from '../replica/group/recovery.ts';
import { SlotIndex } from '../replica/group/slot-index.ts';
import { readExpectedLog } from '../storage/datadir/expected-log.ts';
import { checkFirstSnapshot, nodeBeginsWithSnapshots } from '../storage/datadir/missing-files.ts';
import type { OfflineDirectory } from '../storage/datadir/offline-directory.ts';
import { listSnapshots, openSnapshotFile, snapshotPath } from '../storage/snapshot/file-store.ts';
import { type Crc, readSnapshot, readSnapshotChain, snapshotChecksum } from '../storage/snapshot/format.ts';
import { provesRejoin } from '../storage/wal/lost-state.ts';
import { damageText, recoverWal } from '../storage/wal/recovery.ts';
import { FileSegmentReader } from '../storage/wal/segment-reader.ts';
import type { RecordVisitor } from '../storage/wal/segment-scan.ts';
import { forEachStretch } from '../storage/wal/stretches.ts';
import { machineInHead } from './format.ts';
import { scratchOfNode } from './replay-pager.ts';
import { isDamagedSnapshot, type Locate, logChecksum, ShardReplayer } from './shard-replay.ts';

/**
 * Placeholder protocol settings. The Paxos state of an offline replica is never ticked, so these timeouts have no
 * effect.
 */
const UNUSED_TUNING = {
  heartbeatTicks: 1,
  electionTimeoutTicks: 4,
  electionJitterTicks: 1,
  retryTicks: 1,
  windowSlotsMax: 1,
  quiesceTicks: 0,
};
const WITHOUT_SURVIVOR =
  'Put its missing files back, or recover from the other survivors without this directory, which loses the writes that only it holds.';

/**
 * Gives this thread the environment of the member's workers, and returns a function that undoes this. Only commands of
 * the CLI replay offline, so the thread is not an application's.
 */
export const enterEnvironment = ({ directory }: OfflineDirectory): (() => void) =>
  installEnvironment(timeZoneOf(directory));

/** The state of a shard, as recovered from its log records. */
interface ShardRecords {
  readonly groupId: GroupId;
  readonly replica: Replica;
  readonly index: SlotIndex;
  readonly log: FileSegmentReader;
  readonly checkpoints: Checkpoint[];
  readonly chain: LogChain;
  recoverIndex(slot: Slot, position: LogPosition): void;
}

export interface ShardReach {
  shard: GroupId;
  /** All slots below this one are known to be chosen. */
  chosen: Slot;
  /** One past the last slot for which there is a value. */
  held: Slot;
  /** The number of slots between `chosen` and `held` for which there is no value. */
  missing: number;
}

/** Returns the copy that has the vote with the highest ballot for `slot`, if any has one. */
function bestHolder(copies: readonly ShardRecords[], slot: Slot): ShardRecords | undefined {
  let best: ShardRecords | undefined;
  let highest = -1;
  for (const copy of copies) {
    const { window } = copy.replica.state;
    if (copy.index.get(slot) === 0 || !window.contains(slot)) continue;
    const i = window.index(slot);
    const ballot = window.learned[i] === 1 ? BALLOT_CHOSEN : window.voteBallot[i];
    if (ballot <= highest) continue;
    best = copy;
    highest = ballot;
  }
  return best;
}

/** True if `later` continues the snapshot at `snapshot` with every slot that `known` reaches, and knows more. */
function reachesFurther(later: ShardRecords, known: ShardRecords, snapshot: Slot): boolean {
  const [own, other] = [later.replica.state, known.replica.state];
  if (own.configuration.epoch < other.configuration.epoch || own.commitWatermark < other.commitWatermark) return false;
  const needed = Math.max(own.commitWatermark, other.window.nextSlot);
  if (snapshot < own.truncationPoint || !later.index.holds(snapshot, needed)) return false;
  return own.commitWatermark > other.commitWatermark || own.window.nextSlot > other.window.nextSlot;
}

const lossText = (path: string, shards: readonly GroupId[]): string =>
  `${path} has lost records of ${listOf('shard', shards)}, and has not yet recovered them from the other members`;

export class OfflineReplica {
  readonly home: OfflineDirectory;
  /** The name of the built-in state machine, or '' for a user machine. */
  readonly machine: string;
  /** A message for each log that is damaged, or has recorded a loss that its peers have not yet repaired. */
  readonly damages: string[] = [];
  readonly replayer: ShardReplayer;
  readonly #binding: NativeBinding | undefined;
  readonly #crc: Crc;
  readonly #shards: ShardRecords[] = [];

  private constructor(
    dataDir: OfflineDirectory,
    machine: string,
    createMachine: HostedFactory,
    isOnlySurvivor: boolean,
  ) {
    this.home = dataDir;
    this.machine = machineInHead(machine);
    this.#binding = loadNative('auto').binding;
    this.#crc = snapshotChecksum(this.#binding);
    this.replayer = new ShardReplayer(
      createMachine,
      this.#binding,
      scratchOfNode(join(dataDir.directory, 'snapshots')),
    );
    for (let log = 0; log < dataDir.logs; log++) this.#readLog(log, isOnlySurvivor);
  }

  /**
   * Reads the member's logs. `machine` overrides the state machine that the directory records. The only survivor gives up
   * records that it cannot replay, whereas one of several keeps them, so that the operator decides about the loss.
   * `isEarlier` is true if only an earlier state will be replayed.
   */
  static async open(
    dataDir: OfflineDirectory,
    machine = dataDir.machine,
    isOnlySurvivor = false,
    isEarlier = false,
  ): Promise<OfflineReplica> {
    if (machine !== undefined)
      return new OfflineReplica(
        dataDir,
        machine,
        await loadHostedMachine(machine, await hostingOptionsOf(dataDir.directory, machine, isEarlier)),
        isOnlySurvivor,
      );
    const { directory } = dataDir;
    throw new SynodError('ERR_SYNOD_CONFIG', `${directory} does not record its state machine. Name it with --machine.`);
  }

  #checksum() {
    return logChecksum(this.#binding);
  }

  #readLog(logNumber: number, isOnlySurvivor: boolean): void {
    const { directory, clusterId, nodeId, shards, logs } = this.home;
    const path = join(directory, `log-${logNumber}`);
    const log = new FileSegmentReader(path);
    const here: ShardRecords[] = [];
    for (let group = logNumber; group < shards; group += logs) {
      const records = this.#recordsOf(group, log);
      this.#shards[group] = records;
      here.push(records);
    }
    const identity = { clusterId, nodeId, logNumber };
    const groups = here.map(({ groupId }) => groupId);
    // The core is not told of a loss, because it would drop the earlier votes, which a forced recovery needs.
    let unrepaired = new Set<GroupId>();
    const onLoss = (): void => {
      unrepaired = new Set(groups);
    };
    const visit: RecordVisitor = (record) => {
      if (provesRejoin(record)) unrepaired.delete(record.group);
      recoverRecord(this.#of(record.group), record);
    };
    const expected = readExpectedLog(path);
    const { damage } = recoverWal(log, identity, this.#checksum(), visit, onLoss, undefined, undefined, expected);
    // After a truncation, only the marks record a loss.
    const lost = groups.filter((group) => unrepaired.has(group) || this.#of(group).replica.state.voting === 'lost');
    if (damage !== undefined) this.damages.push(damageText(damage));
    else if (lost.length > 0) this.damages.push(lossText(path, lost));
    for (const records of here) this.#finish(records);
    if (damage === undefined && lost.length === 0) return;
    if (isOnlySurvivor) for (const records of here) this.#endAtGap(records);
    forEachStretch(log, identity, this.#checksum(), (visitStretch) => {
      const found = new Map(groups.map((group) => [group, this.#recordsOf(group, log)]));
      visitStretch((record) => recoverRecord(found.get(record.group) as ShardRecords, record));
      for (const [group, records] of found) {
        const snapshot = this.#finish(records);
        if (reachesFurther(records, this.#of(group), snapshot)) this.#shards[group] = records;
      }
    });
  }

  /**
   * Gives up a shard's records if they follow a gap that its newest snapshot does not cover, so that the snapshot can be
   * recovered. If the log was truncated beyond the snapshot, a later snapshot is missing instead, and nothing is given up.
   */
  #endAtGap({ groupId, replica, index, log }: ShardRecords): void {
    const { truncationPoint, commitWatermark } = replica.state;
    const bare = this.#recordsOf(groupId, log);
    const snapshot = this.#finish(bare);
    if (snapshot > 0 && snapshot >= truncationPoint && !index.holds(snapshot, commitWatermark))
      this.#shards[groupId] = bare;
  }

  /** Completes a shard's records with its newest snapshot, and returns that snapshot's watermark. */
  #finish({ groupId, replica, chain, index }: ShardRecords): Slot {
    const { truncationPoint, commitWatermark } = replica.state;
    chain.restart(index.startOf(truncationPoint, commitWatermark));
    chain.extend(commitWatermark);
    const newest = listSnapshots(this.#snapshots(groupId)).at(-1) ?? 0;
    replica.recovery.commit(newest);
    return newest;
  }

  #recordsOf(groupId: GroupId, log: FileSegmentReader): ShardRecords {
    const { nodeId, memberIds } = this.home;
    const place = memberIds.indexOf(nodeId);
    // A node that joined after the cluster was created is not among the founding members, so it starts with a
    // placeholder configuration for the first epoch.
    const configuration = place < 0 ? Configuration.unknown(1, 0, nodeId) : new Configuration(1, memberIds, place);
    // An offline replica never sends a message, so all shards can share one buffer for outgoing messages.
    const sibling = this.#shards.find(Boolean)?.replica;
    const replica = new Replica({
      configuration,
      timing: UNUSED_TUNING,
      prng: new Prng(1),
      sameValue: () => true,
      sibling,
    });
    const index = new SlotIndex();
    return {
      groupId,
      replica,
      index,
      log,
      checkpoints: [],
      chain: new LogChain(),
      recoverIndex: (slot, position) => index.set(slot, position),
    };
  }

  #of(group: GroupId): ShardRecords {
    const shard = this.#shards[group];
    assert(shard !== undefined, 'a log must contain only shards of its node');
    return shard as ShardRecords;
  }

  #snapshots(group: GroupId): string {
    return join(this.home.directory, 'snapshots', `group-${group}`);
  }

  /** Returns the copies of a shard whose votes count. The votes of an earlier epoch are void (M1). */
  #voting(group: GroupId, others: readonly OfflineReplica[]): ShardRecords[] {
    const copies = [this, ...others].map((member) => member.#of(group));
    const epoch = Math.max(...copies.map(({ replica }) => replica.state.configuration.epoch));
    return copies.filter(({ replica }) => replica.state.configuration.epoch === epoch);
  }

  /** Returns how far this member's log reaches in each shard. */
  reach(): ShardReach[] {
    return this.#shards.map(({ groupId }) => this.reachOf(groupId));
  }

  /** Returns the end of this member's chosen slots of a shard. */
  chosenIn(group: GroupId): Slot {
    return this.#of(group).replica.state.commitWatermark;
  }

  /** Returns the hashes of a shard's chosen values, from its log and its newest intact snapshot. */
  historyOf(group: GroupId): LogChain {
    const { chain } = this.#of(group);
    for (const watermark of listSnapshots(this.#snapshots(group)).toReversed()) {
      const source = openSnapshotFile(snapshotPath(this.#snapshots(group), watermark));
      try {
        for (const _chunk of readSnapshot(source, { clusterId: this.home.clusterId, group, watermark }, this.#crc));
        chain.continueFrom(watermark, readSnapshotChain(source));
        break;
      } catch (error) {
        if (!isDamagedSnapshot(error)) throw error;
      } finally {
        source.close();
      }
    }
    return chain;
  }

  /** Returns how far a shard's log reaches if the votes of `others`, which have no more chosen slots, are added. */
  reachOf(shard: GroupId, others: readonly OfflineReplica[] = []): ShardReach {
    const chosen = this.chosenIn(shard);
    const copies = this.#voting(shard, others);
    const held = Math.max(chosen, ...copies.map(({ replica }) => replica.state.window.nextSlot)) as Slot;
    let missing = 0;
    for (let slot = chosen; slot < held; slot++) if (bestHolder(copies, slot) === undefined) missing += 1;
    return { shard, chosen, held, missing };
  }

  /**
   * Rebuilds the state of a shard with all slots below `end` applied, yielding regularly. Throws ERR_SYNOD_LOG_DAMAGED
   * if the stored snapshots and log are not sufficient to reach that slot. Like a start, it throws
   * ERR_SYNOD_REPLAY_DIFFERS if the machine's replies are not those that were acknowledged. `others` are as in `reachOf`.
   */
  *replay(group: GroupId, end: Slot, others: readonly OfflineReplica[] = []): Generator<void, Applier> {
    const shard = this.#of(group);
    const chosen = this.chosenIn(group);
    const copies = this.#voting(group, others);
    const { directory } = this.home;
    if (chosen === 0 && nodeBeginsWithSnapshots(directory)) checkFirstSnapshot(join(directory, 'snapshots'), group);
    const found = listSnapshots(this.#snapshots(group)).filter((slot) => slot <= end);
    for (const from of [...found.reverse(), 0 as Slot]) {
      if (!shard.index.holds(from, Math.min(end, chosen) as Slot)) continue;
      const base = { watermark: from, path: snapshotPath(this.#snapshots(group), from) };
      const locate: Locate = (slot) => {
        const holder = slot < chosen ? shard : bestHolder(copies, slot);
        return holder && { log: holder.log, position: holder.index.get(slot) };
      };
      try {
        const applier = yield* this.replayer.replay(this.home, group, base, end, locate, shard.checkpoints);
        if (applier !== undefined) return applier;
      } finally {
        for (const { log } of [shard, ...copies]) log.close();
      }
    }
    const first = listSnapshots(this.#snapshots(group))[0];
    const advice = first === undefined ? 'its snapshots are missing' : `the oldest snapshot is at slot ${first}`;
    throw new SynodError(
      'ERR_SYNOD_LOG_DAMAGED',
      `Shard ${group} cannot be replayed to slot ${end} from ${this.home.directory}: ${advice}.${others.length > 0 ? ` ${WITHOUT_SURVIVOR}` : ''}`,
    );
  }
}
