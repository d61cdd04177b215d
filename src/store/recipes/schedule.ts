/**
 * Runs a job once per period across all processes. A lock admits one process at a time, and a key records the last
 * period for which the job completed.
 */

import { limitsOf, waitWithin } from '../../api/deadline.ts';
import { SynodError } from '../../base/errors.ts';
import { TIMER_MS_MAX } from '../../base/limits.ts';
import { readInspection } from '../../wire/kv/decode.ts';
import { calendar, item } from '../../wire/kv/encode.ts';
import { KV_OK } from '../../wire/kv/single-key.ts';
import { checkFunction, checkInteger, checkOptions, show } from '../check-options.ts';
import type { KeepAlive } from '../keep-alive.ts';
import { type Host, limitOptions } from '../kv-calls.ts';
import { checkDuration } from '../operations.ts';
import { isPassing, retry } from '../retrying.ts';
import { errorWarner } from './callback-errors.ts';
import { type RecipeStore, recipeStore, ttlOf } from './namespace.ts';
import { type Period, type PeriodOptions, type Timetable, timetableOf } from './periods.ts';
import { type TimetableEntry, TimetableRecord } from './timetables.ts';
import { enter, leave, type QueueTicket } from './wait-queue.ts';

/** The options of `schedule`. Give the periods either as `everyMs` or as `cron`. */
export type ScheduleOptions = PeriodOptions & RunOptions;

/**
 * How a schedule runs its job, and when it ends.
 * @inline
 */
interface RunOptions {
  /** The pause before this process repeats a run that failed. Default: 10,000. */
  retryMs?: number;
  /** How long the other processes must wait if the process that runs the job dies, in milliseconds. Default: 10,000. */
  ttlMs?: number;
  /** Receives the error of a failed run, and reports of a lost lock or a wrong clock. Default: a process warning. */
  onError?: (error: unknown) => void;
  /** Ends the schedule. A run in progress is finished first. */
  signal?: AbortSignal;
  /** Limits each read and write of the schedule's record. One that times out is repeated. */
  timeout?: number;
}

/** One run of a scheduled job, as the work function receives it. */
export interface ScheduledRun {
  /**
   * The start time of the period for which the job is running. It stays the same if the job is retried in that period.
   */
  readonly period: Date;
  /** A fencing token, which is higher for each execution of the job. */
  readonly token: number;
  /** Aborted when this process loses the schedule's lock, so that another process may start the same job. */
  readonly signal: AbortSignal;
}

/** The longest sleep between two checks of the time, because the system clock may be adjusted during a sleep. */
const SLEEP_MS_MAX = 60_000;
/** A completed period may begin this far in the future before a clock counts as wrong. */
const CLOCK_SKEW_MS = 60_000;
const LAST = 'last';

/**
 * Runs `work` once in each period, in one of the processes that call this with the same name. A new or moved `cron` job
 * waits for its next match. Otherwise `work` starts immediately unless it has already completed in the current period.
 * Earlier periods are skipped. If `work` rejects or its process dies, it runs again, so it should be idempotent.
 *
 * @returns Resolves when `signal` is aborted.
 * @throws {SynodError} `ERR_SYNOD_CLOSED`: the handle was closed.
 * @throws {SynodError} `ERR_SYNOD_UNREACHABLE`: the client has never reached a node, or its TLS settings are wrong.
 * @example
 * await schedule(cluster, 'report', ({ period }) => report(period), { cron: '0 3 * * *', signal });
 */
export async function schedule(
  host: Host,
  name: string,
  work: (run: ScheduledRun) => unknown,
  options: ScheduleOptions,
): Promise<void> {
  checkFunction('work', work);
  checkOptions('schedule', options);
  await new Scheduler(host, name, work, await timetableOf(options), options).run();
}

class Scheduler {
  readonly #work: (run: ScheduledRun) => unknown;
  readonly #timetable: Timetable;
  readonly #retryMs: number;
  readonly #ttlMs: number;
  readonly #onError: (error: unknown) => void;
  readonly #signal: AbortSignal | undefined;
  readonly #lock: RecipeStore<QueueTicket>;
  readonly #record: RecipeStore<number>;
  readonly #timetables: TimetableRecord;
  /** The start of the last period that this process knows to be complete. */
  #completed: number | undefined;
  /** The last record that was reported as lying in the future. */
  #reported: number | undefined;

  constructor(
    host: Host,
    name: string,
    work: (run: ScheduledRun) => unknown,
    timetable: Timetable,
    options: RunOptions,
  ) {
    this.#timetable = timetable;
    const { retryMs = 10_000, timeout, onError = errorWarner(`The scheduled job ${show(name)}`) } = options;
    checkFunction('onError', onError);
    this.#work = work;
    this.#retryMs = checkDuration('retryMs', checkInteger('retryMs', retryMs, 1));
    this.#ttlMs = ttlOf(options);
    this.#onError = onError;
    this.#signal = options.signal ?? undefined;
    this.#lock = recipeStore(host, 'schedule', name);
    const limits = timeout !== undefined && timeout > 0 ? { timeout } : {};
    const record = <Value>(): RecipeStore<Value> => recipeStore<Value>(host, 'schedule-done', name, undefined, limits);
    this.#record = record<number>();
    this.#timetables = new TimetableRecord(record<TimetableEntry[]>().store, timetable);
  }

