/**
 * Tracks groups that make no progress, and rewrites their records at the end of the WAL so that old segments can be
 * truncated. They need those records to continue with a fixed machine, or when their peers return.
 *
 *   stopped     its machine threw or diverged, so the records that it needs never change
 *   undecided   it runs but has no quorum for its open slots, so it needs their votes
 *
 *   │ old records │ … │ … │ the same, rewritten │     all before `keptFrom` may go once the copies are durable (S14)
 *                         └─ keptFrom
 */

import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupDriver } from '../group/driver.ts';
import { isMovable, RecordRewriter } from '../group/record-rewriter.ts';

const NONE = -1;

/** True for a running group that needs only its votes for undecided slots from the WAL. */
export function isUndecided(driver: GroupDriver): boolean {
  const { truncationPoint, commitWatermark } = driver.replica.state;
  return truncationPoint === commitWatermark && isMovable(driver);
}

export class StoppedGroups {
  readonly #log: Wal;
  readonly #stopped: GroupDriver[] = [];
  /** Set if a group's records are unknown or unreadable. Nothing is truncated from then on. */
  #isHeld = false;
  /** Every record that a stopped group needs is at or after this position. NONE means that they may be anywhere. */
  #keptFrom: LogPosition = NONE;
  /**
   * One rewriter for each group whose records are being copied to the end of the WAL. They run in order. The list is
   * empty while no rewrite is in progress.
   */
  #movers: readonly RecordRewriter[] = [];
  #moved = 0;
  /** The number of bytes that the last rewrite appended to the WAL. */
  #bytes = 0;
  /** The WAL positions at the start of the last rewrite and after its last record. */
  #begin: LogPosition = 0;
  #end: LogPosition = NONE;

  constructor(log: Wal) {
    this.#log = log;
  }

  /**
   * Registers a stopped group. `isWhole` is true if the group stopped between two steps of its Paxos core, so that its
   * in-memory state matches its WAL records.
   */
  add(driver: GroupDriver, isWhole: boolean): void {
    if (!isWhole || !isMovable(driver)) this.#isHeld = true;
    this.#stopped.push(driver);
    this.#keptFrom = NONE;
    this.#movers = [];
  }

  /** Segments from this position on must be kept. */
  get keptFrom(): LogPosition {
    if (this.#isHeld) return this.#log.firstPosition;
    if (this.#stopped.length === 0) return Number.POSITIVE_INFINITY;
    return this.#keptFrom === NONE ? this.#log.firstPosition : this.#keptFrom;
  }

  get isMoving(): boolean {
    return this.#movers.length > 0;
  }

  /**
   * Starts copying the records of stopped and undecided groups to the end of the WAL. `oldest` is the oldest position
   * that the other groups need. The rewrite starts only if it frees at least a segment, and at least as much as the
   * previous rewrite wrote. The cost of the first rewrite is unknown, but is no more than recovery has already read.
   */
  moveBehind(oldest: LogPosition, undecided: readonly GroupDriver[]): void {
    const least = Math.max(LOG_SEGMENT_BYTES, this.#bytes);
    if (this.#isHeld || this.isMoving || oldest - this.#begin < least) return;
    const moved = undecided.filter((driver) => oldest - driver.oldestNeeded() >= least);
    // Stopped groups are rewritten all together, because they share `keptFrom`.
    if (moved.length > 0 || oldest - this.keptFrom >= least) moved.push(...this.#stopped);
    if (moved.length === 0) return;
    this.#movers = moved.map((driver) => new RecordRewriter(driver, this.#log));
    this.#moved = 0;
    this.#begin = this.#log.appendedPosition;
    this.#end = NONE;
  }

  /**
   * Continues the current rewrite of records, and returns the amount of work done, which is 0 while the WAL is full.
   */
  work(): number {
    if (!this.isMoving) return 0;
    if (this.#end !== NONE) return this.#finish();
    const before = this.#log.appendedPosition;
    try {
      if (this.#movers[this.#moved]?.work() === true) this.#moved += 1;
    } catch {
      // A record that is unreadable or invalid stays where it is, so the WAL can no longer be truncated.
      this.#isHeld = true;
      this.#movers = [];
      return 1;
    }
    const position = this.#log.appendedPosition;
    if (this.#moved === this.#movers.length) this.#end = position;
    return position > before ? 1 : 0;
  }

  /** Ends the rewrite once the copied records are durable. Only then may the originals be truncated. */
  #finish(): number {
    if (this.#log.durablePosition < this.#end) return 0;
    this.#keptFrom = this.#begin;
    this.#bytes = this.#movers.reduce((sum, { bytes }) => sum + bytes, 0);
    this.#movers = [];
    return 1;
  }
}
