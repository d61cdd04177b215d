/**
 * Decides when a group's next snapshot is due: after a number of WAL bytes or an amount of time. Members and groups are
 * staggered, with followers before the leader. Failures are retried with exponential backoff.
 */
import { assert } from '../../base/assert.ts';
import { SNAPSHOT_INTERVAL_MS_DEFAULT, SNAPSHOT_LOG_BYTES_DEFAULT } from '../../base/limits.ts';
import type { Prng } from '../../base/prng.ts';
import type { LogPosition, MemberIndex } from '../../base/types.ts';

/**
 * So that replicas do not all take a snapshot at once, each delays its snapshot by fractions of the snapshot interval:
 * STAGGER times its member index, LEADER_DELAY if it leads, and a random fraction up to JITTER.
 */
const STAGGER = 0.05;
const LEADER_DELAY = 0.25;
const JITTER = 0.1;
const RETRY_MS_MIN = 2000;
const RETRY_MS_MAX = 300_000;
/** A WAL is busy if it grows by a whole interval within this time. A WAL written that fast is also quick to replay. */
export const BUSY_MS = 10_000;
/** The interval of a busy WAL is this multiple of the state, within a limit and a share of the free disk space. */
const BUSY_STATES = 8;
const BUSY_BYTES_MAX = 2 ** 30;
const BUSY_FREE_SHARE = 1 / 64;
/** On average, snapshots by time write at most 1 MiB per second of a state beyond memory. */
const COLD_BYTES_PER_MS = 2 ** 20 / 1000;

export interface ScheduleOptions {
  /**
   * A snapshot is due once the WAL has grown by `everyBytes`, or `everyMs` have passed, since the last snapshot. A
   * value of 0 disables that trigger.
   */
  everyBytes: number;
  everyMs: number;
  /** Returns the WAL bytes up to which a snapshot is put off while the last one is younger than BUSY_MS. */
  busyInterval?: (() => number) | undefined;
  /**
   * Returns how many bytes the worker's machines have written since its start, including the replay. They count instead
   * of the WAL's growth if they are more, because a short command can write much, and a replay repeats that work.
   */
  writtenBytes?: (() => number) | undefined;
  /** Returns a time that counts instead of `everyMs` if it is longer. */
  leastMs?: (() => number) | undefined;
  self: MemberIndex;
  prng: Prng;
}

/**
 * Returns the WAL bytes between a worker's snapshots in files. Each round of snapshots rewrites the whole state, so an
 * interval below `stateBytes` would make the bytes written per command grow with the state.
 */
export function durableInterval(everyBytes: number, stateBytes: number): number {
  return everyBytes === 0 ? 0 : Math.max(everyBytes, stateBytes);
}

/**
 * Returns the interval of a busy WAL, whose snapshots would otherwise take much of the disk's bandwidth. It uses only
 * disk space that is plentiful, and an `everyBytes` below the default is respected as a limit.
 */
export function busyInterval(everyBytes: number, stateBytes: number, freeBytes: () => number): number {
  if (everyBytes < SNAPSHOT_LOG_BYTES_DEFAULT) return 0;
  return Math.min(BUSY_STATES * stateBytes, BUSY_BYTES_MAX, BUSY_FREE_SHARE * freeBytes());
}

/**
 * Returns the least time between the snapshots by time of a state beyond memory, each of which reads and writes all of it.
 * An `everyMs` below the default is respected, because it also limits how long deleted values stay on the disk.
 */
export function coldIntervalMs(everyMs: number, stateBytes: number): number {
  return everyMs < SNAPSHOT_INTERVAL_MS_DEFAULT ? 0 : stateBytes / COLD_BYTES_PER_MS;
}

export class SnapshotSchedule {
  /** The current number of WAL bytes between snapshots. It may change with the size of the snapshots. */
  everyBytes: number;
  readonly #options: ScheduleOptions;
  #jitter: number;
  #position: LogPosition = -1;
  /** The result of `writtenBytes` when the last snapshot began. */
  #written = 0;
  #atMs = -1;
  #retryAtMs = -1;
  /**
   * The WAL position at which the next snapshot became due because of WAL growth, or -1 if that has not happened yet.
   */
  #duePosition: LogPosition = -1;
  /** The busy interval for the next snapshot, or -1 until it is needed. */
  #busyBytes = -1;

  constructor(options: ScheduleOptions) {
    assert(options.everyBytes >= 0 && options.everyMs >= 0, 'snapshot intervals must not be negative');
    this.#options = options;
    this.everyBytes = options.everyBytes;
    this.#jitter = draw(options.prng);
  }

  /**
   * True if a snapshot is due. The WAL spans the positions from `first` to `position`, and `nowMs` is monotonic. After
   * a restart, the whole existing WAL counts as growth since the last snapshot. Otherwise a process that restarts often
   * would never take a snapshot, and WAL segments would pile up.
   */
  isDue(first: LogPosition, position: LogPosition, nowMs: number, isLeader: boolean): boolean {
    if (this.#atMs < 0) this.#atMs = nowMs;
    if (this.#position < 0) this.#position = first;
    if (this.#retryAtMs >= 0) return nowMs >= this.#retryAtMs;
    // A snapshot stays due even if another group's snapshot lengthens the interval, so that the groups stay in step.
    if (this.#duePosition >= 0 && position >= this.#duePosition) return true;
    const { everyBytes } = this;
    const { everyMs, self } = this.#options;
    const patience = 1 + STAGGER * self + this.#jitter + (isLeader ? LEADER_DELAY : 0);
    const grown = Math.max(position - this.#position, (this.#options.writtenBytes?.() ?? 0) - this.#written);
    if (everyBytes > 0 && grown >= everyBytes * patience) {
      if (this.#busyBytes < 0) this.#busyBytes = this.#options.busyInterval?.() ?? 0;
      const isPutOff = grown < this.#busyBytes * patience && nowMs - this.#atMs < BUSY_MS * patience;
      if (!isPutOff) {
        this.#duePosition = position;
        return true;
      }
    }
    return everyMs > 0 && nowMs - this.#atMs >= Math.max(everyMs, this.#options.leastMs?.() ?? 0) * patience;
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
   * Records that a due snapshot has started or turned out to be unnecessary. WAL bytes that were written while this
   * snapshot was overdue count toward the next snapshot's threshold, up to `everyBytes`.
   */
  begun(position: LogPosition, nowMs: number): void {
    const due = this.#duePosition < 0 ? position : this.#duePosition;
    this.#position = Math.max(due, position - this.everyBytes);
    this.#written = this.#options.writtenBytes?.() ?? 0;
    this.#duePosition = -1;
    this.#busyBytes = -1;
    this.#atMs = nowMs;
    this.#retryAtMs = -1;
    this.#jitter = draw(this.#options.prng);
  }

  /**
   * Schedules a retry of a failed snapshot. The delay grows exponentially with `count`, the number of consecutive
   * failures.
   */
  failed(count: number, nowMs: number): void {
    assert(count > 0, 'the failure count must be positive after a failure');
    this.#retryAtMs = nowMs + Math.min(RETRY_MS_MIN * 2 ** (count - 1), RETRY_MS_MAX);
  }
}

function draw(prng: Prng): number {
  return (JITTER * prng.range(0, 1000)) / 1000;
}
