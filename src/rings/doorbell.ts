/**
 * Lets a thread sleep until another thread has work for it. A shared word (DOORBELL_* in rings/layout) says
 * whether it is asleep, so ringing a thread that is awake costs one load.
 *
 *   sleeper                         ringer
 *   word := ASLEEP                  publish (store TAIL)
 *   check all sources again         load word; if ASLEEP, swap it for AWAKE and wake
 *   wait while word is ASLEEP
 *
 * Both first steps are sequentially consistent, so at least one side sees the other's and no wake-up is lost (as in
 * Dekker's algorithm). Each word uses one wait mechanism, because `Atomics.notify` does not wake a native wait, or vice
 * versa.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { IDLE_MS, PARK_US_MAX } from '../base/limits.ts';
import { DOORBELL_ASLEEP, DOORBELL_AWAKE } from './layout.ts';
import { listenLocally } from './local-waker.ts';
import type { Waker } from './waker.ts';

export type { Waker };

/**
 * A Waker that uses `Atomics.wait` and `Atomics.notify`. It needs no addon, but native threads cannot wake a thread
 * that sleeps through it.
 */
export class AtomicsWaker implements Waker {
  private readonly words: Int32Array;

  constructor(block: SharedArrayBuffer) {
    this.words = new Int32Array(block);
  }

  park(word: number, expected: number, timeoutUs: number): void {
    Atomics.wait(this.words, word, expected, timeoutUs / 1000);
  }

  /**
   * Wakes all waiters instead of one. An abandoned `Atomics.waitAsync` stays queued, and could otherwise consume the
   * only notification.
   */
  wake(word: number): void {
    Atomics.notify(this.words, word);
  }
}

/**
 * Wakes a thread that sleeps on a flag in shared memory. Any number of threads may use a Doorbell for the same flag.
 */
export class Doorbell {
  private readonly words: Int32Array;
  private readonly word: number;
  private readonly waker: Waker;

  constructor(block: SharedArrayBuffer, word: number, waker: Waker) {
    this.words = new Int32Array(block);
    assert(word >= 0 && word < this.words.length, 'the doorbell must be inside its block');
    this.word = word;
    this.waker = waker;
  }

  /**
   * Wakes the doorbell's thread if it is asleep. Call this after making work visible to that thread. Returns true if
   * this call woke the thread.
   */
  ring(): boolean {
    if (Atomics.load(this.words, this.word) !== DOORBELL_ASLEEP) return false;
    if (Atomics.compareExchange(this.words, this.word, DOORBELL_ASLEEP, DOORBELL_AWAKE) !== DOORBELL_ASLEEP)
      return false;
    this.waker.wake(this.word);
    return true;
  }
}

/**
 * The sleeping side of a doorbell, which is a shared flag through which other threads wake this one. Only one thread
 * may sleep on each flag. That thread calls `prepare`, checks all its sources of work again, and then calls `park` if
 * it found no work or `cancel` if it found some.
 */
export class Sleeper {
  private readonly words: Int32Array;
  private readonly word: number;
  private readonly waker: Waker;

  constructor(block: SharedArrayBuffer, word: number, waker: Waker) {
    this.words = new Int32Array(block);
    assert(word >= 0 && word < this.words.length, 'the doorbell must be inside its block');
    this.word = word;
    this.waker = waker;
  }

  /** True if nobody has rung since `prepare`. */
  get isAsleep(): boolean {
    return Atomics.load(this.words, this.word) === DOORBELL_ASLEEP;
  }

  /** Announces that this thread is about to sleep. It must check every source for work after this call. */
  prepare(): void {
    Atomics.store(this.words, this.word, DOORBELL_ASLEEP);
  }

  /** Marks the thread as awake, because it found work or an asynchronous wait has ended. */
  cancel(): void {
    Atomics.store(this.words, this.word, DOORBELL_AWAKE);
  }

  /** Sleeps until the doorbell rings or `timeoutUs` passes, and returns true if it rang. Call `prepare` first. */
  park(timeoutUs: number): boolean {
    assert(timeoutUs > 0, 'the park timeout must be positive');
    assert(
      timeoutUs <= IDLE_MS * 1000,
      'a thread must not park for longer than IDLE_MS, so that it is seen to be alive',
    );
    // Sleep in short steps, because Node.js cannot terminate a thread while it is blocked inside the addon.
    let leftUs = timeoutUs;
    do {
      this.waker.park(this.word, DOORBELL_ASLEEP, leftUs < PARK_US_MAX ? leftUs : PARK_US_MAX);
      leftUs -= PARK_US_MAX;
    } while (leftUs > 0 && Atomics.load(this.words, this.word) === DOORBELL_ASLEEP);
    return Atomics.exchange(this.words, this.word, DOORBELL_AWAKE) === DOORBELL_AWAKE;
  }

  /**
   * Ends a pending `asyncWait` early. The thread that started the wait calls this itself. The wait may be pending even
   * if the word is AWAKE, because a ringer can be terminated between its swap and its wake-up call.
   */
  cancelWait(): void {
    this.cancel();
    this.waker.wake(this.word);
  }

  /**
   * Waits for the doorbell without blocking the event loop. Other threads must ring it through an AtomicsWaker, not
   * through the addon. Returns a promise that resolves on a ring or after `timeoutMs`, or undefined if the doorbell has
   * already rung. Call `prepare` before and `cancel` after. A pending wait does not keep the event loop alive.
   */
  asyncWait(timeoutMs: number): Promise<string> | undefined {
    assert(timeoutMs > 0, 'the wait timeout must be positive');
    const wait = Atomics.waitAsync(this.words, this.word, DOORBELL_ASLEEP, timeoutMs);
    return wait.async ? wait.value : undefined;
  }
}

/** A Sleeper whose `asyncWait` a LocalWaker on the same thread can end, without a system call. */
export class LocalSleeper extends Sleeper {
  #isWaiting = false;
  #resume: (how: string) => void = () => {};
  readonly #onRing = (): void => this.#resume('ok');
  readonly #onNotified = (how: string): void => {
    this.#isWaiting = false;
    this.#resume(how);
  };

  constructor(block: SharedArrayBuffer, word: number, waker: Waker) {
    super(block, word, waker);
    listenLocally(new Int32Array(block), word, this.#onRing);
  }

  /** A local ring leaves the wait for other threads pending, and that wait then serves the next sleep. */
  override asyncWait(timeoutMs: number): Promise<string> | undefined {
    if (!this.#isWaiting) {
      const wait = super.asyncWait(timeoutMs);
      if (wait === undefined) return undefined;
      this.#isWaiting = true;
      void wait.then(this.#onNotified);
    } else if (!this.isAsleep) return undefined;
    return new Promise((resolve) => {
      this.#resume = resolve;
    });
  }
}
