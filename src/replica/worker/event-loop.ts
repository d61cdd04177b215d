/**
 * The event loop of a worker thread.
 *
 *   read the clock ─▶ control messages ─▶ scheduler ─▶ due ticks ─▶ wake the client ─▶ if idle, park until the next tick
 *
 * If all groups are quiesced, the thread parks for many ticks and then runs them together. It waits only on its
 * doorbell, which every thread that gives it work must ring. A worker that shares its thread runs the same iterations
 * from Node's event loop (shared-loop.ts). Until the supervisor releases the worker, an iteration only shows that it is alive.
 * @hot
 */

import { HEARTBEAT_TICKS, IDLE_MS, PARK_US_MAX } from '../../base/limits.ts';
import type { Sleeper } from '../../rings/doorbell.ts';
import {
  WORKER_CLOCK_WORD,
  WORKER_CONTROL_WORD,
  WORKER_HEARTBEAT_WORD,
  WORKER_HOLD_WORD,
  WORKER_STOP_WORD,
} from '../../rings/layout.ts';
import type { Scheduler } from './scheduler.ts';

/**
 * What the event loop needs from its thread: shared memory, a clock, and ways to sleep and to wake other threads. The
 * simulator does not use this loop.
 */
export interface LoopPorts {
  block: SharedArrayBuffer;
  sleeper: Sleeper;
  /** Writes monotonic milliseconds to `clockMs[0]`. */
  readClock(): void;
  clockMs: Float64Array;
  /** Handles every waiting control message. */
  onControl(): void;
  /** Wakes the application thread. */
  ringClient(): void;
  /** Called once per tick to write the groups' statistics to their shared status blocks. */
  report(): void;
  /** Work that belongs to no group's turn, and that also runs while all groups are quiesced. */
  background?: { work(): number };
  tickMs: number;
  /** If a tick runs at least this many milliseconds late, the thread is considered to have been paused. */
  pauseMs: number;
}

/**
 * The maximum number of missed ticks that are run after a stall. Without this limit, a thread that was paused would
 * time out its leader and start an election.
 */
const TICKS_PER_TURN = 2;
/** The end of a machine's file write rings no doorbell, so the worker looks for it after this time. */
const BRIEF_PARK_US = 1000;

export class WorkerLoop {
  readonly #host: Scheduler;
  readonly #ports: LoopPorts;
  readonly #words: Int32Array;
  #control: number;
  /** True while another part of the process may still refuse the start, which must then have changed nothing. */
  #isHeld: boolean;
  readonly #nextTickMs = new Float64Array(1);

  constructor(host: Scheduler, ports: LoopPorts) {
    this.#host = host;
    this.#ports = ports;
    this.#words = new Int32Array(ports.block);
    this.#control = Atomics.load(this.#words, WORKER_CONTROL_WORD) - 1;
    this.#isHeld = Atomics.load(this.#words, WORKER_HOLD_WORD) === 1;
  }

