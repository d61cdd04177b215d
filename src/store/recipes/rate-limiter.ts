/**
 * A token bucket per key, shared by all processes. A bucket refills steadily by the shard's log time and downtime,
 * and each call costs one command.
 */

import type { CallOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { item } from '../../wire/kv/encode.ts';
import { KV_OK } from '../../wire/kv/single-key.ts';
import { checkInteger, checkOptions, checkRecipeId, invalid, show, withDefaults } from '../check-options.ts';
import { recipeKeys } from '../keyspace.ts';
import { type Host, KvCalls, limitOptions, type NamedOptions } from '../kv-calls.ts';
import { TTL_MS_MAX } from '../operations.ts';

/** A token bucket for each key, which all processes share. Each `take` costs one command. */
export interface RateLimiter {
  /** Takes `count` tokens (default 1). If there are too few, it resolves with `ok: false` and takes none. */
  take(
    key: string,
    count?: number,
    options?: CallOptions,
  ): Promise<{
    /** True if the tokens were taken. */
    ok: boolean;
    /** The whole tokens that are left in the bucket. */
    remaining: number;
    /** The milliseconds until the bucket has enough tokens again; 0 if `ok` is true. */
    retryAfterMs: number;
  }>;
}

const US_PER_MS = 1000;
/** A bucket's capacity in microseconds is sent in the `ttl` field of the operation. */
const PER_MS_MAX = Math.floor(TTL_MS_MAX / US_PER_MS);

/**
 * Opens a rate limiter that admits `limit` tokens per `perMs` milliseconds for each key, across all processes.
 * @param options `timeout` and `signal` apply to every `take` that does not set its own.
 * @throws {SynodError} `ERR_SYNOD_CONFIG`: an option is not a positive integer, or the rate exceeds a million per second.
 * @example
 * const { ok, retryAfterMs } = await rateLimiter(cluster, 'api', { limit: 100, perMs: 60_000 }).take(user.id);
 */
export function rateLimiter(
  host: Host,
  name: string,
  options: { limit: number; perMs: number } & CallOptions,
): RateLimiter {
  checkOptions('rateLimiter', options);
  if (typeof name !== 'string' && typeof name !== 'number')
    throw new SynodError('ERR_SYNOD_KEY', `Invalid name: expected a string, got ${show(name)}.`);
  const limit = checkInteger('limit', options?.limit, 1);
  const perMs = checkInteger('perMs', options.perMs, 1);
  if (perMs > PER_MS_MAX) throw invalid('perMs', `at most ${PER_MS_MAX}`, perMs);
  if (limit > US_PER_MS * perMs) throw invalid('limit', `at most ${US_PER_MS * perMs} per ${perMs} ms`, limit);
  const calls = KvCalls.of(host);
  const keys = recipeKeys('rate', name);
  const defaults = limitOptions(options);
  const holdsUs = US_PER_MS * perMs;
  const eachUs = holdsUs / limit;
  return {
    async take(given, count = 1, own) {
      checkOptions('rateLimiter.take', own);
      const taking: NamedOptions | undefined = withDefaults(own, defaults);
      if (taking?.id !== undefined) checkRecipeId(taking.id);
      const next = calls.steps(limitOptions(taking));
      // Reject keys of other types. They would be converted to a string such as '[object Object]', so unrelated callers
      // would share one token bucket.
      if (!['string', 'number', 'bigint'].includes(typeof given))
        throw new SynodError('ERR_SYNOD_KEY', `Invalid key: expected a string or a number, got ${show(given)}.`);
      // Half an emoji must not fail the call, because callers admit a request that they cannot count.
      const key = `${given}`.toWellFormed();
      if (!Number.isSafeInteger(count) || count < 0 || count > limit)
        throw invalid('count', `an integer from 0 to the limit of ${limit}`, count);
      const costUs = Math.floor(count * eachUs);
      const operations = [item.take(keys.encode(key), costUs, holdsUs)];
      const { results } = await calls.atomic(keys.route(key), { operations }, taking);
      let usedUs = Number(readUtf8(results[0]?.value ?? new Uint8Array(0)));
      // The stored usage exceeds the token bucket's capacity, which happens only if a limiter with a longer `perMs`
      // wrote it. Reset the bucket to zero available tokens, so that it refills at the new rate.
      if (usedUs - costUs > holdsUs) {
        const empty = [item.delete(keys.encode(key)), item.take(keys.encode(key), holdsUs, holdsUs)];
        await calls.atomic(keys.route(key), { operations: empty }, next());
        usedUs = holdsUs + costUs;
      }
      const ok = results[0]?.status === KV_OK;
      const leftUs = holdsUs - (ok ? usedUs : usedUs - costUs);
      const retryAfterMs = ok ? 0 : Math.ceil((usedUs - holdsUs) / US_PER_MS);
      // Token costs are rounded to whole microseconds. Add one microsecond so that the rounding does not hide a
      // remaining token.
      return { ok, remaining: Math.min(limit, Math.floor((leftUs + 1) / eachUs)), retryAfterMs };
    },
  };
}
