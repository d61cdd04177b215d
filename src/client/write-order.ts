/**
 * Keeps a remote client's writes in call order when the cluster's shard count changes. The writes that were routed by
 * the old count are rejected one by one, in any order, while newer ones could already go to the new shards.
 *
 *   all writes under the old count have ended ─▶ the rejected ones are sent again ─▶ then those that were held back
 */
import { type Limits, onLimit } from '../api/deadline.ts';

interface Delayed {
  /** The write's place in call order. */
  serial: number;
  send: (() => void) | undefined;
  cancelGuard(): void;
}

export class WriteOrder {
  #serial = 0;
  /** The number of writes that have been routed and have not ended, and the `Transport.generation` of their routing. */
  #open = 0;
  #generation = 0;
  #delayed: Delayed[] = [];

  /** True if a new write that would be routed in `generation` must be passed to `delay` instead. */
  mustWait(generation: number): boolean {
    return this.#open > 0 && (generation !== this.#generation || this.#delayed.length > 0);
  }

  /** Notes that a write is routed in `generation`, and returns its place in call order. */
  begin(generation: number): number {
    this.#generation = generation;
    this.#open += 1;
    return ++this.#serial;
  }

  /** Calls `send` once all routed writes have ended, or `fail` at the limit. A rejected write passes its `serial`. */
  delay(limits: Limits, send: () => void, fail: (error: unknown) => void, serial = ++this.#serial): void {
    const cancelGuard = onLimit(limits, (error) => {
      write.send = undefined;
      fail(error);
    });
    const write: Delayed = { serial, send, cancelGuard };
    this.#delayed.push(write);
  }

  /** Notes that a routed write has been answered, has failed, or has been passed to `delay`. */
  end(): void {
    this.#open -= 1;
    if (this.#open > 0 || this.#delayed.length === 0) return;
    const due = this.#delayed.sort((a, b) => a.serial - b.serial);
    this.#delayed = [];
    for (const { send, cancelGuard } of due) {
      cancelGuard();
      send?.();
    }
  }
}
