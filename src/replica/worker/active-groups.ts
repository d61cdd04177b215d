/**
 * Tracks which groups of a WAL the worker ticks (the active ones), and which of those its next iteration visits (the
 * ready ones). The others are quiesced (`paxos/quiescence.ts`), and tick once in QUIESCE_FACTOR ticks, or less often if
 * there are hundreds of shards. While the WAL grows, a sweep finds those whose old records prevent its truncation.
 *
 *   ready ── no work after a visit ──▶ active ── quiesced and idle at a tick ──▶ inactive
 *     ▲                                  │                                          │
 *     └─ frame, lane, commit, control message, tick, checkpoint of log time ────────┘
 *
 * If thousands of groups held elections at once, they would exceed their timeouts. They therefore start quiesced and
 * wake a few at a time, in the same order on all members. They wake in the same way for a switch of the machine's
 * version or of the level of rules. A group that gets a request wakes at once.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { AWAKE_AT_START, QUIESCE_FACTOR } from '../../base/limits.ts';
import type { GroupId } from '../../base/types.ts';
import type { Replica } from '../../paxos/replica.ts';
import type { WakeupBitmap } from '../../rings/wakeup-bitmap.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import { GroupQueue } from './group-queue.ts';
import type { GroupRunner } from './group-runner.ts';

/**
 * Quiesced (idle) groups tick rarely, and are divided into subsets, called phases, that take turns. This many phases
 * tick in one burst, so that their heartbeats share one wake-up of the thread.
 */
const TOGETHER = 100;
/** Quiesced (idle) groups are ticked in bursts. This is the number of worker ticks between two bursts. */
const TOGETHER_TICKS = 500;
/**
 * A sweep looks for quiesced groups that block WAL truncation. It starts when the WAL has grown by SWEEP_BYTES, and
 * checks SWEPT_PER_TICK groups per tick.
 */
const SWEEP_BYTES = 1 << 20;
const SWEPT_PER_TICK = 128;
/**
 * The maximum number of idle groups that are activated at the same time only to take a snapshot. The limit exists
 * because each of them lengthens every iteration of the event loop.
 */
const SWEPT_BUSY_MAX = 32;
/** With more active groups than this, the quiet and the busy ones have turns (tick-turn.ts). */
const TICKED_TOGETHER_MAX = 8;

export class ActiveGroups {
  /** The groups that the worker ticks, in no particular order. */
  readonly active: GroupRunner[] = [];
  readonly ready: GroupQueue<GroupRunner>;
  readonly #groups: readonly GroupRunner[];
  /** By group id: whether the group is active. */
  readonly #isActive: boolean[] = [];
  /**
   * By group id: true if the group has been idle since the last tick, so that its reported status is current. Only
   * active groups report their status, so a group is not deactivated until this flag is true.
   */
  readonly #isKnown: boolean[] = [];
  readonly #byId: (GroupRunner | undefined)[] = [];
  /**
   * The shared bitmap through which clients wake a group. If it is undefined, a group that has clients stays
   * ready, so that their request queues are polled.
   */
  readonly #quiet: WakeupBitmap | undefined;
  readonly #onWoken = (id: GroupId): void => this.activate(this.#byId[id] as GroupRunner);
  /**
   * The number of subsets, called phases, into which quiesced (idle) groups are divided so that they do not all tick at
   * once. A group is in the same subset on all members.
   */
  readonly phases: number;
  #phase = 0;
  #ticks = 0;
  /** The index of the next group that the `wake` method checks. `resetWakeScan` sets it back to 0. */
  #woken = 0;
  /**
   * The `sweep` method scans all groups for those that block WAL truncation. `#unswept` is the number of groups left in
   * the current scan, and `#sweptAt` is the WAL position at which the scan started.
   */
  #unswept = 0;
  readonly #sweptAt = new Float64Array(1);
  /** No inactive group must run before this monotonic time. */
  readonly #wakeAtMs = Float64Array.of(Number.POSITIVE_INFINITY);

  /** `shards` is the number of shards in the cluster. */
  constructor(groups: readonly GroupRunner[], quiet?: WakeupBitmap, shards = 0) {
    this.#groups = groups;
    this.#quiet = quiet;
    this.ready = new GroupQueue(groups);
    this.phases = Math.max((QUIESCE_FACTOR * TOGETHER) / TOGETHER_TICKS, shards);
    for (let i = 0; i < groups.length; i++) {
      const group = groups[i] as GroupRunner;
      this.#byId[group.groupId] = group;
      this.#isActive[group.groupId] = true;
      this.active.push(group);
      quiet?.add(group.groupId);
      group.driver.replica.quiescence.onUnquiesced = () => this.activate(group);
      if (i >= AWAKE_AT_START) group.driver.replica.quiescence.startQuiesced();
    }
  }

  /**
   * Restarts the scan of `wake`. It is called when a member is suspected to have failed, because the groups that the
   * member led now need an election, and when a switch may have become due.
   */
  resetWakeScan(): void {
    this.#woken = 0;
  }

