/**
 * The time limits and the conflict count of one `update` or transaction, across all its attempts. If the call has no
 * timeout, each read and write has the handle's default, and so have its waits and repetitions together. That
 * time starts again whenever the key's queue moves (queue-progress.ts).
 */

import { type Limits, onAbort, optionsWithin, timedOutUnsent, waitWithin } from '../api/deadline.ts';
import type { CallOptions } from '../api/options.ts';
import { SynodError } from '../base/errors.ts';
import { plural } from '../base/plural.ts';
import type { AtomicAnswer } from '../wire/kv/decode.ts';
import type { Command } from './commit.ts';
import type { StoreContext } from './context.ts';
import { type KvCalls, limitOptions } from './kv-calls.ts';
import { type QueueProgress, QueueWatch } from './queue-progress.ts';
import type { Lock } from './types.ts';

const PAUSE_MS_MAX = 64;
/** One run of the function uses at most this share of the default timeout, so that a slow one can be repeated. */
const RUN_SHARE_MAX = 1 / 10;

export class Attempts {
  conflicts = 0;
  #limits: Limits | undefined;
  readonly #calls: KvCalls;
  readonly #options: CallOptions | undefined;
  readonly #hasClock: boolean;
  /** The deadline of the current attempt. It moves back while no step waits, because the application's function runs. */
  #deadline = 0;
  #waits = 0;
  #idleSince = 0;
  #queue: QueueWatch | undefined;

  constructor(calls: KvCalls, options: CallOptions | undefined) {
    this.#calls = calls;
    this.#options = limitOptions(options);
    this.#hasClock = (options?.timeout ?? 0) > 0;
    if (!this.#hasClock) return;
    this.#deadline = this.limits.deadline;
    this.#idleSince = performance.now();
  }

  /** The call's deadline and signal. The default timeout starts at the first use, when the call waits or repeats. */
  get limits(): Limits {
    this.#limits ??= this.#calls.limits(this.#options);
    const movedAt = this.#queue?.takeProgress();
    if (movedAt !== undefined && !this.#hasOwnTimeout)
      this.#limits.deadline = Math.max(this.#limits.deadline, movedAt + (this.#calls.host.timeoutMs ?? 0));
    return this.#limits;
  }

  get #hasOwnTimeout(): boolean {
    return typeof this.#options?.timeout === 'number';
  }

  /** Records that the call competes with those of `queue`. */
  follow(queue: QueueProgress): void {
    this.#queue ??= new QueueWatch(queue);
    this.#queue.follow(queue);
  }

  /** Records how long the application's function has run. */
  recordRun(ms: number): void {
    if (this.#limits === undefined || this.#hasOwnTimeout) return;
    this.#limits.deadline += Math.max(0, ms - RUN_SHARE_MAX * (this.#calls.host.timeoutMs ?? 0));
  }

  /** Waits for something other than the call's own write, and then resumes. */
  async waitFor(work: Promise<unknown>): Promise<void> {
    await waitWithin(work, this.limits);
    this.resume();
  }

  /** True if the call has neither a timeout nor a signal, so that its steps need not go through `wait`. */
  get isUnlimited(): boolean {
    return this.#options === undefined;
  }

  /** Sends the write of an attempt. Throws if the time is up. */
  commit(store: StoreContext, route: string, command: Command, held: Lock | undefined): Promise<AtomicAnswer> {
    const step = this.lastStep();
    return store.guarded(route, command, held === undefined ? step : { ...step, held });
  }

  /** Returns the options of the step that ends an attempt, or throws if the time is up. Only `resume` may follow it. */
  lastStep(): CallOptions | undefined {
    return this.#hasClock ? this.#timeLeft() : this.#options;
  }

  #timeLeft(): CallOptions {
    const now = performance.now();
    if (this.#waits === 0) this.#deadline += now - this.#idleSince;
    this.#idleSince = now;
    if (now > this.#deadline) throw timedOutUnsent();
    return optionsWithin({ deadline: this.#deadline, signal: this.limits.signal });
  }

  /** Runs one step that waits for the cluster, and gives it the time that is left. */
  wait<Result>(step: (options: CallOptions | undefined) => Promise<Result>): Promise<Result> {
    return this.#hasClock ? this.#timed(step) : step(this.#options);
  }

  async #timed<Result>(step: (options: CallOptions) => Promise<Result>): Promise<Result> {
    const options = this.#timeLeft();
    this.#waits += 1;
    try {
      return await step(options);
    } finally {
      this.#waits -= 1;
      this.#idleSince = performance.now();
    }
  }

  /** Starts another attempt, or throws if the limits have ended. All the time so far counts towards the timeout. */
  resume(): void {
    const { deadline, signal } = this.limits;
    if (signal?.aborted)
      throw new SynodError('ERR_SYNOD_ABORTED', 'Aborted between two attempts. Nothing was written.');
    if (deadline === Number.POSITIVE_INFINITY) return;
    this.#deadline = deadline;
    this.#idleSince = performance.now();
    if (this.#idleSince >= deadline) throw timedOutUnsent();
  }

  /** Pauses for a random time of up to 2^`exponent` milliseconds, and then resumes. */
  async backOff(exponent: number): Promise<void> {
    const { deadline, signal } = this.limits;
    const until = performance.now() + Math.random() * Math.min(2 ** exponent, PAUSE_MS_MAX);
    await pauseUntil(Math.min(until, deadline), [signal, this.#calls.host.closeSignal]);
    this.resume();
    if (until >= deadline) throw timedOutUnsent();
  }

  /** Adds its queue, or its conflicts and `advice`, to a timeout. Returns any other error unchanged. */
  explain(error: unknown, advice: string): unknown {
    if ((error as SynodError)?.code !== 'ERR_SYNOD_TIMEOUT') return error;
    const waiting = this.#describeQueue();
    // It takes one conflict to enter the queue.
    const hasConflicts = this.conflicts > (waiting === '' ? 0 : 1);
    if (!hasConflicts && waiting === '') return error;
    const cause = hasConflicts
      ? `Timed out after ${plural(this.conflicts, 'conflict')} with other writes to the same keys. ${advice}`
      : (error as SynodError).message;
    return new SynodError('ERR_SYNOD_TIMEOUT', cause + waiting, { cause: error });
  }

  #describeQueue(): string {
    const queue = this.#queue;
    if (queue === undefined || queue.length <= 1) return '';
    const remedy = this.#hasOwnTimeout ? ' Its timeout includes that wait, so raise it or leave it out.' : '';
    return ` This call waited for its key in a queue of ${queue.length} calls of the same handle, while ${queue.served} finished.${remedy}`;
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
