/**
 * Watches the log of a worker, and the worker itself, and moves leadership away where it is full, slow or failed, or stands still again and again. Once per
 * tick; liveness only.
 *
 *   sample: everything appended by tick t ──durable──▶ flush time in ticks
 *   outrun: slots proposed after t were chosen before ▶ the others' logs are faster than this one
 *
 *   full, or outrun for SLOW_LOG_TICKS, or the third pause in a row ──▶ burden told to leaders, leadership handed to a member without one (if there is any)
 *
 * Groups that rest are left where they are while the log takes commands: thousands that move, and come back, cost more than a slow first one. Who wakes is
 * handed over within SLOW_LOG_TICKS.
 *
 * Where all logs are full or all are slow nobody is fit, so nothing moves: no leadership goes round in a circle.
 */
import { assert } from '../../base/assert.ts';
import { HEARTBEAT_TICKS, SLOW_LOG_PAUSE_TICKS, SLOW_LOG_TICKS } from '../../base/limits.ts';
import type { MemberIndex } from '../../base/types.ts';
import { LOG_FAILED, LOG_FULL, LOG_SLOW, LOG_SOUND } from '../../platform/memory/layout.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupRunner } from './group-runner.ts';

/** Told when the state changes, and of every finished sample. */
export interface LogObserver {
  /** `state` is a LOG_*, `device` the name of the log's. */
  onState(state: number, device: string): void;
  /** A timed flush is about to be submitted. */
  onFlushStart?(): void;
  /** The timed flush is durable. */
  onFlush(): void;
}

/** Several heartbeats. */
const HAND_OVER_TICKS = 4 * HEARTBEAT_TICKS;

/** So many pauses are no chance, each within SLOW_LOG_PAUSE_TICKS of the one before. */
const PAUSES = 3;

/** Asks the fittest member of every group that is led here to campaign; `isUrgent`: of those that nobody uses too. */
export function handOver(groups: readonly GroupRunner[], isUrgent: boolean): void {
  for (const group of groups) {
    const { replica } = group.driver;
    if (!group.isRunning || !replica.isLeader || (replica.state.isQuiesced && !isUrgent)) continue;
    const successor: MemberIndex = replica.place.successor;
    assert(successor !== replica.state.configuration.self, 'a leader hands over to another');
    if (successor >= 0) group.driver.transfer(successor);
  }
}

export class WalHealthMonitor {
  readonly #log: Wal;
  readonly #groups: readonly GroupRunner[];
  readonly #observer: LogObserver;
  #state = LOG_SOUND;
  #tick = 0;
  /** Tick at which the sample began; -1 while none is taken. */
  #sampleTick = -1;
  /** Position that ends the sample, then per group of `#sampled` the first slot that was not proposed yet. */
  readonly #sample: Float64Array;
  readonly #attended: readonly GroupRunner[];
  /** The first `#sampledCount` of them were attended when the sample began. */
  readonly #sampled: GroupRunner[];
  #sampledCount = 0;
  /** A log that was slow counts as slow until then. */
  #slowUntil = -1;
  /** When the worker stood still last, how often in a row, and until when it counts as one that does. */
  #pauseTick = -SLOW_LOG_PAUSE_TICKS;
  #pauses = 0;
  #haltingUntil = -1;
  #isBurdened = false;
  /** At most one flush per tick is timed. `#timedEnd[0]` is the position at which it ends. */
  #mayTime = true;
  #isTiming = false;
  readonly #timedEnd = new Float64Array(1);
  /** When to hand over next: a while after the state changed, so that the burdens of others are known; again, because a TRANSFER may be lost. */
  #handOverTick = 0;

  /** `attended`: the groups that have something to do; the list changes. */
  constructor(log: Wal, groups: readonly GroupRunner[], observer: LogObserver, attended = groups) {
    assert(groups.length > 0, 'a log serves groups');
    this.#log = log;
    this.#groups = groups;
    this.#observer = observer;
    this.#attended = attended;
    this.#sampled = groups.slice();
    this.#sample = new Float64Array(1 + groups.length);
  }

