/**
 * Admits the calls of one handle that compete for a key one at a time, in the order of their arrival. The queue only
 * avoids conflicts, and the conditions of the writes keep them safe. It may therefore admit further calls if the
 * admitted one is stuck, for example in a slow function, in a nested transaction on the same key, or in an outage.
 */
import { abortedUnsent, type Limits, onLimit } from '../../api/deadline.ts';

/** How long the queue waits for an admitted call. Each further stall admits twice as many calls. */
export const STALL_MS = 500;

interface Waiter {
  /** Undefined once the call has given up. */
  caller: object | undefined;
  admit(): void;
  next: Waiter | undefined;
}

export class TurnQueue {
  /** The call that was admitted last, until it leaves. */
  #holder: object | undefined;
  #first: Waiter | undefined;
  #last: Waiter | undefined;
  #timer: NodeJS.Timeout | undefined;
  #stalls = 0;

  /** Resolves when it is the turn of `caller`, which must call `leave` afterwards. */
  enter(caller: object, limits: Limits): Promise<void> {
    if (limits.signal?.aborted) return Promise.reject(abortedUnsent());
    if (this.#holder === undefined) {
      this.#holder = caller;
      return Promise.resolve();
    }
    return new Promise((resolve, reject) => {
      const cancel = onLimit(limits, (error) => {
        waiter.caller = undefined;
        reject(error);
      });
      const admit = (): void => {
        cancel();
        resolve();
      };
      const waiter: Waiter = { caller, admit, next: undefined };
      if (this.#last === undefined) this.#first = waiter;
      else this.#last.next = waiter;
      this.#last = waiter;
      this.#timer ??= setTimeout(() => this.#admit(2 ** this.#stalls++), STALL_MS);
    });
  }

  /** Does nothing unless it is still the turn of `caller`. */
  leave(caller: object): void {
    if (this.#holder !== caller) return;
    this.#stalls = 0;
    this.#holder = undefined;
    this.#admit(1);
  }

  #admit(count: number): void {
    for (let left = count; left > 0 && this.#first !== undefined; ) {
      const { caller, admit, next } = this.#first;
      this.#first = next;
      if (caller === undefined) continue;
      this.#holder = caller;
      admit();
      left -= 1;
    }
    if (this.#first !== undefined) return void this.#timer?.refresh();
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#last = undefined;
  }
}
