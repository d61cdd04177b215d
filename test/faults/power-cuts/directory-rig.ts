/**
 * Takes a replica's directory with several logs through repeated power cuts. It runs the production log writer,
 * recovery and directory code on a fake disk that drops, reorders and tears writes that are not durable. The disk may
 * also be corrupted, lose its oldest segment, be lost, or be replaced by an old copy.
 *
 *   each run: open the directory ─▶ recover all logs ─▶ check ─▶ votes, promises and markers in any order ─▶ power cut
 */

import { cpSync, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { softwareChecksum } from '../../../src/base/crc32c.ts';
import { SynodError } from '../../../src/base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../../src/base/limits.ts';
import type { Prng } from '../../../src/base/prng.ts';
import { RULES_13 } from '../../../src/base/rules.ts';
import { type OpenedDirectory, openDirectory } from '../../../src/storage/datadir/cluster-directory.ts';
import { ENTRY_HEADER_BYTES, KIND_PROMISE, KIND_VOTE } from '../../../src/storage/wal/format.ts';
import { openWal } from '../../../src/storage/wal/open.ts';
import type { WalWriter } from '../../../src/storage/wal/writer.ts';
import { TestDevice, TestMedium } from '../../support/test-device.ts';
import { GroupModel, type Recovered } from './group-model.ts';

const GROUPS_PER_LOG = 2;
const LOGS_MAX = 3;
const STEPS_MAX = 40;
const ROT_CHANCE = 0.04;
const LOSS_CHANCE = 0.03;
const OLD_COPY_CHANCE = 0.03;
const DELETION_CHANCE = 0.1;
const RETIRE_CHANCE = 0.15;
/** Each run adds a segment, so a log is truncated when it has this many. */
const SEGMENTS_MAX = 12;
/** The replica under test. The other two have only identity files. */
const REPLICA = 0;

/** Counts how often each safety rule was exercised. A run proves nothing about a rule that it never exercised. */
export class RuleCounts {
  /** Power cuts while responses were waiting for their records. */
  S1 = 0;
  /** Power cuts while a candidate's own promise was not yet durable. */
  S2 = 0;
  /** Recoveries that found a gap or a torn write, and cut the log there. */
  S11 = 0;
  /** Losses of state that were detected, and reported at each start until the replica had rejoined. */
  S12 = 0;
  /** Directories that were rejected because they were empty, an old copy, foreign, or already open. */
  S13 = 0;
  /** Truncations that removed segments, for reuse, after the groups had rewritten their hard state. */
  S14 = 0;
  /** Starts with a different number of workers that recovered every log. */
  S15 = 0;
  /** Deletions of an oldest segment that were reported as damage. */
  T18 = 0;
}

/** The write buffers of the logs. Only one run uses them at a time. */
const CHUNKS = Array.from({ length: LOGS_MAX }, () =>
  Array.from({ length: 2 }, () => new SharedArrayBuffer(LOG_SEGMENT_BYTES)),
);

interface RigLog {
  medium: TestMedium;
  device: TestDevice;
  writer: WalWriter;
  groups: GroupModel[];
}

/** A copy of the identity files and disks, taken at any earlier time. */
interface Copy {
  home: string;
  media: TestMedium[];
}

/** True if the directory was lost, or is known to be a copy. */
function hasForgotten(opened: OpenedDirectory): boolean {
  return opened.hasLostState(REPLICA) || opened.isUnverified(REPLICA);
}

export class DirectoryRig {
  readonly counts: RuleCounts;
  cuts = 0;
  violation = '';
  readonly #prng: Prng;
  readonly #root: string;
  readonly #logCount: number;
  readonly #media: TestMedium[];
  readonly #groups: GroupModel[][];
  #logs: RigLog[] = [];
  #opened: OpenedDirectory | undefined;
  #copy: Copy | undefined;
  /** The disks that were harmed since the last start. Any other must open without damage. */
  readonly #harmed = new Map<TestMedium, 'corruption' | 'deletion'>();

  constructor(prng: Prng, counts: RuleCounts) {
    this.#prng = prng;
    this.counts = counts;
    const shared = '/dev/shm';
    this.#root = mkdtempSync(join(existsSync(shared) ? shared : tmpdir(), 'synod-power-cuts-'));
    this.#logCount = prng.range(1, LOGS_MAX + 1);
    this.#media = Array.from({ length: this.#logCount }, () => new TestMedium());
    for (const medium of this.#media) medium.isRecycling = true;
    this.#groups = this.#media.map((_, log) =>
      Array.from({ length: GROUPS_PER_LOG }, (_unused, n) => new GroupModel(log * GROUPS_PER_LOG + n)),
    );
  }

  /** Alternates runs and power cuts until `cuts` is reached or a check fails. */
  run(cuts: number): void {
    try {
      this.#open(false);
      while (this.cuts < cuts && this.violation === '') this.#live();
    } finally {
      this.#opened?.release();
      rmSync(this.#root, { recursive: true, force: true });
    }
  }

  #live(): void {
    const prng = this.#prng;
    for (let steps = prng.range(0, STEPS_MAX); steps > 0; steps--) this.#step(prng.pick(this.#logs));
    if (prng.chance(RETIRE_CHANCE)) this.#truncate(prng.pick(this.#logs));
    for (const log of this.#logs) if (log.medium.segments.size > SEGMENTS_MAX) this.#truncate(log);
    const isRotten = prng.chance(ROT_CHANCE) && this.#rot(prng.pick(this.#logs));
    this.#cut();
    this.#opened?.release();
    if (!isRotten && prng.chance(DELETION_CHANCE)) this.#deleteOldest(prng.pick(this.#logs));
    const isHarmed = this.#harmed.size > 0;
    if (!isHarmed && prng.chance(LOSS_CHANCE)) this.#lose();
    else if (!isHarmed && this.#copy !== undefined && prng.chance(OLD_COPY_CHANCE))
      this.#restoreCopy(this.#copy as Copy);
    else this.#open(false);
  }

  /** Recovery must report the deletion, unless a truncation had already made the segment unnecessary. */
  #deleteOldest({ medium, writer, groups }: RigLog): void {
    const [oldest, next] = medium.list();
    const hasLaterWrite = writer.durablePosition > next && writer.durablePosition % LOG_SEGMENT_BYTES > LOG_BLOCK_BYTES;
    if (!hasLaterWrite || groups.some(({ isForgetful }) => isForgetful)) return;
    medium.segments.delete(oldest);
    this.#harmed.set(medium, 'deletion');
  }

  #step({ device, writer, groups }: RigLog): void {
    const prng = this.#prng;
    const group = prng.pick(groups);
    const roll = prng.float();
    if (roll < 0.45) group.vote(writer, this.#value(), prng.chance(0.2));
    else if (roll < 0.55) group.promise(writer, prng.chance(0.5));
    else if (roll < 0.57) writer.endSegment();
    else if (roll < 0.75) writer.submit(false);
    else if (roll < 0.95 && device.inFlight.length > 0) device.complete(prng.range(0, device.inFlight.length));
    else if (writer.writeFloor()) writer.submit(true);
    if (writer.poll()) for (const one of groups) one.onDurable(writer.durablePosition);
    writer.tick();
  }

  #value(): string {
    const length = this.#prng.chance(0.1) ? this.#prng.range(4000, 20_000) : this.#prng.range(1, 300);
    return String.fromCharCode(this.#prng.range(97, 123)).repeat(length);
  }

  #settle({ device, writer, groups }: RigLog): void {
    do {
      writer.submit(false);
      device.completeAll();
      writer.poll();
    } while (writer.isBusy);
    for (const group of groups) group.onDurable(writer.durablePosition);
  }

  /**
   * Rewrites each group's hard state in a marker record, makes it durable, and then removes old segments. A power cut
   * may follow any of these steps.
   */
  #truncate(log: RigLog): void {
    const { writer, groups } = log;
    if (groups.some(({ isForgetful }) => isForgetful)) return;
    const limit = writer.appendedPosition;
    for (const group of groups) group.mark(writer);
    writer.announceStart(limit);
    if (this.#prng.chance(0.5)) writer.submit(false);
    if (this.#prng.chance(0.7)) this.#settle(log);
    // The writer must refuse while the new start is not durable.
    if (writer.retire(limit) === 0) return;
    this.counts.S14 += 1;
    for (const group of groups) group.onRetired();
  }

  /**
   * Corrupts a durable write of this run. A later record states that the write was durable, so recovery can tell the
   * corruption from a torn write. Returns false if there is no such write yet.
   */
  #rot(log: RigLog): boolean {
    const { writer, medium, groups } = log;
    if (groups.some(({ isForgetful }) => isForgetful) || !writer.isBusy) return false;
    const first = writer.durablePosition;
    this.#settle(log);
    if (writer.writeFloor()) this.#settle(log);
    medium.flip(first + this.#prng.range(0, ENTRY_HEADER_BYTES));
    this.#harmed.set(medium, 'corruption');
    return true;
  }

  /** Cuts the power. Of each write in flight, all, some or none of the sectors reach the disk. */
  #cut(): void {
    const prng = this.#prng;
    this.cuts += 1;
    for (const { device, groups } of this.#logs) {
      if (groups.some(({ hasPending }) => hasPending)) this.counts.S1 += 1;
      if (groups.some(({ hasOwnPending }) => hasOwnPending)) this.counts.S2 += 1;
      device.inFlight.forEach((_, index) => {
        const kind = prng.range(0, 4);
        const fate = kind === 0 ? 0 : kind === 1 ? 2 ** 32 - 1 : prng.next32();
        device.tear(index, (sector) => ((fate >>> (sector % 32)) & 1) !== 0);
      });
    }
  }

  #open(isLost: boolean): void {
    this.#opened = this.#openDirectory('refuse', this.#prng.range(1, LOGS_MAX + 1), isLost);
    this.#logs = this.#media.map((_, log) => this.#openLog(log));
    if (this.violation === '') this.#keep(this.#opened);
  }

  /** Opens the directory. The identity is created again if it was lost, and must exist otherwise. */
  #openDirectory(lostReplicas: 'refuse' | 'rejoin', workers: number, isLost: boolean): OpenedDirectory {
    const mayRejoin = isLost ? 'rejoin' : lostReplicas;
    const isFirst = this.cuts === 0;
    const opened = openDirectory({
      rules: RULES_13,
      directory: this.#root,
      replicas: 3,
      shards: this.#logCount * GROUPS_PER_LOG,
      workers: isFirst ? this.#logCount : workers,
      lostReplicas: mayRejoin,
    });
    if (opened.logs !== this.#logCount) this.#violate(`${this.#logCount} logs were made, ${opened.logs} are opened`);
    if (!isFirst && workers !== this.#logCount) this.counts.S15 += 1;
    if (hasForgotten(opened) !== isLost) this.#violate('the directory is taken for what it is not');
    return opened;
  }

  #openLog(log: number): RigLog {
    const medium = this.#media[log] as TestMedium;
    const groups = this.#groups[log] as GroupModel[];
    const hasLostState = this.#opened !== undefined && hasForgotten(this.#opened);
    const device = new TestDevice(medium, CHUNKS[log] as SharedArrayBuffer[]);
    const records: Recovered[] = [];
    const forgetful = new Set<number>();
    const { log: writer, recovery } = openWal({
      device,
      reader: medium,
      chunks: CHUNKS[log] as SharedArrayBuffer[],
      checksum: softwareChecksum,
      identity: { clusterId: 1, nodeId: 1, logNumber: log },
      visitor: (record, bytes, _words, offset) => {
        const start = offset + ENTRY_HEADER_BYTES;
        const length = record.kind === KIND_VOTE ? record.valueLength : 0;
        const value = Buffer.from(bytes.slice(start, start + length)).toString('latin1');
        records.push({ ...record, value });
        if (record.kind === KIND_PROMISE) forgetful.delete(record.group);
      },
      onStateLost: () => {
        for (const { id } of groups) forgetful.add(id);
      },
      mayRejoin: true,
      hasLostState,
      aheadOffset: this.#prng.chance(0.5) ? LOG_BLOCK_BYTES : LOG_SEGMENT_BYTES,
    });
    const harm = this.#harmed.get(medium);
    this.#harmed.delete(medium);
    if (recovery.damage !== undefined && harm === undefined)
      this.#violate(`log ${log}: a power cut was reported as damage: ${recovery.damage.reason}`);
    if (harm === 'deletion' && recovery.damage !== undefined) this.counts.T18 += 1;
    // If the new start has reached the disk but an earlier write has not, the truncation counts as done.
    else if (harm === 'deletion' || recovery.leftovers.length > 0) for (const group of groups) group.onDeleted(records);
    if (recovery.damage !== undefined || hasLostState) {
      this.counts.S12 += 1;
      for (const group of groups) group.forget();
    } else if (recovery.isTorn) this.counts.S11 += 1;
    for (const group of groups) {
      const verdict = group.judge(
        records.filter((record) => record.group === group.id),
        forgetful.has(group.id),
      );
      if (verdict !== '') this.#violate(`log ${log}, group ${group.id}: ${verdict}`);
    }
    return { medium, device, writer, groups };
  }

  /**
   * Records the start once all logs are open. Sometimes it also takes a copy, or tries to open the directory a second
   * time.
   */
  #keep(opened: OpenedDirectory): void {
    for (let replica = 0; replica < 3; replica++)
      for (let log = 0; log < this.#logCount; log++)
        writeFileSync(join(opened.logDirectory(replica, log), 'made.seg'), '');
    opened.settle();
    // Mark the directory as verified. Any loss is recorded in the logs by now, and the model treats an old copy like a
    // loss.
    opened.trust(REPLICA);
    if (this.#prng.chance(0.1)) this.#mustRefuse('ERR_SYNOD_DIRECTORY_LOCKED');
    if (!this.#prng.chance(0.05) || this.#groups.flat().some(({ isForgetful }) => isForgetful)) return;
    const home = join(this.#root, 'copy');
    cpSync(join(this.#root, `replica-${REPLICA}`), home, { recursive: true });
    this.#copy = { home, media: this.#media.map((medium) => medium.clone()) };
  }

  #lose(): void {
    rmSync(join(this.#root, `replica-${REPLICA}`), { recursive: true });
    for (const medium of this.#media) medium.wipe();
    this.#comeBack();
  }

  #restoreCopy({ home, media }: Copy): void {
    rmSync(join(this.#root, `replica-${REPLICA}`), { recursive: true });
    cpSync(home, join(this.#root, `replica-${REPLICA}`), { recursive: true });
    this.#media.forEach((medium, log) => {
      medium.wipe();
      for (const [base, bytes] of (media[log] as TestMedium).segments) medium.segments.set(base, bytes.slice());
    });
    this.#copy = undefined;
    this.counts.S13 += 1;
    this.#open(true);
  }

  /** Checks that the start is rejected, and then allows the replica to rejoin, as an operator would. */
  #comeBack(): void {
    this.#mustRefuse('ERR_SYNOD_DIRECTORY_MISMATCH');
    this.#open(true);
  }

  #mustRefuse(code: string): void {
    try {
      this.#openDirectory('refuse', 1, false).release();
    } catch (error) {
      if (!(error instanceof SynodError) || error.code !== code) throw error;
      this.counts.S13 += 1;
      return;
    }
    this.#violate(`the directory was not refused with ${code}`);
  }

  #violate(text: string): void {
    this.violation ||= `cut ${this.cuts}: ${text}`;
  }
}