  /** One of LOG_*. */
  get state(): number {
    return this.#state;
  }

  tick(): void {
    assert(this.#state !== LOG_FAILED || this.#log.device.error() !== 0, 'only a latched device has failed');
    this.#tick += 1;
    this.#mayTime = true;
    this.#takeSample();
    if (this.#state === LOG_FAILED) return;
    const isSlow = this.#tick <= this.#slowUntil;
    this.#become(this.#log.isFull ? LOG_FULL : isSlow ? LOG_SLOW : LOG_SOUND);
    this.#bear(this.#state !== LOG_SOUND || this.#tick <= this.#haltingUntil);
    if (this.#isBurdened && this.#tick >= this.#handOverTick) this.handOver();
  }

  /** Called before the WAL is submitted. Starts timing the flush if one is due. */
  beforeSubmit(): void {
    if (!this.#mayTime || this.#isTiming || this.#log.durablePosition >= this.#log.appendedPosition) return;
    this.#mayTime = false;
    this.#isTiming = true;
    this.#timedEnd[0] = this.#log.appendedPosition;
    this.#observer.onFlushStart?.();
  }

  /** Called when the WAL's durable position has moved. */
  onDurable(): void {
    if (!this.#isTiming || this.#log.durablePosition < this.#timedEnd[0]) return;
    this.#isTiming = false;
    this.#observer.onFlush();
  }

  /** The thread stood still for half an election timeout or longer: a little more, and others lead. */
  paused(): void {
    this.#pauses = this.#tick - this.#pauseTick <= SLOW_LOG_PAUSE_TICKS ? this.#pauses + 1 : 1;
    this.#pauseTick = this.#tick;
    if (this.#pauses >= PAUSES) this.#haltingUntil = this.#tick + SLOW_LOG_PAUSE_TICKS;
  }

  /** The device latched: others lead before this replica's part of the groups ends. */
  fail(): void {
    this.#become(LOG_FAILED);
    this.#bear(true);
    this.handOver();
  }

  handOver(): void {
    this.#handOverTick = this.#tick + SLOW_LOG_TICKS;
    handOver(this.#groups, this.#state === LOG_FULL || this.#state === LOG_FAILED);
  }

  #takeSample(): void {
    const log = this.#log;
    if (this.#sampleTick < 0) {
      if (log.durablePosition < log.appendedPosition) this.#beginSample();
    } else if (log.durablePosition >= this.#sample[0]) {
      this.#sampleTick = -1;
    } else if (this.#tick - this.#sampleTick >= SLOW_LOG_TICKS && this.#isOutrun()) {
      this.#slowUntil = this.#tick + SLOW_LOG_PAUSE_TICKS;
    }
  }

  #beginSample(): void {
    assert(this.#sampleTick < 0, 'one sample is taken at a time');
    this.#sampleTick = this.#tick;
    this.#sample[0] = this.#log.appendedPosition;
    this.#sampledCount = this.#attended.length;
    for (let i = 0; i < this.#sampledCount; i++) {
      this.#sampled[i] = this.#attended[i];
      this.#sample[i + 1] = this.#attended[i].driver.replica.state.window.nextSlot;
    }
  }

  /** Slots that were proposed here after the sample began are chosen, while what stood before them is not durable here. */
  #isOutrun(): boolean {
    for (let i = 0; i < this.#sampledCount; i++) {
      const { replica } = this.#sampled[i].driver;
      if (replica.isLeader && replica.commitWatermark > this.#sample[i + 1]) return true;
    }
    return false;
  }

  #become(state: number): void {
    if (state === this.#state) return;
    this.#state = state;
    this.#observer.onState(state, this.#log.device.name);
  }

  #bear(isBurdened: boolean): void {
    if (isBurdened === this.#isBurdened) return;
    this.#isBurdened = isBurdened;
    this.#handOverTick = this.#tick + HAND_OVER_TICKS;
    for (const { driver } of this.#groups) driver.replica.state.isBurdened = isBurdened;
  }
}
