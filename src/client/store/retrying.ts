/** Repeats an optimistic `update` or transaction after a conflict, within the call's timeout. */
import { setTimeout as pause } from 'node:timers/promises';
import { optionsWithin, timedOutUnsent } from '../../api/deadline.ts';
import type { ProposeOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { type KvCalls, limitOptions } from './kv-calls.ts';

/** The result of an attempt that failed because another writer changed a key that it read. */
export const CONFLICT = Symbol('conflict');

const PAUSE_MS_MAX = 64;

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
  for (let count = 1; ; count++) {
    const result = await attempt(new AttemptLimits(options, deadline));
    if (result !== CONFLICT) return result;
    await pause(Math.random() * Math.min(2 ** count, PAUSE_MS_MAX));
    if (signal?.aborted)
      throw new SynodError('ERR_SYNOD_ABORTED', 'Aborted between two attempts. Nothing was written.');
    if (performance.now() >= deadline)
      throw new SynodError(
        'ERR_SYNOD_TIMEOUT',
        `Timed out after ${count} conflicts with other writers of the same keys. Nothing was written.`,
      );
  }
}
