/**
 * Tracks which groups of a WAL the worker visits in every iteration. The others are quiesced (`paxos/quiescence.ts`),
 * and are visited once in QUIESCE_FACTOR ticks, or less often if there are hundreds of shards. While the WAL grows, a
 * sweep finds quiesced groups whose old records prevent its truncation.
 *
 *   active ── idle at a tick ──▶ inactive
 *      ▲                            │
 *      └─ frame, lane, control message, tick
 *
 * If thousands of groups held elections at once, they would exceed their timeouts. They therefore start quiesced and
 * wake a few at a time, in the same order on all members. A group that gets a request wakes at once.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { AWAKE_AT_START, QUIESCE_FACTOR } from '../../base/limits.ts';
import type { GroupId } from '../../base/types.ts';
import type { Replica } from '../../paxos/replica.ts';
import type { WakeupBitmap } from '../../platform/memory/wakeup-bitmap.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupRunner } from './group-runner.ts';

/**
 * Quiesced groups are divided into subsets called phases. This many phases tick in one burst, so that their heartbeats
 * share one wake-up of the thread.
 */
const TOGETHER = 100;
/** The number of ticks between two bursts in which quiesced groups tick. */
const TOGETHER_TICKS = 500;
/**
 * A sweep looks for quiesced groups that block WAL truncation. It starts when the WAL has grown by SWEEP_BYTES, and
 * checks SWEPT_PER_TICK groups per tick.
 */
const SWEEP_BYTES = 1 << 20;
const SWEPT_PER_TICK = 128;
/**
 * The maximum number of quiesced groups that may be active to take a snapshot, because each active group lengthens
 * every iteration of the event loop.
 */
const SWEPT_BUSY_MAX = 32;

export class ActiveGroups {
  /** The active groups, in no particular order. */
  readonly attended: GroupRunner[] = [];
  readonly #groups: readonly GroupRunner[];
  /** By group id: whether the group is active. */
  readonly #isAttended: boolean[] = [];
  /**
   * By group id: true if nothing has happened since the last tick. Only active groups report their status, so a group
   * stays active until its last change is reported.
   */
  readonly #isKnown: boolean[] = [];
  readonly #byId: (GroupRunner | undefined)[] = [];
  /** The bitmap through which clients wake a group. Without it, a group with lanes is always active. */
  readonly #quiet: WakeupBitmap | undefined;
  readonly #onStirred = (id: GroupId): void => this.activate(this.#byId[id] as GroupRunner);
  /**
   * The number of subsets (phases) into which quiesced groups are divided to spread their ticks over time. A group is
   * in the same phase on all members.
   */
  readonly phases: number;
  #phase = 0;
  #ticks = 0;
  /** The index of the next group that `wake` checks for a missing leader. It returns to 0 when a member is lost. */
  #woken = 0;
  /** The number of groups that `sweep` has yet to check, and the WAL position at which the current sweep started. */
  #unswept = 0;
  readonly #sweptAt = new Float64Array(1);

  /** `shards` is the number of shards in the cluster. */
  constructor(groups: readonly GroupRunner[], quiet?: WakeupBitmap, shards = 0) {
    this.#groups = groups;
    this.#quiet = quiet;
    this.phases = Math.max((QUIESCE_FACTOR * TOGETHER) / TOGETHER_TICKS, shards);
    for (let i = 0; i < groups.length; i++) {
      const group = groups[i] as GroupRunner;
      this.#byId[group.groupId] = group;
      this.#isAttended[group.groupId] = true;
      this.attended.push(group);
      group.driver.replica.quiescence.onUnquiesced = () => this.activate(group);
      if (i >= AWAKE_AT_START) group.driver.replica.state.isQuiesced = true;
    }
  }

  /**
   * Makes `wake` check all groups for a missing leader again. It is called when a member is lost, because the groups
   * that it led now need an election.
   */
  resetWakeScan(): void {
    this.#woken = 0;
  }

