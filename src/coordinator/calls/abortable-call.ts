/**
 * Cancels calls through an `AbortSignal`. All calls with the same signal share one listener, because `addEventListener`
 * gets slower with each listener on a signal, and prints a warning if there are more than ten.
 */
import type { Receiver } from '../../api/calls.ts';
import { SignalUse } from '../../api/signal-timeout.ts';

interface Subscription {
  calls: Set<AbortableCall>;
  listener: () => void;
}

const subscriptions = new WeakMap<AbortSignal, Subscription>();

function subscribe(signal: AbortSignal): Subscription {
  const calls = new Set<AbortableCall>();
  const listener = (): void => {
    for (const call of calls) call.onAbort(call);
  };
  const subscription = { calls, listener };
  subscriptions.set(signal, subscription);
  signal.addEventListener('abort', listener);
  return subscription;
}

/**
 * Forwards the first outcome of a call (reply, error or abort) to its receiver. A reply that arrives after the abort is
 * dropped.
 */
export class AbortableCall implements Receiver<unknown> {
  /**
   * Called when the signal is aborted. The callback must fail the call with an error of its choice, because the right
   * error depends on whether the command has already been sent to a worker.
   */
  readonly onAbort: (call: AbortableCall) => void;
  readonly use: SignalUse;
  /** The request number under which the call last entered the lane. */
  number = 0;
  readonly #receiver: Receiver<unknown>;
  readonly #context: unknown;
  readonly #signal: AbortSignal;
  readonly #subscription: Subscription;

  constructor(
    receiver: Receiver<unknown>,
    context: unknown,
    signal: AbortSignal,
    ownTimeout: number | undefined,
    onAbort: AbortableCall['onAbort'],
  ) {
    this.onAbort = onAbort;
    this.use = new SignalUse(signal, ownTimeout);
    this.#receiver = receiver;
    this.#context = context;
    this.#signal = signal;
    this.#subscription = subscriptions.get(signal) ?? subscribe(signal);
    this.#subscription.calls.add(this);
  }

  reply(_context: unknown, bytes: Uint8Array, offset: number, length: number): void {
    if (this.#unsubscribe()) this.#receiver.reply(this.#context, bytes, offset, length);
  }

  fail(_context: unknown, error: unknown): void {
    if (this.#unsubscribe()) this.#receiver.fail(this.#context, error);
  }

  callsOf(): number {
    return this.#receiver.callsOf?.(this.#context) ?? 1;
  }

  get isSettled(): boolean {
    return !this.#subscription.calls.has(this);
  }

  isGone(): boolean {
    return this.#signal.aborted || this.#receiver.isGone?.(this.#context) === true;
  }

  onRunning(): boolean {
    return !this.#signal.aborted && this.#receiver.onRunning?.() === true;
  }

  /** Stops listening for an abort of this call. Returns false if the call has already settled. */
  #unsubscribe(): boolean {
    const { calls, listener } = this.#subscription;
    if (!calls.delete(this)) return false;
    if (calls.size > 0) return true;
    subscriptions.delete(this.#signal);
    this.#signal.removeEventListener('abort', listener);
    return true;
  }
}
