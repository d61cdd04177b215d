/**
 * Which groups of a log its worker looks at in every turn. The others rest (`paxos/quiescence.ts`): they cost a look in QUIESCE_FACTOR ticks each, or more rarely where
 * there are hundreds of shards. While others fill the log, a sweep finds those whose old records keep it from being given back.
 *
 *   attended ── quiet at a tick ──▶ resting
 *      ▲                               │
 *      └── frame, lane, order, tick ───┘
 *
 * Thousands of groups that elect leaders at once would take longer than their time-outs. So they begin at rest, and wake a few at a time, at all members in the
 * same order; whoever is asked for something wakes at once.
 *
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { AWAKE_AT_START, QUIESCE_FACTOR } from '../../base/limits.ts';
import type { GroupId } from '../../base/types.ts';
import type { Replica } from '../../paxos/replica.ts';
import type { WakeupBitmap } from '../../platform/memory/wakeup-bitmap.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupRunner } from './group-runner.ts';

/** Ticks of groups at rest come so many at a time: their heartbeats travel together, and wake threads once. */
const TOGETHER = 100;
/** Ticks from one such time to the next. */
const TOGETHER_TICKS = 500;
/** A sweep begins when the log has grown by so much, and looks at so many groups in a tick. */
const SWEEP_BYTES = 1 << 20;
const SWEPT_PER_TICK = 128;
/** Groups at rest that stand in line for their snapshots: each makes every turn longer. */
const SWEPT_BUSY_MAX = 32;

export class ActiveGroups {
  /** In no order. */
  readonly attended: GroupRunner[] = [];
  readonly #groups: readonly GroupRunner[];
  /** By id: true for those that are attended. */
  readonly #isAttended: boolean[] = [];
  /** By id: true where nothing came since the last tick. The status is written after each, and of attended groups alone. */
  readonly #isKnown: boolean[] = [];
  readonly #byId: (GroupRunner | undefined)[] = [];
  /** Where clients say which lane they use; without it a group with lanes is always attended. */
  readonly #quiet: WakeupBitmap | undefined;
  readonly #onStirred = (id: GroupId): void => this.activate(this.#byId[id] as GroupRunner);
  /** Every group at rest has a tick in one of so many phases, at all members alike. */
  readonly phases: number;
  #phase = 0;
  #ticks = 0;
  /** Groups before it have been woken since the start, or since a member was lost. */
  #woken = 0;
  /** Groups that the sweep has not looked at yet, and where the log stood when it began. */
  #unswept = 0;
  readonly #sweptAt = new Float64Array(1);

  /** `shards`: of the cluster. */
  constructor(groups: readonly GroupRunner[], quiet?: WakeupBitmap, shards = 0) {
    this.#groups = groups;
    this.#quiet = quiet;
    this.phases = Math.max((QUIESCE_FACTOR * TOGETHER) / TOGETHER_TICKS, shards);
    for (let i = 0; i < groups.length; i++) {
      const group = groups[i] as GroupRunner;
      this.#byId[group.groupId] = group;
      this.#isAttended[group.groupId] = true;
      this.attended.push(group);
      group.driver.replica.rest.onUnquiesced = () => this.activate(group);
      if (i >= AWAKE_AT_START) group.driver.replica.state.isQuiesced = true;
    }
  }

  /** A member was lost: some groups have no leader any more. */
  wakeAnew(): void {
    this.#woken = 0;
  }

  /** Once per tick: groups that rest without a leader look for one, a few at a time. */
  wake(): void {
    const groups = this.#groups;
    for (let n = 0; this.#woken < groups.length && (n === 0 || this.attended.length < AWAKE_AT_START); n++) {
      const { replica } = (groups[this.#woken] as GroupRunner).driver;
      if (isLost(replica)) replica.rest.wake();
      this.#woken += 1;
    }
  }

  /** Once per tick: groups are attended whose snapshot is due. Their own next tick may be minutes away, and the log would be full by then. */
  sweep(log: Pick<Wal, 'appendedPosition' | 'firstPosition' | 'isFull'>): void {
    if (this.#unswept === 0 && (log.isFull || log.appendedPosition - this.#sweptAt[0] >= SWEEP_BYTES)) {
      this.#sweptAt[0] = log.appendedPosition;
      this.#unswept = this.#groups.length;
    }
    let room = this.#unswept > 0 ? SWEPT_BUSY_MAX - this.#countBusyAtRest() : 0;
    for (let n = 0; n < SWEPT_PER_TICK && this.#unswept > 0 && room > 0; n++) {
      this.#unswept -= 1;
      const group = this.#groups[this.#unswept];
      if (!group.snapshots?.isInTheWay(log.appendedPosition, log.firstPosition)) continue;
      this.activate(group);
      room -= 1;
    }
  }

  #countBusyAtRest(): number {
    let count = 0;
    for (let i = 0; i < this.attended.length; i++) {
      const { driver, snapshots } = this.attended[i];
      if (driver.replica.state.isQuiesced && snapshots?.isBusy) count += 1;
    }
    return count;
  }

  /** The group has something to do, or may have. `isKnown`: what its status tells is still so. */
  activate(group: GroupRunner, isKnown = false): void {
    if (!isKnown) this.#isKnown[group.groupId] = false;
    if (this.#isAttended[group.groupId] === true || !group.isRunning) return;
    this.#isAttended[group.groupId] = true;
    this.#quiet?.delete(group.groupId);
    this.attended.push(group);
  }

  /** Once per turn: clients may want groups again. */
  poll(): void {
    this.#quiet?.poll(this.#onStirred);
  }

  /** Once per tick; returns how many phases have their tick now. */
  countPhases(): number {
    this.#ticks = (this.#ticks + 1) % TOGETHER_TICKS;
    return this.#ticks === 0 ? TOGETHER : 0;
  }

  /** Returns where in the list of all groups those of the next phase begin: every `phases`-th from there on. */
  nextPhase(): number {
    this.#phase = (this.#phase + 1) % this.phases;
    return this.#phase;
  }

  /** Once per tick: who is quiet is left alone. */
  release(): void {
    for (let i = this.attended.length - 1; i >= 0; i--) {
      const group = this.attended[i] as GroupRunner;
      if (group.isRunning && !group.isQuiet(this.#quiet !== undefined)) {
        // Somebody wants something, and nobody leads.
        if (isLost(group.driver.replica)) group.driver.replica.rest.wake();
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
      // A client may have written just before the bit was set.
      if (group.isRunning && !group.isQuiet(true)) this.activate(group);
    }
    assert(this.attended.length <= this.#groups.length, 'a group is attended once');
  }
}

/** True for a member that rests, and knows of no leader. */
function isLost({ state, isLeader }: Replica): boolean {
  return state.isQuiesced && !isLeader && state.leaderHint < 0;
}
