/**
 * Serializes snapshots among a worker's groups, so that an iteration of the event loop writes for only one of them, and
 * among the workers of a process, which share its CPUs and disk. It also limits the rate at which a worker sends
 * snapshots to peers, and tells all workers when a WAL grows faster than its snapshots can be written.
 *
 * The shared words are described in rings/layout.ts.
 */
import { assert } from '../../base/assert.ts';
import { SNAPSHOT_BLOCK_BYTES } from '../../base/limits.ts';
import type { GroupId, LogPosition } from '../../base/types.ts';
import {
  SNAPSHOT_PERMIT_PROGRESS_WORD,
  SNAPSHOT_TURN_BEHIND_WORD,
  SNAPSHOT_TURN_BYTES,
  SNAPSHOT_TURN_HOLDER_WORD,
} from '../../rings/layout.ts';

/**
 * The rate limit for sending snapshots is a token bucket. It holds at most the bytes that the rate allows in this many
 * milliseconds.
 */
const SAVED_MS = 100;
/**
 * A group with a low-priority snapshot (`canWait`) may start it only after no worker of the process has been taking a
 * snapshot for this long.
 */
const LOW_PRIORITY_WAIT_MS = 50;
/**
 * Only the worker that holds the snapshot permit may take a snapshot. If the holder shows no progress for this long, it
 * is presumed dead, and another worker may take over the permit.
 */
const STALE_MS = 10_000;
/**
 * A group that is next in line to take a snapshot loses its place if it does not call `isNext` again within this time.
 */
const QUEUED_MS = 1000;
/**
 * A worker's report that its snapshots cannot keep up with its WAL makes all workers slow their writes. The report
 * expires after this long, so that a worker that has died does not slow the others forever.
 */
const BEHIND_MS = 100;
const NO_HOLDER = -1;

/**
 * The shared memory through which the workers of a process take turns at writing snapshots, and this worker's index.
 */
export interface SharedTurn {
  block: SharedArrayBuffer;
  worker: number;
}

export class SnapshotThrottle {
  /**
   * The sum, over this worker's groups, of the size of each group's newest snapshot. Each group's SnapshotManager keeps
   * its share up to date.
   */
  stateBytes = 0;
  #holder: GroupId = NO_HOLDER;
  readonly #clockMs: Float64Array;
  /** The rate limit for sending snapshots, in bytes per millisecond; 0 means unlimited. */
  readonly #rate: number;
  readonly #savedMax: number;
  #saved: number;
  #savedAtMs = 0;
  readonly #words: Int32Array;
  readonly #self: number;
  /**
   * The worker that holds the snapshot permit increments a shared counter as it writes. `#progress` is the last value
   * seen of that counter, and `#progressAtMs` is when the value changed. `#freeSinceMs` is when the permit was first
   * seen free, or -1 while it is held.
   */
  #progress = 0;
  #progressAtMs = 0;
  #freeSinceMs = -1;
  /**
   * The group that is next in line to take a snapshot. `#nextFigures` holds the WAL position at which that group's last
   * snapshot began, and the time of that group's last call of `isNext`.
   */
  #next: GroupId = NO_HOLDER;
  readonly #nextFigures = new Float64Array(2);
  /**
   * Workers increment a shared counter to report that their snapshots cannot keep up with their WAL. `#behindReports`
   * is the last value seen of that counter, and `#behindUntilMs` is when the latest report expires.
   */
  #behindReports: number;
  readonly #behindUntilMs = new Float64Array(1);

  /**
   * `clockMs[0]` is the worker's monotonic clock. `bytesPerSecond` limits the sending of snapshots, but always allows a
   * burst of one message of `partBytes`.
   */
  constructor(
    clockMs: Float64Array,
    bytesPerSecond: number,
    partBytes = SNAPSHOT_BLOCK_BYTES,
    shared: SharedTurn = { block: new SharedArrayBuffer(SNAPSHOT_TURN_BYTES), worker: 0 },
  ) {
    assert(bytesPerSecond >= 0, 'the send rate must not be negative');
    this.#words = new Int32Array(shared.block);
    this.#self = shared.worker + 1;
    this.#releasePermit();
    this.#behindReports = Atomics.load(this.#words, SNAPSHOT_TURN_BEHIND_WORD);
    this.#clockMs = clockMs;
    this.#rate = bytesPerSecond / 1000;
    this.#savedMax = Math.max(SAVED_MS * this.#rate, partBytes);
    this.#saved = this.#savedMax;
  }

  get nowMs(): number {
    return this.#clockMs[0];
  }

