/**
 * Monitors a worker and its WAL once per tick, and transfers leadership away if the WAL is full, slow or failed, or the
 * worker pauses repeatedly. This affects only liveness.
 *
 *   sample: everything appended by tick t, until it is durable
 *   outrun: slots proposed after t are chosen before that, so the other members' WALs are faster
 *
 *   full, outrun for SLOW_LOG_TICKS, or a third pause in a row ──▶ burdened: leadership moves to an unburdened member
 *
 * Quiesced groups are not moved while the WAL accepts commands, because moving thousands of them costs more than a slow
 * first command. A group that wakes is transferred within SLOW_LOG_TICKS.
 *
 * If all members are burdened, none is a successor, so leadership does not circulate.
 */
import { assert } from '../../base/assert.ts';
import { HEARTBEAT_TICKS, SLOW_LOG_PAUSE_TICKS, SLOW_LOG_TICKS } from '../../base/limits.ts';
import type { MemberIndex } from '../../base/types.ts';
import { LOG_FAILED, LOG_FULL, LOG_HEALTHY, LOG_SLOW } from '../../rings/layout.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupRunner } from '../worker/group-runner.ts';

/** Is notified of changes in a WAL's health, and of the start and end of the flushes that are timed. */
export interface LogObserver {
  /**
   * Called when the WAL's health changes. `state` is one of LOG_*, and `device` is the name of the WAL's storage
   * device.
   */
  onState(state: number, device: string): void;
  /** Called just before the worker submits a WAL flush that is sampled for latency. */
  onFlushStart?(): void;
  /** Called when the WAL flush that is sampled for latency has completed. */
  onFlush(): void;
}

/**
 * After this worker becomes unfit to lead, it waits this many ticks before it transfers its leaderships. Meanwhile,
 * heartbeats show which other members are fit to take over.
 */
const HAND_OVER_TICKS = 4 * HEARTBEAT_TICKS;

/**
 * The worker transfers its leaderships away once its thread has stalled this many times, each time within
 * SLOW_LOG_PAUSE_TICKS of the previous stall.
 */
const PAUSES = 3;

/** A write that takes this many ticks makes the WAL slow even on a follower, which cannot compare its disk with others. */
export const STALLED_TICKS = 500;
/** The time of a write of at most this size shows the disk's latency, and not its bandwidth. */
const SMALL_WRITE_BYTES = 1 << 18;

/**
 * Transfers the leadership of every group that this replica leads to the best successor. Quiesced groups are included
 * only if `isUrgent` is true.
 */
export function handOver(groups: readonly GroupRunner[], isUrgent: boolean): void {
  for (const group of groups) {
    const { replica } = group.driver;
    if (!group.isRunning || !replica.isLeader || (replica.state.isQuiesced && !isUrgent)) continue;
    const successor: MemberIndex = replica.preferredLeader.successor;
    assert(successor !== replica.state.configuration.self, 'a leader must transfer to another member');
    if (successor >= 0) group.driver.transfer(successor);
  }
}

export class WalHealthMonitor {
  /** How long the last sampled write to the WAL took, and how long a small one takes. */
  flushTicks = 0;
  smallFlushTicks = 0;
  #isSampleSmall = false;
  readonly #log: Wal;
  readonly #groups: readonly GroupRunner[];
  readonly #observer: LogObserver;
  #state = LOG_HEALTHY;
  #tick = 0;
  /**
   * The monitor detects a slow disk by sampling the WAL's end position and waiting for it to become durable. This is
   * the tick at which the current wait began, or -1 if there is none.
   */
  #sampleTick = -1;
  /**
   * The sample by which a slow disk is detected. Element 0 is a WAL position that was not yet durable when the sample
   * was taken. The other elements hold the next slot that each group in `#sampled` would have proposed at that time.
   */
  readonly #sample: Float64Array;
  readonly #active: readonly GroupRunner[];
  /** The first `#sampledCount` entries are the groups that were active when `#sample` was recorded. */
  readonly #sampled: GroupRunner[];
  #sampledCount = 0;
  /** The WAL counts as slow until this tick. */
  #slowUntil = -1;
  /**
   * `#pauseTick` is when the worker thread last stalled, and `#pauses` counts the stalls in close succession. After
   * repeated stalls, the worker is unfit to lead until tick `#haltingUntil`.
   */
  #pauseTick = -SLOW_LOG_PAUSE_TICKS;
  #pauses = 0;
  #haltingUntil = -1;
  #isBurdened = false;
  /** At most one WAL flush per tick is timed. `#timedEnd[0]` is the WAL position that the timed flush makes durable. */
  #mayTime = true;
  #isTiming = false;
  readonly #timedEnd = new Float64Array(1);
  /**
   * The tick of the next leadership transfer. The first transfer is delayed until heartbeats have shown which other
   * members are fit to lead. Transfers are repeated because a TRANSFER message may be lost.
   */
  #handOverTick = 0;