  /** Runs the event loop until the application thread sets the stop flag in the worker's shared memory. */
  run(): void {
    this.start();
    while (Atomics.load(this.#words, WORKER_STOP_WORD) === 0) if (this.turn() === 0) this.#park();
  }

  /** Like `run`, but returns at the end of a slice (deferred-work.ts). Returns false once the worker must stop. */
  runSlice(slice: { readonly isDue: boolean; readonly isBehind: boolean }): boolean {
    do {
      if (Atomics.load(this.#words, WORKER_STOP_WORD) !== 0) return false;
      if (this.turn() === 0) this.#park(slice.isBehind);
    } while (!slice.isDue);
    return true;
  }

  /** Schedules the first tick. */
  start(): void {
    const ports = this.#ports;
    ports.readClock();
    this.#nextTickMs[0] = ports.clockMs[0] + ports.tickMs;
  }

  /** True if all groups are quiesced. */
  get isQuiet(): boolean {
    return !this.#isHeld && this.#host.isQuiet;
  }

  /** True if the machines have used up the last iteration's time slice. */
  get hasSpentSlice(): boolean {
    return this.#host.groups[0]?.driver.applier.slice?.isSpent === true;
  }

  /** How long a quiet worker may sleep. */
  get quietMs(): number {
    const { clockMs, tickMs } = this.#ports;
    const leftMs = Math.ceil(this.#host.wakeAtMs - clockMs[0]);
    return leftMs < IDLE_MS ? Math.max(leftMs, tickMs) : IDLE_MS;
  }

  /** Runs one iteration, and returns the amount of work done. */
  turn(): number {
    const ports = this.#ports;
    ports.readClock();
    this.#words[WORKER_HEARTBEAT_WORD] = (this.#words[WORKER_HEARTBEAT_WORD] + 1) | 0;
    if (this.#isHeld && !this.#leaveHold()) return 0;
    const control = Atomics.load(this.#words, WORKER_CONTROL_WORD);
    if (control !== this.#control) {
      this.#control = control;
      ports.onControl();
    }
    const work = this.#host.doWork() + this.#tick();
    if (this.#host.takeCompleted() > 0) ports.ringClient();
    return work + (ports.background?.work() ?? 0);
  }

  /** Returns true if the worker has been released. The time that it was held causes no ticks. */
  #leaveHold(): boolean {
    this.#isHeld = Atomics.load(this.#words, WORKER_HOLD_WORD) === 1;
    this.start();
    return !this.#isHeld;
  }

  #tick(): number {
    const ports = this.#ports;
    if (ports.clockMs[0] < this.#nextTickMs[0]) return 0;
    // Report the groups' status before ticking. Only active groups are reported, and the tick may deactivate idle
    // groups.
    ports.report();
    let ticks = 0;
    if (ports.clockMs[0] - this.#nextTickMs[0] >= ports.pauseMs) this.#host.paused();
    const ticksMax = this.#ticksPerTurn();
    while (ports.clockMs[0] >= this.#nextTickMs[0] && ticks < ticksMax) {
      this.#nextTickMs[0] = this.#nextTickMs[0] + ports.tickMs;
      this.#host.tick();
      ticks += 1;
    }
    if (ticks === ticksMax) this.#nextTickMs[0] = ports.clockMs[0] + ports.tickMs;
    return ticks;
  }

  /**
   * The repetitions of a call that waits for cold records make many iterations in a row late. Each of them must send a
   * heartbeat, or their delays would add up to an election timeout.
   */
  #ticksPerTurn(): number {
    const driver = this.#host.groups[0]?.driver;
    if (driver?.applier.paged?.pager.hasCold !== true) return TICKS_PER_TURN;
    return Math.max(TICKS_PER_TURN, Math.min(driver.replica.state.timing.heartbeatTicks, HEARTBEAT_TICKS));
  }

  /**
   * Sleeps until another thread wakes this one or a tick is due. To avoid a lost wake-up, it first marks itself as
   * asleep and then checks for work once more.
   */
  #park(isBrief = false): void {
    const ports = this.#ports;
    ports.sleeper.prepare();
    if (this.#isHeld ? this.#leaveHold() : this.#host.doWork() > 0 || this.#takesControl()) {
      ports.sleeper.cancel();
      return;
    }
    // Read `isQuiet` (all groups are idle) only after the last `doWork`. That call may have activated a group and still
    // returned 0, because a group without a leader does no work yet.
    const { isQuiet } = this;
    const dueUs = (this.#nextTickMs[0] - ports.clockMs[0]) * 1000;
    const timeoutUs = dueUs < 100 ? 100 : dueUs > PARK_US_MAX ? PARK_US_MAX : dueUs;
    ports.sleeper.park(isBrief ? BRIEF_PARK_US : isQuiet ? this.quietMs * 1000 : Math.floor(timeoutUs));
    if (isQuiet) this.runMissedTicks();
  }

  /**
   * Runs the ticks that were missed while the thread slept because all groups were quiesced (idle). It stops as soon as
   * a group becomes active, because a burst of ticks could expire that group's timeouts.
   */
  runMissedTicks(): void {
    const ports = this.#ports;
    ports.readClock();
    const endMs = ports.clockMs[0];
    const ticksMax = IDLE_MS / ports.tickMs;
    for (let n = 0; n < ticksMax && this.#host.isQuiet && this.#nextTickMs[0] + ports.tickMs <= endMs; n++) {
      this.#nextTickMs[0] = this.#nextTickMs[0] + ports.tickMs;
      this.#host.tick();
    }
    if (!this.#host.isQuiet && this.#nextTickMs[0] < endMs) this.#nextTickMs[0] = endMs;
  }

  #takesControl(): boolean {
    return (
      Atomics.load(this.#words, WORKER_CONTROL_WORD) !== this.#control ||
      Atomics.load(this.#words, WORKER_STOP_WORD) !== 0
    );
  }
}

/** The index at which the worker stores the current time, in a Float64Array over its shared memory. */
export const CLOCK_INDEX = WORKER_CLOCK_WORD / 2;
