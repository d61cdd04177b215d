/**
 * Where the time of a command goes: on its way to the worker that leads, and there. One slot at a time is followed through the turns, a hundred a second at most; so
 * a turn pays a comparison, and the clock is read at the ends of stages alone.
 *
 *   published ── ring ──▶ proposed ── log ──▶ durable here ── quorum ──▶ chosen ── apply ──▶ applied ── reply ──▶ in the rings of the callers
 *
 * Where a majority is faster than the log here, nobody waits for that: the stage of the log ends with the choice. What other nodes forwarded has no time
 * in the ring here.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { Sequence, Slot } from '../../base/types.ts';
import { STAGES } from '../../platform/memory/layout.ts';
import { processMs, type StageTimes, UNKNOWN_MS } from '../../platform/memory/stage-times.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { DriverClock } from '../group/ports.ts';

const RING = 0;
const LOG = 1;
const QUORUM = 2;
const APPLY = 3;
const REPLY = 4;
/** Milliseconds between two that are followed. */
const EACH_MS = 10;
/** So long a lane has time to say when it published something. */
const STAMP_MS = 10;
/** One that is under way for so long is given up: its group may have stopped. */
const PATIENCE_MS = 10_000;

/** Indexes of #ms: when the stage under way began, when the command did, and how long each stage took. */
const STAGE_BEGAN = 0;
const BEGAN = 1;
const TOOK = 2;

/** A lane, which is asked when it publishes next, and says so once that is taken. */
export interface Stamped {
  readonly reader: { askStamp(): void; takeStamp(): number };
}

export class StageTimer {
  readonly #clock: DriverClock;
  readonly #times: StageTimes;
  #followed: GroupDriver | undefined;
  /** Whose lanes were asked. */
  #asked: GroupDriver | undefined;
  #slot = 0 as Slot;
  #sequence = 0 as Sequence;
  #stage = LOG;
  readonly #ms = new Float64Array(TOOK + STAGES);

  constructor(clock: DriverClock, times: StageTimes) {
    this.#clock = clock;
    this.#times = times;
  }

  /** The group proposed what it took from these lanes: its newest slot is followed, if it is time for one. */
  proposed(driver: GroupDriver, lanes: readonly Stamped[]): void {
    const ms = this.#ms;
    const sinceMs = this.#clock.ms[0] - ms[BEGAN];
    if (sinceMs < (this.#followed === undefined ? EACH_MS : PATIENCE_MS)) return;
    if (this.#asked === undefined && lanes.length > 0) {
      for (let i = 0; i < lanes.length; i++) (lanes[i] as Stamped).reader.askStamp();
      this.#asked = driver;
      return;
    }
    const published = this.#asked === driver ? this.#published(lanes) : UNKNOWN_MS;
    if (published === UNKNOWN_MS && this.#asked !== undefined && sinceMs < EACH_MS + STAMP_MS) return;
    this.#asked = undefined;
    ms[TOOK + RING] = published === UNKNOWN_MS ? UNKNOWN_MS : processMs() - published;
    const { window, lastSequence } = driver.replica.state;
    assert(window.nextSlot > 0, 'what was proposed has a slot');
    this.#followed = driver;
    this.#slot = (window.nextSlot - 1) as Slot;
    this.#sequence = lastSequence;
    this.#stage = LOG;
    this.#clock.read();
    ms[BEGAN] = this.#clock.ms[0];
    ms[STAGE_BEGAN] = ms[BEGAN];
  }

  #published(lanes: readonly Stamped[]): number {
    let published = UNKNOWN_MS;
    for (let i = 0; i < lanes.length; i++) {
      const stamp = (lanes[i] as Stamped).reader.takeStamp();
      if (stamp !== UNKNOWN_MS) published = stamp;
    }
    return published;
  }

  /** A step of the group's turn is over; `isAnswered`: the last one, which gives replies out. */
  look(driver: GroupDriver, isAnswered: boolean): void {
    if (driver !== this.#followed) return;
    if (!driver.replica.isLeader) {
      this.#followed = undefined;
      return;
    }
    while (this.#isOver(driver, isAnswered)) this.#next();
  }

  #isOver(driver: GroupDriver, isAnswered: boolean): boolean {
    const isChosen = driver.replica.commitWatermark > this.#slot;
    if (this.#stage === LOG) return isChosen || driver.isDurable(this.#sequence);
    if (this.#stage === QUORUM) return isChosen;
    if (this.#stage === APPLY) return driver.appliedWatermark > this.#slot;
    return this.#stage === REPLY && isAnswered;
  }

  #next(): void {
    const ms = this.#ms;
    this.#clock.read();
    ms[TOOK + this.#stage] = this.#clock.ms[0] - ms[STAGE_BEGAN];
    ms[STAGE_BEGAN] = this.#clock.ms[0];
    this.#stage += 1;
    if (this.#stage < STAGES) return;
    this.#times.add(ms, TOOK);
    this.#followed = undefined;
  }
}
