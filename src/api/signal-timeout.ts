/**
 * Guesses the deadline of `AbortSignal.timeout`, which a signal does not reveal. Under overload, each call with such a
 * signal would otherwise be sent just before it is aborted, and none would succeed.
 *
 * The guess may be wrong about any call, so a queue uses it only while `exceedsCapacity` holds. Neither a latency nor an
 * abort proves that: distance, a stall or one impatient caller causes those too.
 */
import { LOG_QUEUE_MS } from '../base/queueing.ts';

const NEVER = Number.POSITIVE_INFINITY;

const callsBySignal = new WeakMap<AbortSignal, { count: number }>();

/**
 * True if calls arrive faster than the shard answers them. `workMs` is the time that it needs for the calls that have
 * arrived in the last `ageMs`. Refusals change neither figure.
 */
export function exceedsCapacity(workMs: number, ageMs: number): boolean {
  return workMs > Math.max(ageMs, LOG_QUEUE_MS);
}

/** One call's use of a signal. */
export class SignalUse {
  readonly madeAt = performance.now();
  readonly #signal: AbortSignal;
  readonly #hasOwnTimeout: boolean;
  readonly #calls: { count: number };

  constructor(signal: AbortSignal, ownTimeout: number | null | undefined) {
    this.#signal = signal;
    this.#hasOwnTimeout = typeof ownTimeout === 'number';
    this.#calls = callsBySignal.get(signal) ?? { count: 0 };
    if (this.#calls.count++ === 0) callsBySignal.set(signal, this.#calls);
  }

  /** True if the signal was aborted by a timer. */
  get hasTimedOut(): boolean {
    return this.#signal.reason?.name === 'TimeoutError';
  }

  /** False if the signal probably has another purpose, such as a shutdown. */
  get mayBeTimeout(): boolean {
    return !this.#hasOwnTimeout && this.#calls.count === 1;
  }
}

/** The age at which the signals of a queue's calls time out. */
export class TimeoutGuess {
  #ms = NEVER;

  get ms(): number {
    return this.#ms;
  }

  get isKnown(): boolean {
    return this.#ms < NEVER;
  }

  /** Learns from an aborted call. One that was not sent has wasted nothing, so it does not shorten the guess. */
  learn(use: SignalUse, wasSent: boolean): void {
    if (!use.hasTimedOut || !use.mayBeTimeout) return;
    const ageMs = performance.now() - use.madeAt;
    if (wasSent || !this.isKnown || ageMs > this.#ms) this.#ms = ageMs;
  }

  forget(): void {
    this.#ms = NEVER;
  }

  /** Returns the guessed timeout of a call, or Infinity. A call that has outlived the guess has disproved it. */
  timeoutOf(use: SignalUse | undefined, now: number): number {
    return use?.mayBeTimeout === true && now - use.madeAt <= this.#ms ? this.#ms : NEVER;
  }
}
