/**
 * Lets a quiet group put off the ticks in which its core would do nothing, because with many groups a tick costs mostly
 * cache misses. The group runs them at its next turn, or before anything else happens to it.
 *
 *   worker's ticks   1    2    3    4    5
 *   leader           ·    ·    ·    ·    1 2 3 4 5, heartbeat
 *   follower         ·    ·    1 2, frame
 *
 * The core thus gets the same ticks and messages in the same order, and every heartbeat and timeout falls on the same
 * tick as without turns.
 * @hot
 */
import { HEARTBEAT_TICKS } from '../../base/limits.ts';
import type { MemberIndex, Slot } from '../../base/types.ts';
import type { GroupDriver } from '../group/driver.ts';

/** A group has a turn at least once in this many ticks, for its status, its links and its snapshots. */
export const TURN_TICKS_MAX = HEARTBEAT_TICKS;

export class TickTurn {
  /** The number of ticks that were put off since the last turn. */
  skipped = 0;
  readonly #driver: GroupDriver;
  /** The ticks that may still be put off, and those that the core has yet to run. */
  #left = 0;
  #owed = 0;
  /** The commit watermark and the leader at the last turn. The next tick reports a change. */
  #commit: Slot = -1;
  #leader: MemberIndex = -1;

  constructor(driver: GroupDriver) {
    this.#driver = driver;
  }

  /** True if the next tick is this group's turn. */
  get isNext(): boolean {
    return this.#left === 0;
  }

  /** Puts a tick off, or returns false if it is this group's turn. */
  skip(): boolean {
    if (this.#left === 0) return false;
    this.#left -= 1;
    this.#owed += 1;
    this.skipped += 1;
    return true;
  }

  /** Starts a turn, whose own tick the caller then runs. */
  begin(): void {
    const { commitWatermark, leaderHint } = this.#driver.replica.state;
    this.catchUp();
    this.skipped = 0;
    this.#commit = commitWatermark;
    this.#leader = leaderHint;
  }

  /** Runs the ticks that were put off. It must precede every other input of the core. */
  catchUp(): void {
    const owed = this.#owed;
    this.#left = this.#owed = 0;
    if (owed > 0) this.#driver.onSilentTicks(owed);
  }

  /** Makes the next tick a turn, however quiet the group is. */
  request(): void {
    this.#left = 0;
    this.#commit = -1;
  }

  /** Allows the next ticks to be put off. Call it after a visit, if nothing outside the driver waits for a tick. */
  rest(): void {
    const { commitWatermark, leaderHint } = this.#driver.replica.state;
    if (commitWatermark !== this.#commit || leaderHint !== this.#leader) return;
    this.#left = Math.min(this.#driver.silentTicks, TURN_TICKS_MAX - 1 - this.skipped) | 0;
  }
}
