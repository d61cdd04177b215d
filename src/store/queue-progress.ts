/**
 * Tells a queue that moves from one that is stuck. The default timeout of an update or transaction starts again whenever
 * another call of its handle that competes for the key has finished (attempts.ts).
 *
 * A call that always loses would then wait for as long as others arrive. It therefore counts as starving, and gets no
 * more time, once the queue has served several times as many calls as it has ever seen there at once.
 */

/** A call that loses goes to the end of the queue, and needs up to three rounds to get the key's turn (key-turn.ts). */
const ROUNDS_MAX = 4;

/** What the calls of one handle that compete for a key know about each other. */
export class QueueProgress {
  /** The calls that have not ended. */
  calls = 0;
  /** The calls that have finished, and the `performance.now()` of the latest. */
  served = 0;
  servedAt = 0;

  noteServed(): void {
    this.served += 1;
    this.servedAt = performance.now();
  }
}

/** What one call has seen of the queues in which it has waited. */
export class QueueWatch {
  /** The most calls that were in its queue at once, including itself. */
  length = 0;
  /** The calls that have finished since it first waited. */
  served = 0;
  #queue: QueueProgress;
  #seen: number;

  constructor(queue: QueueProgress) {
    this.#queue = queue;
    this.#seen = queue.served;
  }

  /** Call it whenever the call waits for a key. The key may be another one each time. */
  follow(queue: QueueProgress): void {
    if (queue !== this.#queue) this.#seen = queue.served;
    this.#queue = queue;
    this.length = Math.max(this.length, queue.calls);
  }

  /** Returns the time of the queue's latest progress, or undefined if there is nothing new or the call is starving. */
  takeProgress(): number | undefined {
    const { served, servedAt } = this.#queue;
    if (served === this.#seen) return undefined;
    this.served += served - this.#seen;
    this.#seen = served;
    return this.served <= ROUNDS_MAX * this.length ? servedAt : undefined;
  }
}
