/**
 * Decides when a group's next snapshot is due: after a number of WAL bytes or an amount of time. Members and groups are
 * staggered, with followers before the leader. Failures are retried with exponential backoff.
 */
import { assert } from '../../base/assert.ts';
import type { Prng } from '../../base/prng.ts';
import type { LogPosition, MemberIndex } from '../../base/types.ts';

/**
 * Snapshots are delayed by these fractions of the interval, so that replicas do not take them at once: a delay per
 * member index, an extra delay for the leader, and a random delay.
 */
const STAGGER = 0.05;
const LEADER_DELAY = 0.25;
const JITTER = 0.1;
const RETRY_MS_MIN = 2000;
const RETRY_MS_MAX = 300_000;

export interface ScheduleOptions {
  /** The WAL bytes and the milliseconds after which a snapshot is due. 0 disables that trigger. */
  everyBytes: number;
  everyMs: number;
  self: MemberIndex;
  prng: Prng;
}

export class SnapshotSchedule {
  /** The current number of WAL bytes between snapshots. It may change with the size of the snapshots. */
  everyBytes: number;
  readonly #options: ScheduleOptions;
  #jitter: number;
  #position: LogPosition = -1;
  #atMs = -1;
  #retryAtMs = -1;
  /** The WAL position at which the snapshot became due; -1 while it is not due. */
  #duePosition: LogPosition = -1;

  constructor(options: ScheduleOptions) {
    assert(options.everyBytes >= 0 && options.everyMs >= 0, 'snapshot intervals must not be negative');
    this.#options = options;
    this.everyBytes = options.everyBytes;
    this.#jitter = draw(options.prng);
  }

  /**
   * True if a snapshot is due. The WAL spans the positions from `first` to `position`, and `nowMs` is monotonic. After
   * a start the whole existing WAL counts, so that frequent restarts do not accumulate segments.
   */
  isDue(first: LogPosition, position: LogPosition, nowMs: number, isLeader: boolean): boolean {
    if (this.#atMs < 0) this.#atMs = nowMs;
    if (this.#position < 0) this.#position = first;
    if (this.#retryAtMs >= 0) return nowMs >= this.#retryAtMs;
    const { everyBytes } = this;
    const { everyMs, self } = this.#options;
    const patience = 1 + STAGGER * self + this.#jitter + (isLeader ? LEADER_DELAY : 0);
    if (everyBytes > 0 && position - this.#position >= everyBytes * patience) {
      if (this.#duePosition < 0) this.#duePosition = position;
      return true;
    }
    return everyMs > 0 && nowMs - this.#atMs >= everyMs * patience;
  }

  /** Returns how many bytes the WAL has grown since the snapshot became due, or 0 if it is not due by size. */
  overdueBytes(position: LogPosition): number {
    return this.#duePosition < 0 ? 0 : position - this.#duePosition;
  }

  /** Returns how many bytes the WAL has grown since the most recently started snapshot became due. */
  grownBytes(position: LogPosition): number {
    return position - this.#position;
  }

  /**
   * Records that a due snapshot has started or turned out to be unnecessary. WAL bytes written since it became due
   * count toward the next snapshot, up to one interval.
   */
  begun(position: LogPosition, nowMs: number): void {
    const due = this.#duePosition < 0 ? position : this.#duePosition;
    this.#position = Math.max(due, position - this.everyBytes);
    this.#duePosition = -1;
    this.#atMs = nowMs;
    this.#retryAtMs = -1;
    this.#jitter = draw(this.#options.prng);
  }

  /** Schedules a retry after `count` consecutive failures. */
  failed(count: number, nowMs: number): void {
    assert(count > 0, 'the failure count must be positive after a failure');
    this.#retryAtMs = nowMs + Math.min(RETRY_MS_MIN * 2 ** (count - 1), RETRY_MS_MAX);
  }
}

function draw(prng: Prng): number {
  return (JITTER * prng.range(0, 1000)) / 1000;
}