  get wakeAtMs(): number {
    return this.#wakeAtMs[0];
  }

  /** Called once per tick. Activates the groups whose checkpoint of log time is due. */
  wakeDue(): void {
    const groups = this.#groups;
    if (this.#wakeAtMs[0] === Number.POSITIVE_INFINITY || groups[0].clockMs[0] < this.#wakeAtMs[0]) return;
    this.#wakeAtMs[0] = Number.POSITIVE_INFINITY;
    for (let i = 0; i < groups.length; i++) {
      const group = groups[i] as GroupRunner;
      if (this.#isActive[group.groupId] || !group.isRunning) continue;
      if (group.wakeAtMs <= group.clockMs[0]) this.activate(group);
      else this.#noteWakeTime(group);
    }
  }

  #noteWakeTime({ wakeAtMs }: GroupRunner): void {
    if (wakeAtMs < this.#wakeAtMs[0]) this.#wakeAtMs[0] = wakeAtMs;
  }

  /** Called once per tick. Wakes a few of the quiesced (idle) groups that have no leader or must switch. */
  wake(): void {
    const groups = this.#groups;
    for (let n = 0; this.#woken < groups.length && (n === 0 || this.active.length < AWAKE_AT_START); n++) {
      const group = groups[this.#woken] as GroupRunner;
      const { replica } = group.driver;
      // A follower that woke long before its leader would start an election, so the leader's proposal wakes it.
      const mustSwitch = replica.isLeader && replica.state.isQuiesced && group.isSwitchDue;
      if (mustSwitch || isLost(replica)) replica.quiescence.wake();
      this.#woken += 1;
    }
  }

  /**
   * Called once per tick. Activates idle groups that must take a snapshot before the WAL can be truncated. Such a
   * group's own next tick may be minutes away, and the WAL could be full by then.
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
      group.turn.request();
      room -= 1;
    }
  }

  #countBusyQuiesced(): number {
    let count = 0;
    for (let i = 0; i < this.active.length; i++) {
      const { driver, snapshots } = this.active[i];
      if (driver.replica.state.isQuiesced && snapshots?.isBusy) count += 1;
    }
    return count;
  }

  /**
   * Makes a group active and ready, because it may have work. Pass `isKnown` as true if nothing has
   * happened that would change the group's reported status.
   */
  activate(group: GroupRunner, isKnown = false): void {
    this.ready.add(group.groupId);
    if (!isKnown) this.#isKnown[group.groupId] = false;
    if (this.#isActive[group.groupId] === true || !group.isRunning) return;
    this.#isActive[group.groupId] = true;
    this.active.push(group);
  }

  /** Called once per iteration. Activates the groups for which clients have rung, and takes the ready ones. */
  poll(): void {
    this.#quiet?.poll(this.#onWoken);
    this.ready.take();
  }

  /** Keeps a group ready if it has more work. */
  afterVisit(group: GroupRunner): void {
    if (!group.isRunning || !this.#isActive[group.groupId]) return;
    const hasWork = this.#quiet === undefined || group.hasWork();
    if (hasWork) this.ready.add(group.groupId);
    const { turn } = group;
    turn.mayWait = this.active.length > TICKED_TOGETHER_MAX && !group.needsEveryTick;
    turn.mayRest = turn.mayWait && !hasWork && group.hasIdleLanes;
    turn.rest();
  }

  /** Makes a group ready after a frame, a durable record or a tick, unless that has concerned only its core. */
  afterInput(group: GroupRunner): void {
    if (!this.#isActive[group.groupId] || group.hasChanged) this.activate(group);
    else {
      this.#isKnown[group.groupId] = false;
      group.turn.rest();
    }
  }

  /**
   * Called once per tick. Quiesced (idle) groups are ticked in subsets called phases, and this returns how many phases
   * are due now.
   */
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
    this.#quiet?.scan(this.#onWoken);
    for (let i = this.active.length - 1; i >= 0; i--) {
      const group = this.active[i] as GroupRunner;
      if (group.isRunning && group.turn.skipped > 0) continue;
      if (group.isRunning && !group.isQuiet(this.#quiet !== undefined)) {
        // If the group has work but is quiesced without a leader, wake it so that it holds an election.
        if (isLost(group.driver.replica)) group.driver.replica.quiescence.wake();
        this.#isKnown[group.groupId] = false;
        continue;
      }
      // A long iteration is followed by two ticks, and a swept group must be executed before it is released again.
      if (group.isRunning && (this.#isKnown[group.groupId] !== true || group.hasTicked)) {
        this.#isKnown[group.groupId] = true;
        continue;
      }
      this.active[i] = this.active[this.active.length - 1] as GroupRunner;
      this.active.pop();
      this.#isActive[group.groupId] = false;
      if (group.isRunning) this.#noteWakeTime(group);
    }
    assert(this.active.length <= this.#groups.length, 'a group must be in the active list at most once');
  }
}

/** True for a quiesced replica that knows of no leader. */
function isLost({ state, isLeader }: Replica): boolean {
  return state.isQuiesced && !isLeader && state.leaderHint < 0;
}