  /** Called once per tick. Wakes a few of the quiesced groups that have no leader. */
  wake(): void {
    const groups = this.#groups;
    for (let n = 0; this.#woken < groups.length && (n === 0 || this.attended.length < AWAKE_AT_START); n++) {
      const { replica } = (groups[this.#woken] as GroupRunner).driver;
      if (isLost(replica)) replica.quiescence.wake();
      this.#woken += 1;
    }
  }

  /**
   * Called once per tick. Activates groups whose snapshot is due, because their own next tick may be minutes away and
   * the WAL would be full by then.
   */
  sweep(log: Pick<Wal, 'appendedPosition' | 'firstPosition' | 'isFull'>): void {
    if (this.#unswept === 0 && (log.isFull || log.appendedPosition - this.#sweptAt[0] >= SWEEP_BYTES)) {
      this.#sweptAt[0] = log.appendedPosition;
      this.#unswept = this.#groups.length;
    }
    let room = this.#unswept > 0 ? SWEPT_BUSY_MAX - this.#countBusyQuiesced() : 0;
    for (let n = 0; n < SWEPT_PER_TICK && this.#unswept > 0 && room > 0; n++) {
      this.#unswept -= 1;
      const group = this.#groups[this.#unswept];
      if (!group.snapshots?.isBlockingTruncation(log.appendedPosition, log.firstPosition)) continue;
      this.activate(group);
      room -= 1;
    }
  }

  #countBusyQuiesced(): number {
    let count = 0;
    for (let i = 0; i < this.attended.length; i++) {
      const { driver, snapshots } = this.attended[i];
      if (driver.replica.state.isQuiesced && snapshots?.isBusy) count += 1;
    }
    return count;
  }

  /** Makes a group active because it may have work. `isKnown` is true if its reported status is still current. */
  activate(group: GroupRunner, isKnown = false): void {
    if (!isKnown) this.#isKnown[group.groupId] = false;
    if (this.#isAttended[group.groupId] === true || !group.isRunning) return;
    this.#isAttended[group.groupId] = true;
    this.#quiet?.delete(group.groupId);
    this.attended.push(group);
  }

  /** Called once per iteration. Activates the groups that clients have woken. */
  poll(): void {
    this.#quiet?.poll(this.#onStirred);
  }

  /** Called once per tick. Returns how many phases (subsets of the quiesced groups) are due to tick now. */
  countPhases(): number {
    this.#ticks = (this.#ticks + 1) % TOGETHER_TICKS;
    return this.#ticks === 0 ? TOGETHER : 0;
  }

  /**
   * Advances to the next subset of quiesced groups to tick, and returns the index of its first group. The subset
   * contains every `phases`-th group from that index on.
   */
  nextPhase(): number {
    this.#phase = (this.#phase + 1) % this.phases;
    return this.#phase;
  }

  /** Called once per tick. Deactivates the groups that are idle. */
  release(): void {
    for (let i = this.attended.length - 1; i >= 0; i--) {
      const group = this.attended[i] as GroupRunner;
      if (group.isRunning && !group.isQuiet(this.#quiet !== undefined)) {
        // If the group has work but is quiesced without a leader, wake it so that it holds an election.
        if (isLost(group.driver.replica)) group.driver.replica.quiescence.wake();
        this.#isKnown[group.groupId] = false;
        continue;
      }
      if (group.isRunning && this.#isKnown[group.groupId] !== true) {
        this.#isKnown[group.groupId] = true;
        continue;
      }
      this.attended[i] = this.attended[this.attended.length - 1] as GroupRunner;
      this.attended.pop();
      this.#isAttended[group.groupId] = false;
      this.#quiet?.add(group.groupId);
      // Check for work again, because a client may have written a request just before the group's bit was set in the
      // wake-up bitmap.
      if (group.isRunning && !group.isQuiet(true)) this.activate(group);
    }
    assert(this.attended.length <= this.#groups.length, 'a group is attended once');
  }
}

/** True for a quiesced replica that knows of no leader. */
function isLost({ state, isLeader }: Replica): boolean {
  return state.isQuiesced && !isLeader && state.leaderHint < 0;
}
