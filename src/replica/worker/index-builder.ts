/**
 * Builds the indexes of a worker's groups between its iterations, and keeps them within the memory limit.
 *
 *   building ─ every shard of the process has it, and it fits ─▶ counted as used memory
 *      │ ▲
 *      ▼ └─ the state has shrunk, or has changed and a pause has passed
 *   suspended in every shard of the process, because a query needs all of them
 *
 * An index that is not counted refuses no command, and gives way itself. One that ends within 1/32 above the limit is
 * counted, because a state that was full before a restart looks the same. An index that has counted before keeps that much
 * memory during a build (index-meter), so that writes cannot take its place.
 */
import { IDLE_MS } from '../../base/limits.ts';
import type { HostedIndex, HostedIndexes } from '../../machine/hosted-machine.ts';
import type { Pager } from '../../machine/paging/pager.ts';
import { freeDeadBuffers } from '../../platform/memory/gc-pressure.ts';
import type { MemoryGauge } from '../../rings/memory-gauge.ts';
import type { Applier } from '../apply/applier.ts';
import { SLICE_MS, type SliceClock, TimeSlice } from '../apply/time-slice.ts';
import { IndexMeter, type MeteredGroup } from '../status/index-meter.ts';
import type { WorkerMessage } from './protocol.ts';

/** A build delays an idle worker's next command by this long. A busy worker gives it up to half of its time. */
const ROUND_MS = 1;
/** This ends a round under a simulated clock, which does not advance. */
const STEPS_PER_ROUND = 16;
/** Readiness stops waiting for builds that have made no progress for this long. */
export const STALLED_MS = 30_000;
/** A full store is slightly above its limit, and must still get its indexes back after a restart. */
const SLACK = 9 / 8;
/** Even a counted index gives way here, because a node that lacks it accepts writes that this one would refuse. */
const COUNTED_SLACK = 5 / 4;
/** Within this time every worker has dropped a suspended index. Only then may another one be blamed. */
const RELEASE_MS = 2 * IDLE_MS;
/** The pause before another attempt doubles between these bounds. It ends early if the state loses SHRUNK_SHARE. */
const RETRY_MS_MIN = 5000;
const RETRY_MS_MAX = 600_000;
const SHRUNK_SHARE = 1 / 8;
/** A replica's recorded sizes may be off by this share of the limit, which is well within the 1/32 above. */
const UNREPORTED_SHARE = 1 / 512;

/** What the builder reads of a group. */
export interface IndexedGroup {
  readonly isRunning: boolean;
  readonly driver: { readonly applier: Pick<Applier, 'phase'> };
}

interface Shard {
  readonly groupId: number;
  readonly group: IndexedGroup;
  readonly indexes: HostedIndexes;
  readonly meter: IndexMeter;
}

/** The share of the limit at which an index is dropped. A further attempt gets no slack, or it would soon fail again. */
function ceilingOf({ lacksRoom, isCounted }: HostedIndex): number {
  return lacksRoom ? 1 : isCounted ? COUNTED_SLACK : SLACK;
}

export class IndexBuilder {
  /** Set if entries may leave the memory. */
  pager: Pick<Pager, 'keepUp'> | undefined = undefined;
  readonly #clock: SliceClock;
  readonly #round: TimeSlice;
  readonly #gauge: MemoryGauge;
  readonly #shardCount: number;
  readonly #post: (message: WorkerMessage) => void;
  readonly #shards: Shard[] = [];
  /** The shards with work, in the order of their turns, and those whose figures may change without a slot. */
  readonly #busy = new Set<Shard>();
  readonly #unsettled = new Set<Shard>();
  #workedAtMs = Number.POSITIVE_INFINITY;
  /** The time of the last progress of any index build, or undefined if no build is running. */
  #advancedAtMs: number | undefined;
  /** The value of the gauge's `suspendedIndexes` that the shards have adopted. */
  #suspended = 0;
  #suspendedAtMs = Number.NEGATIVE_INFINITY;
  #retryMs = RETRY_MS_MIN;
  /** The largest share of the limit that was used since the suspension, and whether anything has changed. */
  #peakShare = 0;
  #hasChanged = false;
  #mayReport = false;

