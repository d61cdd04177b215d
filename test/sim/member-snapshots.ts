/**
 * Manages the snapshots of one simulated member: their storage per group ("shelves"), which survives crashes, and their
 * creation, corruption and installation.
 */

import { crc32c } from '../../src/base/crc32c.ts';
import type { Prng } from '../../src/base/prng.ts';
import type { Slot } from '../../src/base/types.ts';
import { makePortableBulk } from '../../src/platform/memory/bulk-copy.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import { SnapshotManager } from '../../src/replica/snapshot/manager.ts';
import { SnapshotThrottle } from '../../src/replica/snapshot/throttle.ts';
import type { GroupRunner } from '../../src/replica/worker/group-runner.ts';
import type { Transport } from '../../src/transport/transport.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { CrashPoints } from './fault-crash-points.ts';
import type { FaultMix } from './faults.ts';
import { rotNewest, SimSnapshots, type SnapshotShelf } from './sim-snapshots.ts';

/**
 * The choices for the log bytes between snapshots. They are small, so that snapshots, installations and truncations are
 * frequent.
 */
const SNAPSHOT_BYTES = [1 << 17, 1 << 18, 1 << 20];
/**
 * The choices for the size of a snapshot part. A transfer should have many parts, but only one is sent per iteration,
 * so they must be large enough for it to finish before the liveness deadline.
 */
const PART_BYTES = [1024, 1 << 12, 1 << 14];
/** The choices for the milliseconds between snapshots and, below, for the number of snapshots kept. */
const SNAPSHOT_MS = [0, 3000, 20_000];
const KEPT = [1, 2, 2, 3];
/** The choices for the snapshot send rate. Even the lowest must get several hundred KiB to four receivers in time. */
const SEND_BYTES_PER_SECOND = [0, 1 << 20, 1 << 19];

interface Group {
  host: GroupRunner;
  driver: GroupDriver;
}

export class MemberSnapshots {
  readonly shelves: SnapshotShelf[];
  readonly #everyBytes: number;
  readonly #prng: Prng;
  readonly #counts: FaultCounts;
  readonly #points: CrashPoints;
  /** The snapshot store of each group since the member's last start. */
  readonly #media: SimSnapshots[] = [];
  readonly #everyMs: number;
  readonly #kept: number;
  readonly #sendBytesPerSecond: number;
  readonly #partBytes: number;
  readonly #now: () => number;
  #turn: SnapshotThrottle | undefined;
  #rottenGroup = 0;
  #rottenWatermark: Slot = -1;
  /** The number of peers' snapshots installed since the member's last start. */
  #installed = 0;

  constructor(groups: number, prng: Prng, counts: FaultCounts, points: CrashPoints, now: () => number) {
    this.shelves = Array.from({ length: groups }, () => new Map());
    this.#everyBytes = prng.pick(SNAPSHOT_BYTES);
    this.#everyMs = prng.pick(SNAPSHOT_MS);
    this.#kept = prng.pick(KEPT);
    this.#sendBytesPerSecond = prng.pick(SEND_BYTES_PER_SECOND);
    this.#partBytes = prng.pick(PART_BYTES);
    this.#points = points;
    this.#prng = prng;
    this.#counts = counts;
    this.#now = now;
  }

  /** Creates the snapshot manager of a group at a start of the member, over the group's stored snapshots. */
  begin(
    driver: GroupDriver,
    transport: Transport,
    life: number,
    faults: FaultMix,
    clockMs: Float64Array,
  ): SnapshotManager {
    const group = driver.groupId;
    const shelf = this.shelves[group] as SnapshotShelf;
    const prng = this.#prng.fork(`${group} ${life}`);
    this.#media[group]?.lose();
    const medium = new SimSnapshots({
      group,
      shelf,
      prng,
      faults,
      counts: this.#counts,
      points: this.#points,
      now: this.#now,
    });
    this.#media[group] = medium;
    this.#turn = group === 0 ? new SnapshotThrottle(clockMs, this.#sendBytesPerSecond, this.#partBytes) : this.#turn;
    const snapshots = new SnapshotManager({
      driver,
      store: medium,
      clusterId: 1,
      crc: crc32c,
      transport,
      bulk: makePortableBulk(crc32c),
      everyBytes: this.#everyBytes,
      everyMs: this.#everyMs,
      kept: this.#kept,
      turn: this.#turn as SnapshotThrottle,
      partBytes: this.#partBytes,
      prng: prng.fork('schedule'),
      warn: () => {},
      onFailure: () => {},
    });
    this.#installed = 0;
    return snapshots;
  }

  /** The total size of the stored snapshots of all groups. */
  get bytes(): number {
    let bytes = 0;
    for (const shelf of this.shelves) for (const { length } of shelf.values()) bytes += length;
    return bytes;
  }

  /** True if any of the groups is restoring its machine from a snapshot. */
  isRestoring(groups: readonly Group[] | undefined): boolean {
    return groups?.some(({ host }) => host.snapshots?.receiver.isRestoring) === true;
  }

  /** Called at a crash, to count the crashes that interrupt a restore. */
  crash(groups: readonly Group[] | undefined): void {
    if (this.isRestoring(groups)) this.#counts.crashWhileRestoring += 1;
  }

  /** Replaces the stored snapshots with those of an old disk copy. */
  putBack(copies: readonly SnapshotShelf[]): void {
    this.wipe();
    copies.forEach((copy, group) => {
      for (const [watermark, bytes] of copy) this.shelves[group]?.set(watermark, bytes);
    });
  }

  wipe(): void {
    for (const shelf of this.shelves) shelf.clear();
    this.#media.length = 0;
  }

  /**
   * Corrupts the newest snapshot of a random group. Returns false if the member would have nothing to fall back on: an
   * older snapshot, a log that was never truncated, or the peer whose snapshot it is restoring.
   */
  rot(prng: Prng, groups: readonly Group[] | undefined): boolean {
    this.#rottenGroup = prng.range(0, this.shelves.length);
    const group = groups?.[this.#rottenGroup];
    const isSpare = group?.driver.continuesFrom(0) === true || group?.host.snapshots?.receiver.isRestoring === true;
    this.#rottenWatermark = rotNewest(this.shelves[this.#rottenGroup] as SnapshotShelf, prng, isSpare);
    return this.#rottenWatermark >= 0;
  }

  /** True if a corrupted snapshot still exists, or has not been replaced yet. */
  isDoubtful(groups: readonly Group[] | undefined): boolean {
    if (this.#rottenWatermark < 0) return false;
    const isGone = this.shelves[this.#rottenGroup]?.has(this.#rottenWatermark) === false;
    const state = groups?.[this.#rottenGroup]?.driver.replica.state;
    // The damage is repaired once an intact snapshot covers the truncated part of the log.
    const isReplaced = state !== undefined && !state.lacksImage && state.snapshotWatermark >= state.truncationPoint;
    if (isGone && isReplaced) this.#rottenWatermark = -1;
    return this.#rottenWatermark >= 0;
  }

  /** Updates the count of installed snapshots. During a restore, each call is also a possible crash point. */
  count(groups: readonly Group[]): void {
    if (this.isRestoring(groups)) this.#points.note();
    const installed = groups.reduce((sum, { host }) => sum + (host.snapshots?.receiver.installed ?? 0), 0);
    this.#counts.snapshotInstall += installed - this.#installed;
    this.#installed = installed;
  }
}
