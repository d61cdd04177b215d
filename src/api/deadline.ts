/**
 * The deadline of a call that waits before it is sent, or that has several steps. The timeout becomes a deadline once,
 * when the call first has to wait, so a call that is sent at once reads no clock.
 */
import { SynodError } from '../base/errors.ts';
import { TIMER_MS_MAX } from '../base/limits.ts';
import type { CallOptions } from './options.ts';

export interface Limits {
  /** The value of `performance.now()` at which the call gives up, or Infinity. */
  deadline: number;
  signal?: AbortSignal | undefined;
}

/** Starts the clock of a call. `defaultMs` applies if it has no timeout, and a timeout of 0 is an immediate deadline. */
export function limitsOf(options: CallOptions | null | undefined, defaultMs: number): Limits {
  return { deadline: performance.now() + (options?.timeout ?? defaultMs), signal: options?.signal ?? undefined };
}

/** Returns the options of a call's next step. Its timeout is at least 1 ms, because 0 can mean "no limit". */
export function optionsWithin({ deadline, signal }: Limits): CallOptions {
  return { timeout: Math.max(1, Math.ceil(deadline - performance.now())), ...(signal && { signal }) };
}

export function abortedUnsent(): SynodError {
  return new SynodError('ERR_SYNOD_ABORTED', 'The call was aborted. Nothing was done.');
}

export function timedOutUnsent(): SynodError {
  return new SynodError('ERR_SYNOD_TIMEOUT', 'The call could not be sent in time. Nothing was done.');
}

const subscriptions = new WeakMap<AbortSignal, { listeners: Set<() => void>; notify(): void }>();

/**
 * Calls `listener` when `signal` is aborted, and returns a function that cancels this. All listeners of a signal share
 * one event listener, because `addEventListener` gets slower with each, and warns about more than ten.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  let subscription = subscriptions.get(signal);
  if (subscription === undefined) {
    const listeners = new Set<() => void>();
    const notify = (): void => {
      for (const one of listeners) one();
    };
    subscription = { listeners, notify };
    subscriptions.set(signal, subscription);
    signal.addEventListener('abort', notify);
  }
  const { listeners, notify } = subscription;
  listeners.add(listener);
  return () => {
    if (!listeners.delete(listener) || listeners.size > 0) return;
    subscriptions.delete(signal);
    signal.removeEventListener('abort', notify);
  };
}

/**
 * Calls `giveUp` once, when the deadline passes or the signal is aborted, and returns a function that cancels this. The
 * caller checks for a signal that is already aborted. `late` creates the error for a deadline that has passed.
 */
export function onLimit(
  { deadline, signal }: Limits,
  giveUp: (error: SynodError) => void,
  late: () => SynodError = timedOutUnsent,
): () => void {
  const end = (error: SynodError): void => {
    cancel();
    giveUp(error);
  };
  const leftMs = Math.max(0, Math.ceil(deadline - performance.now()));
  // Node.js fires a longer timer at once, so such a deadline counts as none.
  const timer = leftMs <= TIMER_MS_MAX ? setTimeout(() => end(late()), leftMs) : undefined;
  const unsubscribe = signal && onAbort(signal, () => end(abortedUnsent()));
  const cancel = (): void => {
    clearTimeout(timer);
    unsubscribe?.();
  };
  return cancel;
}

/**
 * Settles as `work` does, which several calls may share, unless the deadline passes or the signal is aborted first. In
 * that case it calls `onGiveUp` and rejects with an error that says that nothing was done.
 */
export function waitWithin<Value>(
  work: Promise<Value>,
  limits: Limits,
  { late, onGiveUp }: { late?: () => SynodError; onGiveUp?: () => void } = {},
): Promise<Value> {
  return new Promise((resolve, reject) => {
    const giveUp = (error: SynodError): void => {
      onGiveUp?.();
      reject(error);
    };
    const cancel = limits.signal?.aborted ? void giveUp(abortedUnsent()) : onLimit(limits, giveUp, late);
    work.then(
      (value) => {
        cancel?.();
        resolve(value);
      },
      (error) => {
        cancel?.();
        reject(error);
      },
    );
  });
}
