/**
 * The duty cycle of one worker thread: clock, ticks, control messages, one turn of the host, then park.
 *
 *   loop │ clock → control? → host.doWork → ticks due? → ring the client? → idle: park on the doorbell until the next tick
 *        │                                                              all groups rest: park for many ticks, and pass them together
 *
 * The thread waits on exactly one word, its doorbell; everybody who hands it something rings.
 * @hot
 */

import { IDLE_MS, PARK_US_MAX } from '../../base/limits.ts';
import type { Sleeper } from '../../platform/memory/doorbell.ts';
import {
  WORKER_BEAT_WORD,
  WORKER_CLOCK_WORD,
  WORKER_CONTROL_WORD,
  WORKER_STOP_WORD,
} from '../../platform/memory/layout.ts';
import type { Scheduler } from './scheduler.ts';

/** What the thread gives its agent: leaves that the simulator does not have. */
export interface AgentPorts {
  block: SharedArrayBuffer;
  sleeper: Sleeper;
  /** Writes monotonic milliseconds to `clockMs[0]`. */
  readClock(): void;
  clockMs: Float64Array;
  /** Handles every waiting control message. */
  onControl(): void;
  /** Rings the application's doorbell. */
  ringClient(): void;
  /** Publishes counters that nobody needs in real time; called once per tick. */
  report(): void;
  tickMs: number;
  /** Ticks that come so late are a pause. */
  pauseMs: number;
}

/** Ticks made up for after a stall at most: a thread that was stopped must not campaign on the strength of its own pause. */
const TICKS_PER_TURN = 2;

export class WorkerLoop {
  readonly #host: Scheduler;
  readonly #ports: AgentPorts;
  readonly #words: Int32Array;
  #control: number;
  readonly #nextTickMs = new Float64Array(1);

  constructor(host: Scheduler, ports: AgentPorts) {
    this.#host = host;
    this.#ports = ports;
    this.#words = new Int32Array(ports.block);
    this.#control = Atomics.load(this.#words, WORKER_CONTROL_WORD) - 1;
  }

  /** Runs until the coordinator raises STOP. */
  run(): void {
    const ports = this.#ports;
    ports.readClock();
    this.#nextTickMs[0] = ports.clockMs[0] + ports.tickMs;
    while (Atomics.load(this.#words, WORKER_STOP_WORD) === 0) if (this.turn() === 0) this.#park();
  }

  /** One turn; returns the work done. */
  turn(): number {
    const ports = this.#ports;
    ports.readClock();
    this.#words[WORKER_BEAT_WORD] = (this.#words[WORKER_BEAT_WORD] + 1) | 0;
    const control = Atomics.load(this.#words, WORKER_CONTROL_WORD);
    if (control !== this.#control) {
      this.#control = control;
      ports.onControl();
    }
    const work = this.#host.doWork() + this.#tick();
    if (this.#host.takeCompleted() > 0) ports.ringClient();
    return work;
  }

  #tick(): number {
    const ports = this.#ports;
    if (ports.clockMs[0] < this.#nextTickMs[0]) return 0;
    // First: groups that come to rest in the tick are not reported on any more.
    ports.report();
    let ticks = 0;
    if (ports.clockMs[0] - this.#nextTickMs[0] >= ports.pauseMs) this.#host.paused();
    while (ports.clockMs[0] >= this.#nextTickMs[0] && ticks < TICKS_PER_TURN) {
      this.#nextTickMs[0] = this.#nextTickMs[0] + ports.tickMs;
      this.#host.tick();
      ticks += 1;
    }
    if (ticks === TICKS_PER_TURN) this.#nextTickMs[0] = ports.clockMs[0] + ports.tickMs;
    return ticks;
  }

  /** Sleeps until rung, or a tick is due: announce, look again, then wait. */
  #park(): void {
    const ports = this.#ports;
    ports.sleeper.prepare();
    if (this.#host.doWork() > 0 || this.#takesControl()) {
      ports.sleeper.cancel();
      return;
    }
    // As of the last look: somebody may have woken a group that can do nothing yet, for want of a leader.
    const { isQuiet } = this.#host;
    const dueUs = (this.#nextTickMs[0] - ports.clockMs[0]) * 1000;
    const timeoutUs = dueUs < 100 ? 100 : dueUs > PARK_US_MAX ? PARK_US_MAX : dueUs;
    ports.sleeper.park(isQuiet ? IDLE_MS * 1000 : Math.floor(timeoutUs));
    if (isQuiet) this.#passRest();
  }

  /** Ticks of a park in which all groups rested: they come together. Who is awake from one of them on has missed none. */
  #passRest(): void {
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

/** Where the clock of a worker block stands, as an index into a Float64Array over it. */
export const CLOCK_INDEX = WORKER_CLOCK_WORD / 2;