  /** `shardCount` includes the shards of other workers. */
  constructor(clock: SliceClock, gauge: MemoryGauge, shardCount: number, post: (message: WorkerMessage) => void) {
    this.#clock = clock;
    this.#round = new TimeSlice(clock, ROUND_MS);
    this.#gauge = gauge;
    this.#shardCount = shardCount;
    this.#post = post;
  }

  /** Returns a function that must be called after the group has applied slots or restored a snapshot. */
  add(group: IndexedGroup, indexes: HostedIndexes, data: MeteredGroup): () => void {
    const shard = { groupId: data.groupId, group, indexes, meter: new IndexMeter(indexes, data, this.#gauge) };
    shard.meter.isPaged = this.pager !== undefined;
    this.#shards.push(shard);
    this.#measure(shard);
    return () => {
      this.#hasChanged = true;
      this.#measure(shard);
    };
  }

  /** Call it once per iteration. Returns the amount of work done. */
  work(): number {
    if (this.#busy.size === 0) return 0;
    const clock = this.#clock;
    clock.read();
    this.#advancedAtMs ??= clock.ms[0];
    this.#adoptSuspensions();
    let leftMs = Math.min(clock.ms[0] - this.#workedAtMs, SLICE_MS);
    let steps = 0;
    do steps += this.#runRound();
    while ((leftMs -= Math.max(ROUND_MS, this.#roundMs())) >= ROUND_MS);
    this.#workedAtMs = clock.ms[0];
    if (this.#busy.size === 0) this.tick();
    return steps;
  }

  /** The time of the rounds since the last call. One that has waited for the disk takes more than its share. */
  #roundMs(): number {
    const ms = this.#round.usedMs[0];
    this.#round.usedMs[0] = 0;
    return this.pager === undefined ? 0 : ms;
  }

  /** Call it once per tick. */
  tick(): void {
    if (this.#shards.length === 0) return;
    if (this.#suspended !== 0 && this.#mayRetry()) this.#gauge.replaceSuspended(this.#suspended, 0);
    this.#adoptSuspensions();
    if (this.#busy.size === 0) this.#makeRoom(this.#shards[0].indexes);
    if (this.#unsettled.size > 0) for (const shard of this.#unsettled) this.#measure(shard);
    if (this.#mayReport) this.#report();
  }

  #report(): void {
    const slackBytes = (UNREPORTED_SHARE * this.#gauge.limitBytes) / this.#shardCount || Number.POSITIVE_INFINITY;
    this.#mayReport = false;
    for (let i = 0; i < this.#shards.length; i++) {
      const report = this.#shards[i].meter.takeReport(slackBytes);
      if (report !== undefined) this.#post({ kind: 'indexes', ...report });
    }
  }

  #measure(shard: Shard): void {
    const { groupId, group, indexes, meter } = shard;
    const cause = indexes.takeCause();
    if (cause !== undefined) this.#post({ kind: 'info', message: `Shard ${groupId} builds ${cause}.` });
    this.#mayReport = true;
    if (meter.takeAdvance()) this.#advancedAtMs = this.#clock.ms[0];
    const isAdvancing = this.#advancedAtMs === undefined || this.#clock.ms[0] - this.#advancedAtMs < STALLED_MS;
    if (meter.measure(group.isRunning, isAdvancing)) this.#unsettled.add(shard);
    else this.#unsettled.delete(shard);
    if (group.isRunning && indexes.isBusy) this.#busy.add(shard);
    else this.#busy.delete(shard);
    if (this.#busy.size === 0) this.#advancedAtMs = undefined;
  }

  #runRound(): number {
    const round = this.#round;
    let steps = 0;
    round.reset();
    round.begin();
    for (const shard of this.#busy) {
      const { group, indexes } = shard;
      const { phase } = group.driver.applier;
      if (!group.isRunning || phase === 'restoring' || phase === 'migrating') continue;
      do {
        if (this.pager?.keepUp() === false) {
          round.charge();
          return steps + 1;
        }
        if (!this.#makeRoom(indexes)) return steps;
        indexes.step(round);
        this.#measure(shard);
      } while (++steps < STEPS_PER_ROUND && !round.isOver && indexes.isBusy);
      if (steps < STEPS_PER_ROUND && !round.isOver) continue;
      if (this.#busy.delete(shard)) this.#busy.add(shard);
      break;
    }
    return steps;
  }

  #usedShare(moreBytes = 0): number {
    const { dataBytes, limitBytes } = this.#gauge;
    return limitBytes === 0 ? 0 : (dataBytes + moreBytes) / limitBytes;
  }

  /**
   * Returns true if a shard's build may go on. Otherwise it suspends an index that exceeds its ceiling:
   * the one with the most pending memory, or else the largest.
   */
  #makeRoom({ all }: HostedIndexes): boolean {
    const share = this.#usedShare(this.#gauge.pendingBytes);
    if (share < 1) return true;
    const [largest] = all
      .map((index, position) => ({ index, position, ...this.#sizeOf(position) }))
      .filter(({ index }) => index.state !== 'suspended' && share >= ceilingOf(index))
      .sort((one, other) => other.pending - one.pending || other.bytes - one.bytes);
    if (largest === undefined) return true;
    if (this.#clock.ms[0] - this.#suspendedAtMs < RELEASE_MS) return false;
    const { index, position } = largest;
    if (this.#gauge.replaceSuspended(this.#suspended, this.#suspended | (1 << position)) && !index.lacksRoom)
      this.#post({
        kind: 'warning',
        message:
          `The index ${index.name} does not fit in memory, so its entries were dropped and its queries fail. It is built ` +
          'again once there is room. Delete data, remove the index, or give every member more memory (memoryBytesMax).',
      });
    this.#adoptSuspensions();
    return false;
  }

  #sizeOf(position: number): { bytes: number; pending: number } {
    return {
      bytes: this.#shards.reduce((sum, { indexes }) => sum + indexes.all[position].entries.bytes, 0),
      pending: this.#shards.reduce((sum, { meter }) => sum + meter.pendingBytes(position), 0),
    };
  }

  #mayRetry(): boolean {
    const share = this.#usedShare();
    const waitedMs = this.#clock.ms[0] - this.#suspendedAtMs;
    this.#peakShare = Math.max(this.#peakShare, share);
    if (share >= 1 || waitedMs < RELEASE_MS || this.#gauge.hasBuilds) return false;
    if (share < (1 - SHRUNK_SHARE) * this.#peakShare) return true;
    return (this.#hasChanged || share < this.#peakShare) && waitedMs >= this.#retryMs;
  }

  #adoptSuspensions(): void {
    const suspended = this.#gauge.suspendedIndexes;
    if (suspended === this.#suspended) return;
    const isRepeated = this.#shards.some(({ indexes }) => indexes.all.some((index) => index.lacksRoom));
    this.#suspended = suspended;
    for (const shard of this.#shards) {
      for (let i = 0; i < shard.indexes.all.length; i++) shard.indexes.setSuspended(i, (suspended & (1 << i)) !== 0);
      this.#measure(shard);
    }
    if (suspended === 0) return;
    this.#suspendedAtMs = this.#clock.ms[0];
    this.#retryMs = isRepeated ? Math.min(2 * this.#retryMs, RETRY_MS_MAX) : RETRY_MS_MIN;
    this.#peakShare = this.#usedShare();
    this.#hasChanged = false;
    freeDeadBuffers();
  }
}
