/**
 * The asynchronous loop that delivers replies on an application thread, and updates which replica serves each shard.
 * When idle, the loop sleeps on the client doorbell, a shared-memory flag through which workers wake it. The sleep does
 * not keep the process alive; the running workers do.
 *
 * Waking from the sleep adds about 40 µs to a single write. The loop therefore busy-waits briefly before it sleeps, but
 * only if the caller is sequential, meaning that it reacted to the last reply with exactly one new call. Busy-waiting
 * blocks the event loop, so it is never done for a call that an I/O event (such as an HTTP request) or a timer started.
 */
import { IDLE_MS } from '../../base/limits.ts';
import type { Sleeper } from '../../rings/doorbell.ts';

/** The longest sleep while calls are pending. Leader changes and call deadlines are checked at least this often. */
const SLEEP_MS = 20;

export interface SequentialSpin {
  /** The number of calls that wait for a reply. */
  inFlight(): number;
  /** Busy-waits for a bounded time, and returns true if a worker signaled a reply meanwhile. */
  spin(): boolean;
}

export class CompletionLoop {
  readonly #sleeper: Sleeper;
  readonly #turn: () => number;
  readonly #isAwaited: () => boolean;
  readonly #sequential: SequentialSpin | undefined;
  /**
   * True if the application reacted to the last reply by making exactly one new call, as a loop of `await propose(…)`
   * does.
   */
  #isSequential = false;
  readonly #checkSequential = (): void => {
    this.#isSequential = this.#sequential?.inFlight() === 1;
  };
  #timer: NodeJS.Timeout | undefined;
  #sleepMs = 0;
  #waiters: (() => void)[] = [];
  #isStopped = false;
  #done: Promise<void> | undefined;

  /**
   * The `isAwaited` callback returns true while calls wait for replies. The loop's timer calls it on every tick to
   * choose how long to sleep.
   */
  constructor(sleeper: Sleeper, turn: () => number, isAwaited = (): boolean => true, sequential?: SequentialSpin) {
    this.#sequential = sequential;
    this.#sleeper = sleeper;
    this.#turn = turn;
    this.#isAwaited = isAwaited;
  }

  start(): void {
    this.#pace(SLEEP_MS);
    this.#done = this.#run().finally(() => clearInterval(this.#timer));
  }

  /**
   * Shortens the loop's sleep from the idle interval to `SLEEP_MS`, so that the timeout of a new call is noticed
   * promptly.
   */
  useShortInterval(): void {
    if (this.#sleepMs === IDLE_MS) this.#pace(SLEEP_MS);
  }

  /**
   * Sets the period of the interval timer that ends the loop's sleeps. One timer serves all sleeps, because creating a
   * timer per sleep would add over 5 % to the latency of a single command.
   */
  #pace(sleepMs: number): void {
    if (sleepMs === this.#sleepMs) return;
    this.#sleepMs = sleepMs;
    clearInterval(this.#timer);
    this.#timer = setInterval(() => {
      this.#sleeper.cancelWait();
      this.#pace(this.#isAwaited() || this.#waiters.length > 0 ? SLEEP_MS : IDLE_MS);
    }, sleepMs).unref();
  }

  /**
   * Resolves the next time the loop wakes up to deliver replies, which is within `SLEEP_MS`. Resolves immediately if
   * the loop has stopped.
   */
  nextWake(): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    this.useShortInterval();
    return new Promise((resolve) => {
      this.#waiters.push(resolve);
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#sleeper.cancelWait();
    await this.#done;
    this.#wakeWaiters();
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      let work = this.#turn();
      if (work === 0) {
        this.#sleeper.prepare();
        work = this.#turn();
        if (work === 0 && !this.#spin()) await this.#sleeper.asyncWait(Number.POSITIVE_INFINITY);
        this.#sleeper.cancel();
      }
      this.#wakeWaiters();
      if (work === 0) continue;
      this.#isSequential = false;
      // This loop runs in a microtask, so the `nextTick` callback runs after the callers have reacted to the reply and
      // before any I/O event. A call in flight at that point was therefore made in reaction to the reply.
      if (work === 1 && this.#sequential?.inFlight() === 0) process.nextTick(this.#checkSequential);
      await nextTurn();
    }
  }

  /**
   * Busy-waits for the next reply if the caller is sequential, at most once per reply. Returns true if a worker
   * signaled a reply.
   */
  #spin(): boolean {
    if (!this.#isSequential) return false;
    this.#isSequential = false;
    return this.#sequential?.inFlight() === 1 && this.#sequential.spin();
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