  /**
   * Queues a group whose snapshot is due, and returns true if no waiting group has an older snapshot. The group with
   * the oldest snapshot determines how much WAL is kept, so it must not be starved by groups that are polled earlier.
   *
   * @param lastPosition The WAL position at which the group's last snapshot began.
   */
  isNext(group: GroupId, lastPosition: LogPosition): boolean {
    if (this.#holder === group) return true;
    const next = this.#nextFigures;
    const isVacant = this.#next === NO_HOLDER || this.#next === this.#holder || this.nowMs - next[1] >= QUEUED_MS;
    if (!isVacant && this.#next !== group && next[0] <= lastPosition) return false;
    this.#next = group;
    next[0] = lastPosition;
    next[1] = this.nowMs;
    return true;
  }

  /**
   * Tries to acquire the permit that lets one group of the process take a snapshot at a time. Returns true if `group`
   * now holds the permit. If `canWait` is true, other waiting groups go first.
   */
  take(group: GroupId, canWait = false): boolean {
    if (this.#holder !== NO_HOLDER) return this.#holder === group;
    const holder = Atomics.load(this.#words, SNAPSHOT_TURN_HOLDER_WORD);
    if (holder === 0) {
      if (canWait && !this.#hasBeenFree()) return false;
    } else {
      this.#freeSinceMs = -1;
      if (!this.#isStale()) return false;
    }
    if (Atomics.compareExchange(this.#words, SNAPSHOT_TURN_HOLDER_WORD, holder, this.#self) !== holder) return false;
    this.#freeSinceMs = -1;
    this.#holder = group;
    return true;
  }

  /**
   * Lets `group` begin a snapshot even while another worker is taking one, because the group's WAL has grown too large
   * to wait any longer. Returns false if another group of this worker is taking a snapshot.
   */
  takeOverdue(group: GroupId): boolean {
    if (this.#holder === NO_HOLDER) this.#holder = group;
    return this.#holder === group;
  }

  #hasBeenFree(): boolean {
    if (this.#freeSinceMs < 0) this.#freeSinceMs = this.nowMs;
    return this.nowMs - this.#freeSinceMs >= LOW_PRIORITY_WAIT_MS;
  }

  /**
   * True if the holder of the snapshot permit has shown no progress for STALE_MS. A worker that dies while holding the
   * permit never releases it.
   */
  #isStale(): boolean {
    const progress = Atomics.load(this.#words, SNAPSHOT_PERMIT_PROGRESS_WORD);
    if (progress !== this.#progress || this.#progressAtMs === 0) {
      this.#progress = progress;
      this.#progressAtMs = this.nowMs;
    }
    return this.nowMs - this.#progressAtMs >= STALE_MS;
  }

  /**
   * Shows the other workers that this worker's snapshot is still making progress, so that they do not take over its
   * permit to write snapshots.
   */
  use(): void {
    if (Atomics.load(this.#words, SNAPSHOT_TURN_HOLDER_WORD) !== this.#self) return;
    Atomics.add(this.#words, SNAPSHOT_PERMIT_PROGRESS_WORD, 1);
  }

  /**
   * Reports that this worker's WAL grows faster than its snapshots are written. The report expires, so it must be
   * repeated while the condition lasts.
   */
  reportBehind(): void {
    Atomics.add(this.#words, SNAPSHOT_TURN_BEHIND_WORD, 1);
  }

  /**
   * True if any worker of the process has recently reported that its WAL grows faster than its snapshots are written.
   */
  get isBehind(): boolean {
    const reports = Atomics.load(this.#words, SNAPSHOT_TURN_BEHIND_WORD);
    if (reports !== this.#behindReports) {
      this.#behindReports = reports;
      this.#behindUntilMs[0] = this.#clockMs[0] + BEHIND_MS;
    }
    return this.#clockMs[0] < this.#behindUntilMs[0];
  }

  release(group: GroupId): void {
    if (this.#next === group) this.#next = NO_HOLDER;
    if (this.#holder !== group) return;
    this.#holder = NO_HOLDER;
    this.#releasePermit();
  }

  #releasePermit(): void {
    Atomics.compareExchange(this.#words, SNAPSHOT_TURN_HOLDER_WORD, this.#self, 0);
  }

  /**
   * Returns true if the rate limit allows sending `bytes` bytes of a snapshot now, and deducts them from the budget.
   */
  spend(bytes: number): boolean {
    if (this.#rate === 0) return true;
    const now = this.nowMs;
    this.#saved = Math.min(this.#savedMax, this.#saved + (now - this.#savedAtMs) * this.#rate);
    this.#savedAtMs = now;
    assert(bytes <= this.#savedMax, 'a part must fit in the maximum send budget');
    if (this.#saved < bytes) return false;
    this.#saved -= bytes;
    return true;
  }
}
