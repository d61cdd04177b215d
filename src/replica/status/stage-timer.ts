/**
 * Measures a command's latency by stage at the leader. It samples one slot at a time, and at most 100 per second, so an
 * iteration costs one comparison and the clock is read only at the end of a stage.
 *
 *   published ── ring ──▶ proposed ── log ──▶ durable here ── quorum ──▶ chosen ── apply ──▶ applied ── reply ──▶ completed
 *
 * If a quorum is faster than the local WAL, the log stage ends when the slot is chosen. Commands forwarded by other
 * nodes have no ring stage.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { Sequence, Slot } from '../../base/types.ts';
import { STAGES } from '../../rings/layout.ts';
import { processMs, type StageTimes, UNKNOWN_MS } from '../../rings/stage-times.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { DriverClock } from '../group/ports.ts';

const RING = 0;
const LOG = 1;
const QUORUM = 2;
const APPLY = 3;
const REPLY = 4;
/** The minimum time, in milliseconds, between two commands that are sampled for latency. */
const EACH_MS = 10;
/**
 * How long to wait, in milliseconds, for a client to report when it submitted a command. After that, a command's
 * latency is sampled without its time in the request queue.
 */
const STAMP_MS = 10;
/**
 * The latency measurement of a sampled command is abandoned after this long, because the command's group may have
 * stopped.
 */
const SAMPLE_TIMEOUT_MS = 10_000;

/**
 * Indices into `#ms`, for the command whose latency is being sampled: when its current stage began, when the sampling
 * began, and the first of the per-stage durations.
 */
const STAGE_BEGAN = 0;
const BEGAN = 1;
const TOOK = 2;

/**
 * A client's request queue (lane), through which the worker can ask the client to record when it next submits a
 * command.
 */
export interface Stamped {
  readonly reader: { askStamp(): void; takeStamp(): number };
}

export class StageTimer {
  readonly #clock: DriverClock;
  readonly #times: StageTimes;
  #followed: GroupDriver | undefined;
  /** The group whose clients have been asked to record when they next submit a command. */
  #asked: GroupDriver | undefined;
  #slot = 0 as Slot;
  #sequence = 0 as Sequence;
  #stage = LOG;
  readonly #ms = new Float64Array(TOOK + STAGES);

  constructor(clock: DriverClock, times: StageTimes) {
    this.#clock = clock;
    this.#times = times;
  }

  /**
   * Called after a group has proposed commands from the client request queues `lanes`. If a latency sample is due, it
   * starts timing the slot that was just proposed.
   */
  proposed(driver: GroupDriver, lanes: readonly Stamped[]): void {
    const ms = this.#ms;
    const sinceMs = this.#clock.ms[0] - ms[BEGAN];
    if (sinceMs < (this.#followed === undefined ? EACH_MS : SAMPLE_TIMEOUT_MS)) return;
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
    assert(window.nextSlot > 0, 'a proposed value must have a slot');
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

  /**
   * Records the durations of the stages that the sampled command has finished since the last call. The group calls this
   * method several times per iteration of the event loop, and passes `isAnswered` as true once it has delivered
   * replies.
   */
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
