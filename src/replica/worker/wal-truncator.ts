/**
 * Retires the WAL segments that no group needs any more, in an order that is safe against crashes (S14, S16):
 *
 *   a truncation point moves ──▶ every group appends its hard state ──▶ durable ──▶ segments below the oldest needed record retired
 *
 * The write that holds the last hard state also records where the WAL will begin (T18).
 *
 * A stopped group's truncation point never moves, so its records are rewritten if they block the others
 * (stopped-groups.ts).
 */

import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { GroupId, LogPosition, Sequence, Slot } from '../../base/types.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupDriver } from '../group/driver.ts';
import { isUndecided, StoppedGroups } from './stopped-groups.ts';

/** Planning a truncation visits every group, so the next plan is delayed by one tick per this many groups. */
const GROUPS_PER_TICK = 256;

/** Such a group logs nothing. If no leader is ever elected, `synod recover` needs the segments that follow the damage. */
const awaitsRepair = ({ replica: { state } }: GroupDriver): boolean => state.voting === 'lost' && state.leaderHint < 0;

export class WalTruncator {
  readonly #log: Wal;
  /** The drivers of the running groups. */
  #drivers: readonly GroupDriver[];
  readonly #stopped: StoppedGroups;
  /** Activates an idle group, so that the event loop notices when the group's new WAL record is durable. */
  readonly #activate: (group: GroupId) => void;
  /** Each group's truncation point when a WAL truncation was last planned. */
  readonly #seen: Slot[] = [];
  /** True if a WAL truncation must be planned again. */
  #isDue = false;
  /**
   * The WAL position up to which truncation is planned, or -1 if none is planned. The segments below it are released
   * once every group has durably appended a new record of its promise and truncation point.
   */
  #limit: LogPosition = -1;
  #marks: Sequence[] = [];
  #pauseTicks = 0;
  /** The number of WAL segments that truncation has released since the worker started. */
  retired = 0;

  constructor(log: Wal, drivers: readonly GroupDriver[], activate: (group: GroupId) => void) {
    this.#log = log;
    this.#drivers = drivers;
    this.#stopped = new StoppedGroups(log);
    this.#activate = activate;
    for (const { groupId } of drivers) this.#seen[groupId] = 0;
  }

  /**
   * Handles a group that has stopped, and discards any planned WAL truncation. `isWhole` is true if the group stopped
   * between two steps of its Paxos core, so that its in-memory state matches its WAL records.
   */
  stop(driver: GroupDriver, isWhole: boolean): void {
    this.#drivers = this.#drivers.filter((other) => other !== driver);
    this.#seen[driver.groupId] = driver.replica.state.truncationPoint;
    this.#isDue = this.#drivers.length > 0;
    this.#limit = -1;
    this.#stopped.add(driver, isWhole);
  }

  /**
   * Plans or completes a WAL truncation, and returns the amount of work done. The first `count` groups in
   * `visited` are the only ones whose truncation points can have moved.
   */
  work(visited: readonly { readonly driver: GroupDriver }[], count = visited.length): number {
    const moved = this.#stopped.isMoving ? this.#move() : 0;
    for (let i = 0; i < count && !this.#isDue; i++) {
      const { groupId, replica } = visited[i].driver;
      this.#isDue = replica.state.truncationPoint !== this.#seen[groupId];
    }
    if (this.#limit >= 0) return moved + this.#finish();
    return this.#isDue && this.#pauseTicks === 0 ? moved + this.#plan() : moved;
  }

  /** Plans a truncation although no truncation point has moved. */
  request(): void {
    this.#isDue = true;
  }

  tick(): void {
    if (this.#pauseTicks > 0) this.#pauseTicks -= 1;
  }

  /**
   * Continues copying the records of stopped groups to the end of the WAL. Once they are all copied, a new truncation
   * is planned.
   */
  #move(): number {
    const work = this.#stopped.work();
    if (!this.#stopped.isMoving) this.#isDue = true;
    return work;
  }

  /**
   * Determines how far the WAL can be truncated, and makes every group append its promise and truncation point again so
   * that they survive the truncation. A replica that lost its data and is still rejoining does not prevent truncation,
   * because its new record also states the loss. Only a damaged WAL whose groups all lack a leader is left as it is.
   */
  #plan(): number {
    this.#pauseTicks = Math.floor(this.#drivers.length / GROUPS_PER_TICK);
    if (this.#drivers.length > 0 && this.#drivers.every(awaitsRepair)) {
      this.#pauseTicks += 1;
      return 0;
    }
    const undecided: GroupDriver[] = [];
    let decided = this.#log.appendedPosition;
    let oldest = this.#stopped.keptFrom;
    for (const driver of this.#drivers) {
      if (!driver.canMark) return 0;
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
      this.#activate(driver.groupId);
      marks.push(driver.mark());
    }
    this.#log.announceStart(oldest);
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