  async run(): Promise<void> {
    const { calls } = this.#lock;
    const signal = this.#signal;
    const { closeSignal } = calls.host;
    const wake = AbortSignal.any([signal, closeSignal].filter((one) => one !== undefined));
    while (!signal?.aborted) {
      if (closeSignal?.aborted) throw new SynodError('ERR_SYNOD_CLOSED', 'The handle of the schedule was closed.');
      const pauseMs = await retry(calls, () => this.#runIfDue(), { signal }).catch((error) => this.#pauseFor(error));
      const limits = limitsOf({ timeout: Math.min(pauseMs, TIMER_MS_MAX - 1), signal: wake }, 0);
      await waitWithin(new Promise(() => {}), limits).catch(() => {});
    }
  }

  /** Ignores an error that only the abort has caused, and throws any other. */
  #pauseFor(error: unknown): number {
    if (this.#signal?.aborted && isPassing(error)) return 0;
    throw error;
  }

  /** Runs the job unless it has completed in the current period. Returns the pause before the next check. */
  async #runIfDue(): Promise<number> {
    const signal = this.#signal;
    const { waits, periodOf } = this.#timetable;
    const since = await this.#timetables.renew(() => this.#readLast(), signal && { signal });
    let period = periodOf(Date.now());
    if ((waits && period.start < since) || (await this.#isDone(period))) return pauseAfter(period);
    const holding = { ttlMs: this.#ttlMs, ...(signal && { signal }) };
    const held = (await enter(this.#lock, { mode: 'exclusive' }, holding)) as KeepAlive;
    try {
      period = periodOf(Date.now());
      if (await this.#isDone(period)) return pauseAfter(period);
      if (!(await held.confirm(() => signal && { signal }))) return 0;
      try {
        await this.#work({ period: new Date(period.start), token: held.token, signal: held.signal });
      } catch (error) {
        this.#onError(error);
        return this.#retryMs;
      }
      await this.#complete(period, held);
      return pauseAfter(period);
    } finally {
      await leave(held);
    }
  }

  async #isDone({ start }: Period): Promise<boolean> {
    if (start === this.#completed) return true;
    const last = await this.#readLast();
    return last !== undefined && last >= start && !(await this.#isInFuture(last));
  }

  async #readLast(): Promise<number | undefined> {
    return (await this.#record.store.get(LAST, this.#signal && { signal: this.#signal }))?.value;
  }

  /**
   * True if the recorded period was run by a process whose clock is ahead. The shard's leader decides whether that clock
   * or this one is wrong, so that a process whose clock is behind does not repeat old periods.
   */
  async #isInFuture(last: number): Promise<boolean> {
    if (last <= Date.now() + CLOCK_SKEW_MS) return false;
    const { calls, handle, name } = this.#record;
    const probe = handle.keys.encode('clock');
    const operations = [item.put(probe, new Uint8Array(), calendar(last)), item.inspect(probe), item.delete(probe)];
    const { results } = await calls.atomic(name, { operations }, limitOptions(handle.checked('put', undefined)));
    const isInFuture = results[1].status === KV_OK && readInspection(results[1]).remainingMs > CLOCK_SKEW_MS;
    const advice = isInFuture
      ? 'That record is ignored. Correct the clock of the process that ran it.'
      : "The cluster's clock agrees with that, so this process runs nothing. Correct its clock.";
    if (this.#reported !== last) {
      this.#reported = last;
      const when = new Date(last).toISOString();
      this.#onError(
        new SynodError('ERR_SYNOD_CONFIG', `The job ${show(name)} has run for ${when}, in the future. ${advice}`),
      );
    }
    return isInFuture;
  }

  /** Records a completed run. It counts even if the lock was lost meanwhile, or a slow job would repeat forever. */
  async #complete({ start }: Period, held: KeepAlive): Promise<void> {
    const { calls, store, name } = this.#record;
    this.#completed = start;
    const keepLater = (last?: number): number =>
      last !== undefined && last > start && last !== this.#reported ? last : start;
    await retry(calls, () => store.update(LAST, keepLater), { signal: this.#signal });
    if (await held.confirm(() => ({ timeout: this.#ttlMs })).catch(() => false)) return;
    const message = `The job ${show(name)} lost its lock while it ran, so another process may have run it too. Set ttlMs to at least twice the time for which the job blocks the thread.`;
    this.#onError(new SynodError('ERR_SYNOD_LOST', message, { cause: held.signal.reason }));
  }
}

const pauseAfter = ({ end }: Period): number => Math.min(end - Date.now(), SLEEP_MS_MAX);
