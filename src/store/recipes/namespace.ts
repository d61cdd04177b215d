/**
 * Gives each instance of a recipe (a lock, queue, election and so on) a private store. Its keys are in one shard and
 * are hidden from other stores.
 */

import { type Codec, type CodecsByPrefix, codecByKey, json } from '../../api/codecs/codecs.ts';
import { onLimit } from '../../api/deadline.ts';
import type { CallOptions, ReadOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { NAME_CHARACTERS_MAX } from '../../wire/kv/queue-jobs.ts';
import { checkInteger, show } from '../check-options.ts';
import { HALF_PAIR, recipeKeys } from '../keyspace.ts';
import { type Host, KvCalls } from '../kv-calls.ts';
import { wholeMs } from '../operations.ts';
import { StoreHandle } from '../store.ts';
import type { HoldOptions, Store } from '../types.ts';

/**
 * The default time to live of locks and claims. It is longer than the pauses of a healthy process, and short enough
 * that others can wait for it to expire after a crash.
 */
export const TTL_MS_DEFAULT = 10_000;
/** The shortest allowed time to live. With less, renewals could not reach the shard before the key expires. */
const TTL_MS_MIN = 100;

export interface RecipeStore<Value> {
  readonly kind: string;
  readonly name: string;
  readonly calls: KvCalls;
  readonly handle: StoreHandle;
  readonly store: Store<{ [key: string]: Value }>;
}

/** The timeout, signal and consistency in `defaults` apply to the store's calls. */
export function recipeStore<Value>(
  host: Host,
  kind: string,
  name: string,
  codec: Codec<Value> | CodecsByPrefix = json,
  defaults: ReadOptions = {},
): RecipeStore<Value> {
  const hasLength = typeof name === 'string' && name.length > 0 && name.length <= NAME_CHARACTERS_MAX;
  if (!hasLength || name.includes('\0') || HALF_PAIR.test(name))
    throw new SynodError(
      'ERR_SYNOD_KEY',
      `Invalid name ${show(name)}. A name has 1 to ${NAME_CHARACTERS_MAX} characters, without U+0000 or lone surrogates.`,
    );
  const calls = KvCalls.of(host);
  const codecOf = codecByKey(codec as Codec<unknown>);
  const handle = new StoreHandle(calls, recipeKeys(kind, name), (key) => codecOf(key as string), defaults);
  return { kind, name, calls, handle, store: handle as unknown as Store<{ [key: string]: Value }> };
}

export function ttlOf({ ttlMs = TTL_MS_DEFAULT }: Partial<HoldOptions>): number {
  return wholeMs('ttlMs', checkInteger('ttlMs', ttlMs, TTL_MS_MIN));
}

export function aborted(signal: AbortSignal): SynodError {
  return new SynodError(
    'ERR_SYNOD_ABORTED',
    'The wait for the lock, election or barrier was aborted. Nothing was acquired.',
    { cause: signal.reason },
  );
}

/**
 * Runs `wait` with an abort signal that fires when the caller's `signal` does or when `timeout` passes. If the timeout
 * ends the wait, the promise rejects with ERR_SYNOD_TIMEOUT.
 */
export function withDeadline<Result>(
  calls: KvCalls,
  options: CallOptions,
  wait: (signal: AbortSignal | undefined) => Promise<Result>,
): Promise<Result> {
  const hasLimits = options.timeout !== undefined || options.signal !== undefined;
  return hasLimits ? waitWithLimits(calls, options, wait) : wait(undefined);
}

async function waitWithLimits<Result>(
  calls: KvCalls,
  options: CallOptions,
  wait: (signal: AbortSignal | undefined) => Promise<Result>,
): Promise<Result> {
  const limits = calls.limits(options, Number.POSITIVE_INFINITY);
  const { signal } = limits;
  if (limits.deadline === Number.POSITIVE_INFINITY) return wait(signal);
  const end = new AbortController();
  const stop = (): void => end.abort(signal?.reason);
  const cancel = onLimit(limits, stop);
  if (signal?.aborted || (options.timeout as number) < 0) stop();
  try {
    return await wait(end.signal);
  } catch (cause) {
    if (!end.signal.aborted || signal?.aborted) throw cause;
    const message = `Timed out after waiting ${options.timeout} ms. Nothing was acquired.`;
    throw new SynodError('ERR_SYNOD_TIMEOUT', message, { cause });
  } finally {
    cancel();
  }
}

/** Returns the latest revision of the shard that stores the keys of this lock, queue or other recipe. */
export async function currentRevision({ calls, name }: Pick<RecipeStore<unknown>, 'calls' | 'name'>): Promise<number> {
  return (await calls.history(name, Number.MAX_SAFE_INTEGER, 0)).revision;
}

export const isHistoryLost = (error: unknown): boolean => (error as SynodError)?.code === 'ERR_SYNOD_REVISION_GONE';
