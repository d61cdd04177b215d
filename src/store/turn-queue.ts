/**
 * Admits the calls of one handle that compete for a key one at a time, in the order of their arrival. The queue only
 * avoids conflicts, and the conditions of the writes keep them safe.
 *
 * Calls that only read the key do not conflict with each other, but that shows only when they have run. Each one that
 * ends without writing the key therefore admits two more, and the next writer reduces the queue to one call at a time.
 */
import { abortedUnsent, type Limits, onLimit } from '../api/deadline.ts';

interface Waiter {
  /** Undefined once the call has given up. */
  caller: object | undefined;
  admit(): void;
  next: Waiter | undefined;
}

export class TurnQueue {
  /** The calls that have been admitted, and have not left. */
  readonly #admitted = new Set<object>();
  /** The number of calls that may be admitted at once. */
  #width = 1;
  #first: Waiter | undefined;
  #last: Waiter | undefined;

  get admittedCount(): number {
    return this.#admitted.size;
  }

  /** Resolves when it is the turn of `caller`, which must call `leave` afterwards. Its deadline may move meanwhile. */
  enter(caller: object, call: { readonly limits: Limits }): Promise<void> {
    if (call.limits.signal?.aborted) return Promise.reject(abortedUnsent());
    if (this.#admitted.size < this.#width) {
      this.#admitted.add(caller);
      return Promise.resolve();
    }
    return new Promise((resolve, reject) => {
      const watchLimits = ({ deadline, signal }: Limits): (() => void) =>
        onLimit({ deadline, signal }, (error) => {
          const { limits } = call;
          if (limits.deadline > deadline && !signal?.aborted) cancel = watchLimits(limits);
          else {
            waiter.caller = undefined;
            reject(error);
          }
        });
      let cancel = watchLimits(call.limits);
      const admit = (): void => {
        cancel();
        resolve();
      };
      const waiter: Waiter = { caller, admit, next: undefined };
      if (this.#last === undefined) this.#first = waiter;
      else this.#last.next = waiter;
      this.#last = waiter;
    });
  }

  /** Does nothing unless it is still the turn of `caller`. */
  leave(caller: object, isWriter = true): void {
    if (!this.#admitted.delete(caller)) return;
    this.#width = isWriter ? 1 : this.#width + 1;
    this.#admit(this.#width - this.#admitted.size);
  }

  #admit(count: number): void {
    for (let left = count; left > 0 && this.#first !== undefined;) {
      const { caller, admit, next } = this.#first;
      this.#first = next;
      if (caller === undefined) continue;
      this.#admitted.add(caller);
      admit();
      left -= 1;
    }
    if (this.#first === undefined) this.#last = undefined;
  }
}
