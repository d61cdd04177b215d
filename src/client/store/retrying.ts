/**
 * The two retry rules of the store and the recipes: `retry` repeats a call through an outage, and `retryOnConflict`
 * repeats an optimistic `update` or transaction.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { onAbort, optionsWithin, timedOutUnsent } from '../../api/deadline.ts';
import type { ProposeOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { type KvCalls, limitOptions } from './kv-calls.ts';

/** The result of an attempt that failed because another writer changed a key that it read. */
export const CONFLICT = Symbol('conflict');

/** The longest pause after a conflict, while few calls of the handle have had one. */
const PAUSE_MS_MAX = 64;
/**
 * With more such calls, the longest pause is this much for each of them. Their attempts then come at a constant rate,
 * whereas a fixed limit would make the number of attempts grow with the square of the number of calls.
 */
const PAUSE_MS_PER_RIVAL = 8;
/** The number of calls of each handle that have had a conflict and have not ended. */
const rivals = new WeakMap<KvCalls, number>();
/** The pause between attempts while no replica answers. */
export const RETRY_MS = 100;

export interface RetryLimits {
  /** Ends the retries. Only `work` can end an attempt that is in flight. */
  signal?: { readonly aborted: boolean } | undefined;
  /** The caller's own timeout, which it enforces through `signal`. It also allows waiting for a client's first answer. */
  timeout?: number | undefined;
  /** Outlasts wrong settings too. It suits work that has begun and has no caller who could correct them. */
  isPatient?: boolean;
  /** The pauses do not keep the process alive. */
  isBackground?: boolean;
}

/** Turns a condition into a `signal` for `retry`. */
export const abortedIf = (isOver: () => boolean): { readonly aborted: boolean } => ({
  get aborted() {
    return isOver();
  },
});

/** True for a transient error. An unknown outcome counts as one, so use this only for calls that are safe to repeat. */
export function isPassing(error: unknown): error is SynodError {
  return error instanceof SynodError && (error.retryable || error.code === 'ERR_SYNOD_OUTCOME_UNKNOWN');
}

/**
 * Repeats `work` through an outage of any length, until the shard answers or the signal is aborted. It does not wait
 * if the client's settings are suspect: if the TLS handshake fails, or if no node has ever answered at its address.
 */
export async function retry<Result>(
  calls: KvCalls,
  work: () => Promise<Result>,
  { signal, timeout, isPatient = false, isBackground = false }: RetryLimits = {},
): Promise<Result> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!isPassing(error) || signal?.aborted) throw error;
      const isSuspect = 'isHandshake' in error || (calls.isUnreached && typeof timeout !== 'number');
      if (isSuspect && !isPatient) throw error;
      await pause(RETRY_MS, undefined, { ref: !isBackground });
    }
  }
}

/**
 * Shares the time that is left among the steps of one attempt. The clock runs only while a step waits for the cluster,
 * because the timeout does not limit the application's own function.
 */
export class AttemptLimits {
  readonly #options: ProposeOptions | undefined;
  #deadline: number;
  #waits = 0;
  #idleSince = performance.now();

  constructor(options: ProposeOptions | undefined, deadline: number) {
    this.#options = limitOptions(options);
    this.#deadline = deadline;
  }

  async wait<Result>(step: (options: ProposeOptions | undefined) => Promise<Result>): Promise<Result> {
    if (!((this.#options?.timeout ?? 0) > 0)) return step(this.#options);
    const now = performance.now();
    if (this.#waits === 0) this.#deadline += now - this.#idleSince;
    this.#waits += 1;
    try {
      if (now > this.#deadline) throw timedOutUnsent();
      return await step(optionsWithin({ deadline: this.#deadline, signal: this.#options?.signal }));
    } finally {
      this.#waits -= 1;
      this.#idleSince = performance.now();
    }
  }
}

/**
 * Calls `attempt` until it returns something other than CONFLICT, with randomized exponential backoff. If the timeout
 * passes or the signal is aborted between attempts, it rejects with ERR_SYNOD_TIMEOUT or ERR_SYNOD_ABORTED.
 */
export async function retryOnConflict<Result>(
  calls: KvCalls,
  options: ProposeOptions | undefined,
  attempt: (limits: AttemptLimits) => Promise<Result | typeof CONFLICT>,
): Promise<Result> {
  const { deadline, signal } = calls.limits(options, Number.POSITIVE_INFINITY);
  let count = 0;
  try {
    for (;;) {
      const result = await attempt(new AttemptLimits(options, deadline));
      if (result !== CONFLICT) return result;
      count += 1;
      if (count === 1) rivals.set(calls, (rivals.get(calls) ?? 0) + 1);
      const limitMs = Math.max(PAUSE_MS_MAX, PAUSE_MS_PER_RIVAL * (rivals.get(calls) as number));
      const until = performance.now() + Math.random() * Math.min(2 ** count, limitMs);
      await pauseUntil(Math.min(until, deadline), [signal, calls.host.closeSignal]);
      if (signal?.aborted)
        throw new SynodError('ERR_SYNOD_ABORTED', 'Aborted between two attempts. Nothing was written.');
      if (Math.max(until, performance.now()) >= deadline)
        throw new SynodError(
          'ERR_SYNOD_TIMEOUT',
          `Timed out after ${count} conflicts with other writers of the same keys. Nothing was written.`,
        );
    }
  } finally {
    if (count > 0) rivals.set(calls, (rivals.get(calls) as number) - 1);
  }
}

/** Resolves at the time `until` of `performance.now()`, or as soon as one of the signals is aborted. */
function pauseUntil(until: number, signals: readonly (AbortSignal | undefined)[]): Promise<void> {
  return new Promise((resolve) => {
    if (signals.some((signal) => signal?.aborted)) return resolve();
    const end = (): void => {
      clearTimeout(timer);
      for (const cancel of cancels) cancel?.();
      resolve();
    };
    const timer = setTimeout(end, Math.max(0, until - performance.now()));
    const cancels = signals.map((signal) => signal && onAbort(signal, end));
  });
}
