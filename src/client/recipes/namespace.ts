/** The keys of one recipe as a store of their own: all in one shard, unseen by other stores. */

import { type Codec, type CodecsByPrefix, codecByKey, json } from '../../api/codecs.ts';
import { SynodError } from '../../base/errors.ts';
import { recipeKeys } from '../store/keyspace.ts';
import { type Host, KvCalls } from '../store/kv-calls.ts';
import { StoreHandle } from '../store/store.ts';
import type { HoldOptions, Store } from '../store/types.ts';

/** Longer than pauses of a healthy process, short enough to wait for after a crash. */
export const TTL_MS_DEFAULT = 10_000;
/** Renewals need time to arrive. */
const TTL_MS_MIN = 100;
const NAME_CHARACTERS_MAX = 200;

export interface RecipeStore<Value> {
  readonly calls: KvCalls;
  readonly handle: StoreHandle;
  readonly store: Store<{ [key: string]: Value }>;
}

export function recipeStore<Value>(
  host: Host,
  recipe: string,
  name: string,
  codec: Codec<Value> | CodecsByPrefix = json,
): RecipeStore<Value> {
  if (typeof name !== 'string' || name.length === 0 || name.length > NAME_CHARACTERS_MAX || name.includes('\0')) {
    throw new SynodError('ERR_SYNOD_KEY', `A name has 1 to ${NAME_CHARACTERS_MAX} characters, none of them U+0000.`);
  }
  const calls = KvCalls.of(host);
  const codecOf = codecByKey(codec as Codec<unknown>);
  const handle = new StoreHandle(calls, recipeKeys(recipe, name), (key) => codecOf(key as string));
  return { calls, handle, store: handle as unknown as Store<{ [key: string]: Value }> };
}

export function ttlOf({ ttlMs = TTL_MS_DEFAULT }: Partial<HoldOptions>): number {
  if (Number.isSafeInteger(ttlMs) && ttlMs >= TTL_MS_MIN) return ttlMs;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `ttlMs is a whole number of milliseconds from ${TTL_MS_MIN} on, not ${ttlMs}.`,
  );
}

export function aborted(signal: AbortSignal): SynodError {
  return new SynodError('ERR_SYNOD_ABORTED', 'Aborted while waiting: nothing is held.', { cause: signal.reason });
}
