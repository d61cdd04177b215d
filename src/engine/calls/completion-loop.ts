/**
 * The asynchronous loop of an application thread. It updates routes, delivers replies and sleeps on the client
 * doorbell. Its wait on shared memory does not keep the process alive; the running workers do.
 */
import { IDLE_MS } from '../../base/limits.ts';
import type { Sleeper } from '../../platform/memory/doorbell.ts';

/** The longest sleep while calls are pending. Routes and deadlines are checked at least this often. */
const SLEEP_MS = 20;

export class CompletionLoop {
  readonly #sleeper: Sleeper;
  readonly #turn: () => number;
  readonly #isAwaited: () => boolean;
  #timer: NodeJS.Timeout | undefined;
  #sleepMs = 0;
  #waiters: (() => void)[] = [];
  #isStopped = false;
  #done: Promise<void> | undefined;

  /** `isAwaited` returns whether calls are pending. It is called on every timer tick. */
  constructor(sleeper: Sleeper, turn: () => number, isAwaited = (): boolean => true) {
    this.#sleeper = sleeper;
    this.#turn = turn;
    this.#isAwaited = isAwaited;
  }

  start(): void {
    this.#pace(SLEEP_MS);
    this.#done = this.#run().finally(() => clearInterval(this.#timer));
  }

  /** Switches to the short timer interval, because a new call has a deadline. */
  hurry(): void {
    if (this.#sleepMs === IDLE_MS) this.#pace(SLEEP_MS);
  }

  /** All sleeps share one interval timer. A timer per sleep would add over 5 % to the latency of a single command. */
  #pace(sleepMs: number): void {
    if (sleepMs === this.#sleepMs) return;
    this.#sleepMs = sleepMs;
    clearInterval(this.#timer);
    this.#timer = setInterval(() => {
      this.#sleeper.rouse();
      this.#pace(this.#isAwaited() || this.#waiters.length > 0 ? SLEEP_MS : IDLE_MS);
    }, sleepMs).unref();
  }

  /** Resolves after the next wake-up, at the latest after SLEEP_MS, and immediately if the loop has stopped. */
  nextWake(): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    this.hurry();
    return new Promise((resolve) => {
      this.#waiters.push(resolve);
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#sleeper.rouse();
    await this.#done;
    this.#wakeWaiters();
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      if (this.#turn() > 0) {
        this.#wakeWaiters();
        await nextTurn();
        continue;
      }
      this.#sleeper.prepare();
      if (this.#turn() === 0) await this.#sleeper.asyncWait(Number.POSITIVE_INFINITY);
      this.#sleeper.cancel();
      this.#wakeWaiters();
    }
  }

  #wakeWaiters(): void {
    if (this.#waiters.length === 0) return;
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const wake of waiters) wake();
  }
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}
