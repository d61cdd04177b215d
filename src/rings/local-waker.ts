/**
 * Turns the ringing of a doorbell into a function call if the ringer and the sleeper run on the same thread.
 *
 *   sleeper: listenLocally ─▶ the listener's id, beside the doorbell ─▶ ringer: LocalWaker.wake ─▶ listener()
 *
 * Ids are valid only within one thread, so only a ringer that shares the sleeper's thread may use a LocalWaker.
 * @hot
 */

import { DOORBELL_LISTENER_OFFSET, DOORBELL_LOOP_OFFSET } from './layout.ts';
import type { Waker } from './waker.ts';

const listeners = new Map<number, WeakRef<() => void>>();
let lastId = 0;

/** Makes a LocalWaker call `listener` for the doorbell at `word`, for as long as the caller keeps `listener` alive. */
export function listenLocally(words: Int32Array, word: number, listener: () => void): void {
  // reason: a task registers once, when it starts.
  for (const [id, known] of listeners) if (known.deref() === undefined) listeners.delete(id);
  lastId += 1;
  listeners.set(lastId, new WeakRef(listener));
  Atomics.store(words, word + DOORBELL_LISTENER_OFFSET, lastId);
}

/** Call it, from any thread, before the sleeper moves from an event loop to a thread on which it parks. */
export function forgetListener(words: Int32Array, word: number): void {
  Atomics.store(words, word + DOORBELL_LISTENER_OFFSET, 0);
  Atomics.store(words, word + DOORBELL_LOOP_OFFSET, 0);
}

/** A Waker that calls the sleeper's listener, and uses another Waker while there is none. */
export class LocalWaker implements Waker {
  readonly #words: Int32Array;
  readonly #other: Waker;
  /** The last listener is kept, because `deref` allocates. */
  #id = 0;
  #listener: (() => void) | undefined = undefined;

  constructor(block: SharedArrayBuffer, other: Waker) {
    this.#words = new Int32Array(block);
    this.#other = other;
  }

  park(word: number, expected: number, timeoutUs: number): void {
    this.#other.park(word, expected, timeoutUs);
  }

  wake(word: number): void {
    const id = this.#words[word + DOORBELL_LISTENER_OFFSET];
    if (id !== this.#id) {
      this.#id = id;
      this.#listener = listeners.get(id)?.deref();
    }
    if (this.#listener === undefined) this.#other.wake(word);
    else this.#listener();
  }
}
