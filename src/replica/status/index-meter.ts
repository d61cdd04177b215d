/**
 * Reports the indexes of one group, to its status block and to the memory gauge of the process.
 *
 * An index that has counted as used memory keeps that much reserved while it is built again, also after a restart. Only
 * what it needs beyond that is pending, and gives way to writes.
 * @hot
 */
import type { HostedIndexes } from '../../machine/hosted-machine.ts';
import { storeNumber } from '../../rings/counters.ts';
import {
  INDEX_PROGRESS_UNITS,
  INDEXES_AWAITED,
  INDEXES_BUILDING,
  INDEXES_DECLARED,
  INDEXES_FULL,
  STATUS_INDEX_BUILD_WORD,
  STATUS_INDEX_BYTES_WORD,
  STATUS_INDEX_ENTRIES_WORD,
  STATUS_INDEX_FAILURES_WORD,
  STATUS_INDEX_PENDING_WORD,
  STATUS_INDEX_PROGRESS_WORD,
  STATUS_INDEX_SHARE_WORD,
  STATUS_INDEX_UNSORTABLE_WORD,
  STATUS_INDEX_WAITING_WORD,
  STATUS_INDEXES_WORD,
} from '../../rings/layout.ts';
import { GAUGE_UNIT_BYTES, type MemoryGauge } from '../../rings/memory-gauge.ts';
import type { GroupData, IndexReport } from '../worker/protocol.ts';

export type MeteredGroup = Pick<GroupData, 'groupId' | 'status' | 'indexSizes'>;

export class IndexMeter {
  /** True if a pager makes room for a build, which then needs no reserve. */
  isPaged = false;
  readonly #indexes: HostedIndexes;
  readonly #words: Int32Array;
  readonly #gauge: MemoryGauge;
  /**
   * True during the build that follows a start or a snapshot. Readiness must not wait for any other, which all nodes
   * run at the same time.
   */
  #isFirstBuild = true;
  #restores = 0;
  #furthest = 0;
  readonly #groupId: number;
  /** The bytes of each index that count as used. */
  readonly #reserved: Float64Array;
  /** The same in the last report, and whether the index had unsortable values. */
  readonly #reported: Float64Array;
  readonly #wasIncomplete: boolean[];

  constructor(indexes: HostedIndexes, { groupId, status, indexSizes }: MeteredGroup, gauge: MemoryGauge) {
    this.#indexes = indexes;
    this.#words = new Int32Array(status);
    this.#gauge = gauge;
    this.#groupId = groupId;
    const sizes = new Map(indexSizes);
    this.#reserved = Float64Array.from(indexes.all, ({ name }) => sizes.get(name) ?? 0);
    this.#reported = this.#reserved.slice();
    this.#wasIncomplete = indexes.all.map(() => false);
  }

  pendingBytes(position: number): number {
    return Math.max(0, this.#indexes.all[position].entries.bytes - this.#reserved[position]);
  }

  /** Returns a report if the sizes have together moved by more than `slackBytes`, or other indexes have unsortable values. */
  takeReport(slackBytes: number): IndexReport | undefined {
    const { all } = this.#indexes;
    let movedBytes = 0;
    let hasChanged = false;
    for (let i = 0; i < all.length; i++) {
      const isIncomplete = all[i].isIncomplete;
      movedBytes += Math.abs(this.#reserved[i] - this.#reported[i]);
      hasChanged ||= isIncomplete !== this.#wasIncomplete[i];
      this.#wasIncomplete[i] = isIncomplete;
    }
    return hasChanged || movedBytes > slackBytes ? this.#report(movedBytes > slackBytes) : undefined;
  }

  #report(hasSizes: boolean): IndexReport {
    const { all } = this.#indexes;
    const incomplete = all.filter((one) => one.isIncomplete).map(({ name }) => name);
    if (!hasSizes) return { groupId: this.#groupId, incomplete };
    this.#reported.set(this.#reserved);
    return { groupId: this.#groupId, incomplete, sizes: all.map(({ name }, i) => [name, this.#reserved[i]]) };
  }

  /** Returns true if the build has passed its best progress since the last call. One that keeps restarting has not. */
  takeAdvance(): boolean {
    const { progress } = this.#indexes;
    if (progress <= this.#furthest) return false;
    this.#furthest = progress;
    return true;
  }

  /** Returns true if the indexes have work left, or memory that does not count as used yet. */
  measure(isRunning: boolean, isAdvancing: boolean): boolean {
    const { all, restores, progress, isBusy } = this.#indexes;
    const words = this.#words;
    const gauge = this.#gauge;
    const reserved = this.#reserved;
    const isBuilding = isRunning && this.#indexes.isBuilding;
    if (restores !== this.#restores) this.#furthest = 0;
    this.#isFirstBuild = isBuilding && (this.#isFirstBuild || restores !== this.#restores);
    this.#restores = restores;
    let flags = INDEXES_DECLARED | (isBuilding ? INDEXES_BUILDING : 0);
    let entries = 0;
    let failures = 0;
    let unsortable = 0;
    let bytes = 0;
    let pending = 0;
    let used = 0;
    let hasSuspended = false;
    let isSettled = !isBusy;
    for (let i = 0; i < all.length; i++) {
      const index = all[i];
      if (!index.isCounted && index.state === 'complete' && gauge.hasBuiltIndex(i)) {
        index.lacksRoom = false;
        index.isCounted = gauge.fitsPending;
      }
      hasSuspended ||= index.state === 'suspended';
      entries += index.entries.count;
      failures += index.failures;
      unsortable += index.unsortable;
      bytes += index.entries.bytes;
      const isSized = index.state !== 'building' || !isRunning;
      if (index.isCounted || (isSized && index.entries.bytes < reserved[i])) reserved[i] = index.entries.bytes;
      if (this.isPaged && index.state === 'building') reserved[i] = 0;
      used += reserved[i];
      pending += this.pendingBytes(i);
      if (!index.isCounted && index.state === 'complete') isSettled = false;
      if (index.lacksRoom) flags |= INDEXES_FULL;
      else if (index.state === 'building' && this.#isFirstBuild && isAdvancing) flags |= INDEXES_AWAITED;
    }
    gauge.setPending(words, STATUS_INDEX_PENDING_WORD, Math.floor(pending / GAUGE_UNIT_BYTES));
    gauge.setShare(words, STATUS_INDEX_SHARE_WORD, Math.floor(used / GAUGE_UNIT_BYTES));
    // A build ends only now, so that the check of the memory limit counts its whole index.
    gauge.setBuilding(words, STATUS_INDEX_BUILD_WORD, isBuilding);
    gauge.setWaiting(words, STATUS_INDEX_WAITING_WORD, hasSuspended);
    storeNumber(words, STATUS_INDEX_ENTRIES_WORD, entries);
    storeNumber(words, STATUS_INDEX_BYTES_WORD, bytes);
    storeNumber(words, STATUS_INDEX_FAILURES_WORD, failures);
    storeNumber(words, STATUS_INDEX_UNSORTABLE_WORD, unsortable);
    words[STATUS_INDEX_PROGRESS_WORD] = progress * INDEX_PROGRESS_UNITS;
    Atomics.store(words, STATUS_INDEXES_WORD, flags);
    return isRunning && !isSettled;
  }
}
