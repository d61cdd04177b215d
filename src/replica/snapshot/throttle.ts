/**
 * Serializes snapshots among a worker's groups, so that an iteration of the event loop writes for only one of them, and
 * among the workers of a process, which share its CPUs and disk. It also limits the rate at which a worker sends
 * snapshots to peers, and tells all workers when a WAL grows faster than its snapshots can be written.
 *
 * The shared words are described in platform/memory/layout.ts.
 */
import { assert } from '../../base/assert.ts';
import { SNAPSHOT_BLOCK_BYTES } from '../../base/limits.ts';
import type { GroupId, LogPosition } from '../../base/types.ts';
import {
  SNAPSHOT_PERMIT_PROGRESS_WORD,
  SNAPSHOT_TURN_BEHIND_WORD,
  SNAPSHOT_TURN_BYTES,
  SNAPSHOT_TURN_HOLDER_WORD,
} from '../../platform/memory/layout.ts';

/** The burst size of the rate limit, in milliseconds of the rate. */
const SAVED_MS = 100;
/** A low-priority (`canWait`) group takes the snapshot permit only after the permit has been free for this long. */
const LOW_PRIORITY_WAIT_MS = 50;
/**
 * If the holder of the snapshot permit shows no progress for this long, its worker is presumed dead and the permit may
 * be taken over.
 */
const STALE_MS = 10_000;
/**
 * The group that is next in line for the snapshot permit loses that position if it does not ask again within this time.
 */
const QUEUED_MS = 1000;
/**
 * A worker's report that its snapshots cannot keep up with its WAL expires after this long, so a worker that dies
 * cannot slow the others down.
 */
const BEHIND_MS = 100;
const NO_HOLDER = -1;

/** The memory that the workers of a process share, and this worker's index. */
export interface SharedTurn {
  block: SharedArrayBuffer;
  worker: number;
}

export class SnapshotThrottle {
  /** Total size of the newest snapshots of this worker's groups. Each group adds its own. */
  stateBytes = 0;
  #holder: GroupId = NO_HOLDER;
  readonly #clockMs: Float64Array;
  /** Bytes per millisecond; 0 means unlimited. */
  readonly #rate: number;
  readonly #savedMax: number;
  #saved: number;
  #savedAtMs = 0;
  readonly #words: Int32Array;
  readonly #self: number;
  /**
   * `#progress` is the last value seen of the permit holder's progress counter, and `#progressAtMs` is when it changed.
   * `#freeSinceMs` is when the snapshot permit was first seen free, or -1 while it is held.
   */
  #progress = 0;
  #progressAtMs = 0;
  #freeSinceMs = -1;
  /**
   * The group that is next in line for the snapshot permit. `#nextFigures` holds the WAL position at which that group's
   * last snapshot began, and the time at which it last asked.
   */
  #next: GroupId = NO_HOLDER;
  readonly #nextFigures = new Float64Array(2);
  /**
   * The last value seen of the shared counter that `reportBehind` increments, and the time at which the latest report
   * expires.
   */
  #behindReports: number;
  readonly #behindUntilMs = new Float64Array(1);

  /** `clockMs[0]` is the worker's monotonic clock. The burst size is at least `partBytes`. */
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

  /** Returns true if the group may begin a snapshot now. If `canWait`, other waiting groups go first. */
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
   * Like `take`, but does not wait for the snapshots of other workers. It is used for a group whose WAL has grown too
   * far while the group waited.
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

  /** Signals to the other workers that the holder of the snapshot permit is still making progress. */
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

  /** Returns true, and deducts `bytes` from the budget, if the rate limit allows sending them now. */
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
