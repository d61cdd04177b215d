/**
 * The main loop of the transport worker. It runs on Node's event loop, so it waits with `Atomics.waitAsync` and never
 * blocks.
 *
 *   doorbell, socket capacity, upgrades ─▶ iteration: outbound rings ─▶ channels; if idle: announce sleep, recheck, wait
 *   socket data ─▶ inbound rings ─▶ doorbells of the group workers
 *   every HOUSEKEEPING_MS, or less often while all links are up: dials, pings, deadlines, heartbeat
 */
import { HOUSEKEEPING_MS, HOUSEKEEPING_MS_MAX } from '../../base/limits.ts';
import type { Sleeper } from '../../platform/memory/doorbell.ts';
import { WORKER_BEAT_WORD, WORKER_STOP_WORD } from '../../platform/memory/layout.ts';

/** A full inbound ring is retried after this time, because its consumer does not signal free space. */
const STALL_RETRY_MS = 1;
/** The wait needs no timeout, which would cost a timer each time, because housekeeping triggers an iteration anyway. */
const WAIT_MS = Number.POSITIVE_INFINITY;

/** The part of LinkManager that the loop drives. */
export interface AgentLinks {
  turn(): number;
  isDue(): boolean;
  /** True if all links are up, so that only pings are due. */
  readonly isSettled: boolean;
  readonly isStalled: boolean;
  retryStalled(): void;
  housekeep(nowMs: number): void;
}

export interface TransportAgentPorts {
  /** The worker's shared control block. */
  words: Int32Array;
  sleeper: Sleeper;
  now(): number;
  /** Called after each round of housekeeping. */
  onHousekeeping(nowMs: number): void;
}

export class TransportLoop {
  readonly #links: AgentLinks;
  readonly #ports: TransportAgentPorts;
  #isScheduled = false;
  #isWaiting = false;
  #isStopped = false;
  #stallTimer: NodeJS.Timeout | undefined = undefined;
  #housekeeping: NodeJS.Timeout | undefined = undefined;
  #pauseMs = 0;
  #onStop: () => void = () => {};

  constructor(links: AgentLinks, ports: TransportAgentPorts) {
    this.#links = links;
    this.#ports = ports;
  }

  /** Runs until the application thread sets the STOP word. */
  run(): Promise<void> {
    return new Promise((resolve) => {
      this.#onStop = resolve;
      this.#pace();
      this.#housekeep();
    });
  }

  /** Adjusts the housekeeping interval to the state of the links. */
  #pace(): void {
    const pauseMs = this.#links.isSettled ? HOUSEKEEPING_MS_MAX : HOUSEKEEPING_MS;
    if (pauseMs === this.#pauseMs) return;
    this.#pauseMs = pauseMs;
    clearInterval(this.#housekeeping);
    this.#housekeeping = setInterval(() => this.#housekeep(), pauseMs);
  }

  /** Schedules an iteration. */
  readonly wake = (): void => {
    if (this.#isScheduled || this.#isStopped) return;
    this.#isScheduled = true;
    setImmediate(this.#turn);
  };

  readonly #turn = (): void => {
    this.#isScheduled = false;
    if (this.#isStopped) return;
    const { words } = this.#ports;
    words[WORKER_BEAT_WORD] = (words[WORKER_BEAT_WORD] + 1) | 0;
    if (Atomics.load(words, WORKER_STOP_WORD) !== 0) {
      this.#stop();
      return;
    }
    const work = this.#links.turn();
    if (this.#links.isStalled && this.#stallTimer === undefined) {
      this.#stallTimer = setTimeout(this.#retry, STALL_RETRY_MS);
    }
    if (work > 0) this.wake();
    else this.#sleep();
  };

  readonly #retry = (): void => {
    this.#stallTimer = undefined;
    if (this.#isStopped) return;
    this.#links.retryStalled();
    this.wake();
  };

  /** Announces sleep, checks all sources of work again, and then waits. A wait that is already pending is reused. */
  #sleep(): void {
    // Only housekeeping may slow the pace. Each change restarts the timer, so a peer's probes could postpone it forever.
    if (!this.#links.isSettled) this.#pace();
    if (this.#isWaiting) return;
    const { sleeper, words } = this.#ports;
    sleeper.prepare();
    const wait =
      this.#links.isDue() || Atomics.load(words, WORKER_STOP_WORD) !== 0 ? undefined : sleeper.asyncWait(WAIT_MS);
    if (wait === undefined) {
      sleeper.cancel();
      this.wake();
      return;
    }
    this.#isWaiting = true;
    void wait.then(this.#onRung);
  }

  readonly #onRung = (): void => {
    this.#isWaiting = false;
    this.#ports.sleeper.cancel();
    this.#turn();
  };

  #housekeep(): void {
    const now = this.#ports.now();
    this.#links.housekeep(now);
    this.#pace();
    this.#ports.onHousekeeping(now);
    this.wake();
  }

  #stop(): void {
    this.#isStopped = true;
    clearInterval(this.#housekeeping);
    clearTimeout(this.#stallTimer);
    this.#onStop();
  }
}
