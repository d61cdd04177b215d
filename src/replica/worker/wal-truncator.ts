/**
 * Gives back the segments of a worker's log that no group needs any more, in the order that a crash cannot hurt (S14, S16):
 *
 *   a truncation point moved ──▶ hard state of every group appended anew ──▶ durable ──▶ segments below the oldest record needed retired
 *
 * A group that stands still moves no truncation point: what it needs is written anew where it is in the way of the others (stopped-groups).
 */

import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { GroupId, LogPosition, Sequence, Slot } from '../../base/types.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupDriver } from '../group/driver.ts';
import { isUndecided, StoppedGroups } from './stopped-groups.ts';

/** A plan looks at every group, so the next one waits a tick for so many of them. */
const GROUPS_PER_TICK = 256;

export class WalTruncator {
  readonly #log: Wal;
  /** Of the groups that run. */
  #drivers: readonly GroupDriver[];
  readonly #stopped: StoppedGroups;
  /** Wakes a group whose hard state is written. */
  readonly #attend: (group: GroupId) => void;
  /** Truncation points that were looked at, by group. */
  readonly #seen: Slot[] = [];
  /** Something changed that no truncation point tells of. */
  #isDue = false;
  /** Position below which segments go once all marks are durable; -1 while none is planned. */
  #limit: LogPosition = -1;
  #marks: Sequence[] = [];
  #pauseTicks = 0;
  /** Segments given back since start. */
  retired = 0;

  constructor(log: Wal, drivers: readonly GroupDriver[], attend: (group: GroupId) => void) {
    this.#log = log;
    this.#drivers = drivers;
    this.#stopped = new StoppedGroups(log);
    this.#attend = attend;
    for (const { groupId } of drivers) this.#seen[groupId] = 0;
  }

  /** A group takes no part any more; `isWhole`: it stopped between two steps of its core. What was planned with it is planned anew. */
  stop(driver: GroupDriver, isWhole: boolean): void {
    this.#drivers = this.#drivers.filter((other) => other !== driver);
    this.#seen[driver.groupId] = driver.replica.state.truncationPoint;
    this.#isDue = this.#drivers.length > 0;
    this.#limit = -1;
    this.#stopped.add(driver, isWhole);
  }

  /** One turn; returns the work done. Groups that are not `attended` move no truncation point. */
  work(attended: readonly { readonly driver: GroupDriver }[]): number {
    const moved = this.#stopped.isMoving ? this.#move() : 0;
    for (let i = 0; i < attended.length && !this.#isDue; i++) {
      const { groupId, replica } = attended[i].driver;
      this.#isDue = replica.state.truncationPoint !== this.#seen[groupId];
    }
    if (this.#limit >= 0) return moved + this.#finish();
    return this.#isDue && this.#pauseTicks === 0 ? moved + this.#plan() : moved;
  }

  tick(): void {
    if (this.#pauseTicks > 0) this.#pauseTicks -= 1;
  }

  /** What was in the way may be so no more: it is looked at again. */
  #move(): number {
    const work = this.#stopped.work();
    if (!this.#stopped.isMoving) this.#isDue = true;
    return work;
  }

  /** Where a group is on its way back from a loss, the mark of it in the log must stay. */
  #plan(): number {
    this.#pauseTicks = Math.floor(this.#drivers.length / GROUPS_PER_TICK);
    const undecided: GroupDriver[] = [];
    let decided = this.#log.appendedPosition;
    let oldest = this.#stopped.keptFrom;
    for (const driver of this.#drivers) {
      if (driver.replica.state.isRejoining || !driver.canMark) return 0;
      const needed = driver.oldestNeeded();
      oldest = Math.min(oldest, needed);
      if (isUndecided(driver)) undecided.push(driver);
      else decided = Math.min(decided, needed);
    }
    oldest = Math.min(oldest, this.#log.appendedPosition);
    this.#stopped.moveBehind(decided, undecided);
    this.#isDue = false;
    for (const { groupId, replica } of this.#drivers) this.#seen[groupId] = replica.state.truncationPoint;
    if (oldest - this.#log.firstPosition < LOG_SEGMENT_BYTES) return 1;
    const marks: Sequence[] = [];
    for (const driver of this.#drivers) {
      this.#attend(driver.groupId);
      marks.push(driver.mark());
    }
    this.#marks = marks;
    this.#limit = oldest;
    return 1;
  }

  #finish(): number {
    for (let i = 0; i < this.#drivers.length; i++) {
      if (this.#drivers[i]?.isDurable(this.#marks[i] as Sequence) !== true) return 0;
    }
    this.retired += this.#log.retire(this.#limit);
    this.#limit = -1;
    return 1;
  }
}
