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

/**
 * True if a running group has truncated all of its chosen slots, so that it needs the WAL only for its votes in slots
 * that are not chosen yet.
 */
export function isUndecided(driver: GroupDriver): boolean {
  const { truncationPoint, commitWatermark } = driver.replica.state;
  return truncationPoint === commitWatermark && isMovable(driver);
}

export class StoppedGroups {
  readonly #log: Wal;
  readonly #stopped: GroupDriver[] = [];
  /**
   * True if a stopped group's WAL records could not be identified or read, and so cannot be copied to the end of the
   * WAL. The WAL is then never truncated again.
   */
  #isHeld = false;
  /**
   * Every WAL record that a stopped group needs is at or after this position. NONE means that such records may be
   * anywhere in the WAL.
   */
  #keptFrom: LogPosition = NONE;
  /**
   * One rewriter for each group whose records are being copied to the end of the WAL. They run in order. The list is
   * empty while no rewrite is in progress.
   */
  #movers: readonly RecordRewriter[] = [];
  #moved = 0;
  /** The number of bytes that were appended the last time that records were copied to the end of the WAL. */
  #bytes = 0;
  /**
   * The range of WAL positions into which the latest rewrite copied the groups' old records. `#end` is NONE until all
   * are copied.
   */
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

  /** The WAL must be kept from this position on, because stopped groups may still need its records. */
  get keptFrom(): LogPosition {
    if (this.#isHeld) return this.#log.firstPosition;
    if (this.#stopped.length === 0) return Number.POSITIVE_INFINITY;
    return this.#keptFrom === NONE ? this.#log.firstPosition : this.#keptFrom;
  }

  get isMoving(): boolean {
    return this.#movers.length > 0;
  }

  /**
   * Starts copying the records of stopped groups, and of the `undecided` groups (those that need only their votes for
   * unchosen slots), to the end of the WAL. `oldest` is the oldest WAL position that the other groups need. Copying
   * starts only if it lets the WAL free at least one segment, and at least as many bytes as the previous copying wrote.
   * The first copying has no such estimate, but writes no more than recovery has already read.
   */
  moveBehind(oldest: LogPosition, undecided: readonly GroupDriver[]): void {
    const least = Math.max(LOG_SEGMENT_BYTES, this.#bytes);
    if (this.#isHeld || this.isMoving || oldest - this.#begin < least) return;
    const moved = undecided.filter((driver) => oldest - driver.oldestNeeded() >= least);
    // Copy the records of all stopped groups or of none, because a single WAL position, `keptFrom`, covers them all.
    if (moved.length > 0 || oldest - this.keptFrom >= least) moved.push(...this.#stopped);
    if (moved.length === 0) return;
    this.#movers = moved.map((driver) => new RecordRewriter(driver, this.#log));
    this.#moved = 0;
    this.#begin = this.#log.appendedPosition;
    this.#end = NONE;
  }

  /**
   * Continues copying old records to the end of the WAL. Returns the amount of work done, which is 0 while the WAL is
   * full.
   */
  work(): number {
    if (!this.isMoving) return 0;
    if (this.#end !== NONE) return this.#finish();
    const before = this.#log.appendedPosition;
    try {
      if (this.#movers[this.#moved]?.work() === true) this.#moved += 1;
    } catch {
      // An old record is unreadable or invalid, so it cannot be copied to the end of the WAL. Stop truncating the WAL,
      // so that the record is not lost.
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
