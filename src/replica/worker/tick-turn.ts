/**
 * Spares a quiet group most of its ticks, because with many groups a tick costs mostly cache misses. The group puts off
 * the ticks in which its core would emit nothing, and runs them before the core's next input.
 *
 *   worker's ticks   1    2    3             4    5
 *   leader           ·    ·    ·             ·    1 2 3 4 5, heartbeat
 *   follower         ·    ·    1 2 3, frame  ·    ·
 *
 * The core thus gets the same ticks and messages in the same order, and no heartbeat or timeout moves. A turn is a tick
 * at which the group is also reported and visited. A busy group of the store runs each tick at once, but has no more
 * turns than a quiet one, because its slots bring their own visits. For any other group, every tick is a turn.
 * @hot
 */
import { HEARTBEAT_TICKS } from '../../base/limits.ts';
import type { GroupDriver } from '../group/driver.ts';

/**
 * The most ticks from one turn to the next. It must stay below HAND_OVER_TICKS (wal-health.ts). A user's machine has its
 * turns more often, because its hashes and idle snapshots begin in them.
 */
export const TURN_TICKS_MAX = 3 * HEARTBEAT_TICKS;

export class TickTurn {
  /** The numbers of ticks since the last turn, and since the group's status was last reported. */
  skipped = 0;
  unreported = 0;
  /** True if the last visit has left nothing outside the driver that waits for a tick. */
  mayRest = false;
  /** True if the last visit has left nothing outside the driver that waits for a tick, except a leader's lanes. */
  mayWait = false;
  /** True if a slot has been applied since the last turn. */
  hasApplied = false;
  readonly #driver: GroupDriver;
  readonly #skippedMax: number;
  /** The ticks that may still be put off, or -1 unless the group is quiet or busy, and those that the core has yet to run. */
  #left = -1;
  #owed = 0;
  #isRequested = true;

  constructor(driver: GroupDriver) {
    this.#driver = driver;
    this.#skippedMax = (driver.applier.slice === undefined ? TURN_TICKS_MAX : HEARTBEAT_TICKS) - 1;
  }

  /** True before a turn, and after one that had no report, such as the second of a late worker's two ticks. */
  get needsReport(): boolean {
    return this.#isNext || this.unreported > this.skipped + 1;
  }

  /** True if the next tick is this group's turn. */
  get #isNext(): boolean {
    return this.#left < 0 || this.#isRequested || this.skipped >= this.#skippedMax;
  }

  /** Counts a tick of the worker. Returns true if it is put off, and false if the caller must run it. */
  putOff(): boolean {
    this.skipped = this.#isNext ? 0 : this.skipped + 1;
    this.unreported += 1;
    this.#isRequested = false;
    if (this.skipped === 0) this.hasApplied = false;
    if (this.skipped === 0 || this.#left === 0) return false;
    this.#left -= 1;
    this.#owed += 1;
    return true;
  }

  /** Runs the ticks that were put off. It must precede every input of the core. */
  catchUp(): void {
    const owed = this.#owed;
    this.#left = -1;
    this.#owed = 0;
    if (owed > 0) this.#driver.onSilentTicks(owed);
  }

  /** Makes the next tick a turn, however quiet the group is. */
  request(): void {
    this.#isRequested = true;
  }

  /** Allows the next ticks to be put off. Call it after the input that followed `catchUp`. */
  rest(): void {
    const ticks = this.mayRest && !this.#isRequested ? this.#driver.silentTicks | 0 : 0;
    this.#left = ticks > 0 || (this.hasApplied && this.mayWait) ? ticks : -1;
  }
}
