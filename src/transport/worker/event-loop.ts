/**
 * The main loop of the transport worker. It runs on Node's event loop, so it waits with `Atomics.waitAsync` and never
 * blocks.
 *
 *   woken by a group worker, a writable socket or a fast channel ─▶ send frames from the outbound rings
 *   nothing to send ─▶ flag this worker as sleeping, check once more, wait
 *   rung by a group worker on this thread ─▶ send at once, before that worker blocks on the disk
 *   socket data ─▶ inbound rings ─▶ wake the group workers
 *   every HOUSEKEEPING_MS, or less often while all links are up ─▶ reconnect, ping, check deadlines, heartbeat
 */
import { engineCallback } from '../../base/engine-failure.ts';
import { HOUSEKEEPING_MS, HOUSEKEEPING_MS_MAX } from '../../base/limits.ts';
import type { Sleeper } from '../../rings/doorbell.ts';
import { WORKER_HEARTBEAT_WORD, WORKER_STOP_WORD } from '../../rings/layout.ts';

/**
 * Delivery to a full inbound ring is retried after this many milliseconds, because the ring's consumer does not signal
 * when it frees space.
 */
const STALL_RETRY_MS = 1;
/**
 * The idle wait has no timeout. A timeout would cost a timer for each wait, and the periodic housekeeping wakes the
 * loop anyway.
 */
const WAIT_MS = Number.POSITIVE_INFINITY;

/** The part of LinkManager that the loop drives. */
export interface AgentLinks {
  turn(): number;
  isDue(): boolean;
  /** True if all links are up and no handshake is in progress, so that housekeeping only has to send pings. */
  readonly isSettled: boolean;
  readonly isStalled: boolean;
  retryStalled(): void;
  housekeep(nowMs: number): void;
}

export interface TransportLoopPorts {
  /** The transport worker's shared control memory, which holds its stop flag and heartbeat counter. */
  words: Int32Array;
  sleeper: Sleeper;
  /** True if the group worker runs on this thread, and rings by calling `sendNow`. */
  isThreadShared?: boolean | undefined;
  now(): number;
  /** Called after each round of periodic housekeeping (reconnecting, pinging and checking deadlines). */
  onHousekeeping(nowMs: number): void;
}

export class TransportLoop {
  readonly #links: AgentLinks;
  readonly #ports: TransportLoopPorts;
  #isScheduled = false;
  #isWaiting = false;
  #isStopped = false;
  #stallTimer: NodeJS.Timeout | undefined = undefined;
  #housekeeping: NodeJS.Timeout | undefined = undefined;
  #pauseMs = 0;
  #onStop: () => void = () => {};

  constructor(links: AgentLinks, ports: TransportLoopPorts) {
    this.#links = links;
    this.#ports = ports;
  }

  /**
   * Runs the loop. The promise resolves once the application thread has set the stop flag (WORKER_STOP_WORD) in shared
   * memory.
   */
  run(): Promise<void> {
    return new Promise((resolve) => {
      this.#onStop = resolve;
      this.#adjustInterval();
      this.#housekeep();
    });
  }

  /**
   * Sets how often housekeeping (reconnecting, pinging and checking deadlines) runs: less often while all links are up
   * and no handshake is in progress.
   */
  #adjustInterval(): void {
    const pauseMs = this.#links.isSettled ? HOUSEKEEPING_MS_MAX : HOUSEKEEPING_MS;
    if (pauseMs === this.#pauseMs) return;
    this.#pauseMs = pauseMs;
    clearInterval(this.#housekeeping);
    this.#housekeeping = setInterval(this.#housekeep, pauseMs);
  }

  /** Schedules an iteration of the loop, unless one is already scheduled. */
  readonly wake = (): void => {
    if (this.#isScheduled || this.#isStopped) return;
    this.#isScheduled = true;
    setImmediate(this.#iterate);
  };

  /** Sends the waiting frames now. The doorbell stays armed, so that the worker's next flush is sent at once too. */
  readonly sendNow = (): void => {
    if (this.#isStopped) return;
    try {
      this.#links.turn();
    } catch (error) {
      // Do not blame the group worker that rang. Like any error in this loop, this one ends the thread.
      setImmediate(
        engineCallback(() => {
          throw error;
        }),
      );
    }
    this.#ports.sleeper.prepare();
    if (this.#links.isStalled || this.#links.isDue()) this.wake();
  };

  readonly #iterate = engineCallback((): void => {
    this.#isScheduled = false;
    if (this.#isStopped) return;
    const { words } = this.#ports;
    words[WORKER_HEARTBEAT_WORD] = (words[WORKER_HEARTBEAT_WORD] + 1) | 0;
    if (Atomics.load(words, WORKER_STOP_WORD) !== 0) {
      this.#stop();
      return;
    }
    const work = this.#links.turn();
    if (this.#links.isStalled && this.#stallTimer === undefined) {
      this.#stallTimer = setTimeout(this.#retry, STALL_RETRY_MS);
    }
    if (work === 0) this.#sleep();
    else {
      if (this.#ports.isThreadShared === true) this.#ports.sleeper.prepare();
      this.wake();
    }
  });

  readonly #retry = engineCallback((): void => {
    this.#stallTimer = undefined;
    if (this.#isStopped) return;
    this.#links.retryStalled();
    this.wake();
  });

  /**
   * Flags this worker as sleeping, so that producers will wake it, checks once more for work, and then waits. If an
   * earlier wait is still pending, no new wait is started.
   */
  #sleep(): void {
    // Speed up the housekeeping timer if a link is down or a handshake is in progress, but leave slowing it down to
    // housekeeping itself. Each change restarts the timer, so if a peer's short-lived connections could switch the
    // interval back and forth, housekeeping might never run.
    if (!this.#links.isSettled) this.#adjustInterval();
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
    void wait.then(this.#onDoorbell);
  }

  readonly #onDoorbell = (): void => {
    this.#isWaiting = false;
    this.#ports.sleeper.cancel();
    this.#iterate();
  };

  readonly #housekeep = engineCallback((): void => {
    const now = this.#ports.now();
    this.#links.housekeep(now);
    this.#adjustInterval();
    this.#ports.onHousekeeping(now);
    this.wake();
  });

  #stop(): void {
    this.#isStopped = true;
    clearInterval(this.#housekeeping);
    clearTimeout(this.#stallTimer);
    this.#onStop();
  }
}