  /** `active` lists the active (not idle) groups. The caller keeps updating that array in place. */
  constructor(log: Wal, groups: readonly GroupRunner[], observer: LogObserver, active = groups) {
    assert(groups.length > 0, 'a log must serve at least one group');
    this.#log = log;
    this.#groups = groups;
    this.#observer = observer;
    this.#active = active;
    this.#sampled = groups.slice();
    this.#sample = new Float64Array(1 + groups.length);
  }

  /** The WAL's health, as one of the LOG_* constants. */
  get state(): number {
    return this.#state;
  }

  tick(): void {
    assert(this.#state !== LOG_FAILED || this.#log.device.error() !== 0, 'a failed log must have a latched device');
    this.#tick += 1;
    this.#mayTime = true;
    this.#takeSample();
    if (this.#state === LOG_FAILED) return;
    const isStalled = this.#sampleTick >= 0 && this.#tick - this.#sampleTick >= STALLED_TICKS;
    const isSlow = isStalled || this.#tick <= this.#slowUntil;
    this.#become(this.#log.isFull ? LOG_FULL : isSlow ? LOG_SLOW : LOG_HEALTHY);
    this.#bear(this.#state !== LOG_HEALTHY || this.#tick <= this.#haltingUntil);
    if (this.#isBurdened && this.#tick >= this.#handOverTick) this.handOver();
  }

  /**
   * Called before appended WAL records are submitted to the disk. Starts timing this flush, unless a flush has already
   * been timed in this tick or is still being timed.
   */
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

  /** Records that the thread was paused for at least half an election timeout, which nearly caused an election. */
  paused(): void {
    this.#pauses = this.#tick - this.#pauseTick <= SLOW_LOG_PAUSE_TICKS ? this.#pauses + 1 : 1;
    this.#pauseTick = this.#tick;
    if (this.#pauses >= PAUSES) this.#haltingUntil = this.#tick + SLOW_LOG_PAUSE_TICKS;
  }

  /**
   * Handles a permanent failure of the WAL's storage device. It transfers all leaderships away before the groups stop
   * on this replica.
   */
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
      // The write may have ended just after the previous tick.
      this.flushTicks = this.#tick - this.#sampleTick - 1;
      if (this.#isSampleSmall || this.flushTicks < this.smallFlushTicks) this.smallFlushTicks = this.flushTicks;
      this.#sampleTick = -1;
    } else if (this.#tick - this.#sampleTick >= SLOW_LOG_TICKS && this.#isOutrun()) {
      this.#slowUntil = this.#tick + SLOW_LOG_PAUSE_TICKS;
    }
  }

  #beginSample(): void {
    assert(this.#sampleTick < 0, 'only one flush may be sampled at a time');
    this.#sampleTick = this.#tick;
    // On a serial device, only the write in flight counts. Later records wait for two flushes, and equally slow members
    // whose flushes begin at other moments would outrun them.
    const log = this.#log;
    this.#sample[0] = log.device.isSerial === true ? log.durablePosition + 1 : log.appendedPosition;
    this.#isSampleSmall = log.appendedPosition - log.durablePosition <= SMALL_WRITE_BYTES;
    this.#sampledCount = this.#active.length;
    for (let i = 0; i < this.#sampledCount; i++) {
      this.#sampled[i] = this.#active[i];
      this.#sample[i + 1] = this.#active[i].driver.replica.state.window.nextSlot;
    }
  }

  /**
   * True if the other members' disks are faster than this leader's: the WAL position sampled earlier is still not
   * durable on this replica, yet slots proposed after the sample are already chosen.
   */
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
    for (const { driver } of this.#groups) driver.replica.inputs.setBurdened(isBurdened);
  }
}
