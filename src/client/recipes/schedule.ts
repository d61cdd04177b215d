/**
 * Runs a job once per period across all processes. A lock admits one process at a time, and a key records the last
 * period for which the job completed.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { isPassing, withRetries } from '../store/change-feed.ts';
import { checkFunction, checkInteger, checkOptions, invalid } from '../store/check-options.ts';
import type { Host } from '../store/kv-calls.ts';
import type { Lock } from '../store/types.ts';
import { recipeStore, ttlOf } from './namespace.ts';
import { enter, type QueueTicket } from './wait-queue.ts';

export interface ScheduleOptions {
  /** The length of a period in milliseconds. Periods are counted from the Unix epoch, so a day starts at 00:00 UTC. */
  everyMs: number;
  /** Shifts the start of each period, for example by 3 hours for 03:00 UTC. Default: 0. */
  offsetMs?: number;
  /** The pause before this process repeats a run that failed. Default: 10,000. */
  retryMs?: number;
  /** How long the other processes must wait if the process that runs the job dies, in milliseconds. Default: 10,000. */
  ttlMs?: number;
  /** Receives the error of a failed run. Default: a process warning. */
  onError?: (error: unknown) => void;
  /** Ends the schedule. A run in progress is finished first. */
  signal?: AbortSignal;
}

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

/**
 * Runs `work` once in each period, in one of the processes that call this with the same name. `work` starts immediately
 * unless it has already completed in the current period. Missed periods are skipped. If `work` rejects or its process
 * dies, it runs again, so it should be idempotent.
 *
 * @returns Resolves when `signal` is aborted.
 * @throws {SynodError} `ERR_SYNOD_CLOSED`: the handle was closed.
 * @example
 * await schedule(cluster, 'report', ({ period }) => report(period), { everyMs: 86_400_000, signal });
 */
export async function schedule(
  host: Host,
  name: string,
  work: (run: ScheduledRun) => unknown,
  options: ScheduleOptions,
): Promise<void> {
  checkFunction('work', work);
  checkOptions('schedule', options);
  const everyMs = checkInteger('everyMs', options?.everyMs, 1);
  const { offsetMs = 0, retryMs = 10_000, signal, onError = (error) => process.emitWarning(`${error}`) } = options;
  if (!Number.isSafeInteger(offsetMs)) throw invalid('offsetMs', 'an integer', offsetMs);
  checkInteger('retryMs', retryMs, 1);
  checkFunction('onError', onError);
  const abortable = signal === undefined ? {} : { signal };
  const holding = { ttlMs: ttlOf(options), ...abortable };
  const line = recipeStore<QueueTicket>(host, 'schedule', name);
  const { store } = recipeStore<number>(host, 'schedule-done', name);
  const periodStart = (): number => Math.floor((Date.now() - offsetMs) / everyMs) * everyMs + offsetMs;
  const isDone = async (start: number): Promise<boolean> =>
    ((await store.get('last', abortable))?.value ?? -1) >= start;

  /**
   * Runs `work` unless it has already completed in the current period. Returns the Unix time at which to check again.
   */
  async function runIfDue(): Promise<number> {
    let start = periodStart();
    if (await isDone(start)) return start + everyMs;
    await using held = (await enter(line, { mode: 'exclusive' }, holding)) as Lock;
    start = periodStart();
    if (await isDone(start)) return start + everyMs;
    try {
      await work({ period: new Date(start), token: held.token, signal: held.signal });
    } catch (error) {
      onError(error);
      return Date.now() + retryMs;
    }
    const isLost = (): boolean => held.signal.aborted;
    await withRetries(() => store.put('last', start, { held }), isLost);
    return start + everyMs;
  }

  while (!signal?.aborted) {
    const next = await runIfDue().catch((error) => {
      if (isPassing(error) || error?.code === 'ERR_SYNOD_LOST') return Date.now() + Math.min(retryMs, 1000);
      throw error;
    });
    await pause(Math.max(0, Math.min(next - Date.now(), SLEEP_MS_MAX)), undefined, abortable).catch(() => {});
  }
}
