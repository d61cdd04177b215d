/**
 * Groups that stand still, and where in the log stands what they need: a start with a mended machine, or with the others back, goes on with it.
 *
 *   stopped     its machine threw, or it deviates: what it needs never changes again
 *   undecided   it runs, but nobody is left to decide its open slots with: what it needs are their votes
 *
 *   │ old records │ … │ … │ the same anew │          everything before `keptFrom` may go once what is anew is durable (S14)
 *                         └─ keptFrom
 */

import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupDriver } from '../group/driver.ts';
import { isMovable, RecordRewriter } from '../group/record-rewriter.ts';

const NONE = -1;

/** A running group that needs nothing of the log but votes for slots that are not decided. */
export function isUndecided(driver: GroupDriver): boolean {
  const { truncationPoint, commitWatermark } = driver.replica.state;
  return truncationPoint === commitWatermark && isMovable(driver);
}

export class StoppedGroups {
  readonly #log: Wal;
  readonly #stopped: GroupDriver[] = [];
  /** What a group needs is not known, or cannot be read: nothing goes any more. */
  #isHeld = false;
  /** All that stopped groups need stands at or behind it; NONE: anywhere. */
  #keptFrom: LogPosition = NONE;
  /** Those at work, one after the other; none while nothing is moved. */
  #movers: readonly RecordRewriter[] = [];
  #moved = 0;
  /** Bytes that the last moving took. */
  #bytes = 0;
  /** Where the log stood when the last moving began, and once all was appended. */
  #begin: LogPosition = 0;
  #end: LogPosition = NONE;

  constructor(log: Wal) {
    this.#log = log;
  }

  /** `isWhole`: the group stopped between two steps of its core, so that what it knows is what its records say. */
  add(driver: GroupDriver, isWhole: boolean): void {
    if (!isWhole || !isMovable(driver)) this.#isHeld = true;
    this.#stopped.push(driver);
    this.#keptFrom = NONE;
    this.#movers = [];
  }

  /** No segment from here on may go. */
  get keptFrom(): LogPosition {
    if (this.#isHeld) return this.#log.firstPosition;
    if (this.#stopped.length === 0) return Number.POSITIVE_INFINITY;
    return this.#keptFrom === NONE ? this.#log.firstPosition : this.#keptFrom;
  }

  get isMoving(): boolean {
    return this.#movers.length > 0;
  }

  /**
   * Groups that decide need nothing before `oldest`: what others have there is written anew, by `work`, where that frees more than it took last time.
   * How much it takes the first time in a life is not known before; a start has read as much.
   */
  moveBehind(oldest: LogPosition, undecided: readonly GroupDriver[]): void {
    const least = Math.max(LOG_SEGMENT_BYTES, this.#bytes);
    if (this.#isHeld || this.isMoving || oldest - this.#begin < least) return;
    const moved = undecided.filter((driver) => oldest - driver.oldestNeeded() >= least);
    // All that stopped or none: `keptFrom` is one for all of them.
    if (moved.length > 0 || oldest - this.keptFrom >= least) moved.push(...this.#stopped);
    if (moved.length === 0) return;
    this.#movers = moved.map((driver) => new RecordRewriter(driver, this.#log));
    this.#moved = 0;
    this.#begin = this.#log.appendedPosition;
    this.#end = NONE;
  }

  /** One turn of the moving; returns the work done: none while the log has no room. */
  work(): number {
    if (!this.isMoving) return 0;
    if (this.#end !== NONE) return this.#finish();
    const before = this.#log.appendedPosition;
    try {
      if (this.#movers[this.#moved]?.work() === true) this.#moved += 1;
    } catch {
      // A record that cannot be read back, or is not what it should be, stays where it is, and the log with it.
      this.#isHeld = true;
      this.#movers = [];
      return 1;
    }
    const position = this.#log.appendedPosition;
    if (this.#moved === this.#movers.length) this.#end = position;
    return position > before ? 1 : 0;
  }

  /** The old records are given up when the new ones are durable, and not before. */
  #finish(): number {
    if (this.#log.durablePosition < this.#end) return 0;
    this.#keptFrom = this.#begin;
    this.#bytes = this.#movers.reduce((sum, { bytes }) => sum + bytes, 0);
    this.#movers = [];
    return 1;
  }
}
