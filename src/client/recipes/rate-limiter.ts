/** A token bucket per key, shared by all processes. It refills steadily in log time, and each call is one command. */

import type { ProposeOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { item } from '../../machine/kv/protocol/encode.ts';
import { KV_OK } from '../../machine/kv/protocol/single-key.ts';
import { checkOptions } from '../store/check-options.ts';
import { recipeKeys } from '../store/keyspace.ts';
import { type Host, KvCalls } from '../store/kv-calls.ts';

export interface RateLimiter {
  /** Takes `count` tokens (default 1). If there are too few, it resolves with `ok: false` and takes none. */
  take(
    key: string,
    count?: number,
    options?: ProposeOptions,
  ): Promise<{ ok: boolean; remaining: number; retryAfterMs: number }>;
}

const US_PER_MS = 1000;

export function rateLimiter(host: Host, name: string, options: { limit: number; perMs: number }): RateLimiter {
  checkOptions('rateLimiter', options);
  const { limit, perMs } = options;
  const areCounts = Number.isSafeInteger(limit) && limit > 0 && Number.isSafeInteger(perMs) && perMs > 0;
  if (!areCounts || limit > US_PER_MS * perMs)
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      'limit and perMs are whole numbers from 1 on, and a microsecond has one at most.',
    );
  const calls = KvCalls.of(host);
  const keys = recipeKeys('rate', name);
  const holdsUs = US_PER_MS * perMs;
  const eachUs = holdsUs / limit;
  return {
    async take(key, count = 1, calling) {
      checkOptions('rateLimiter.take', calling);
      if (!Number.isSafeInteger(count) || count < 0 || count > limit)
        throw new SynodError('ERR_SYNOD_CONFIG', `From 0 to ${limit} can be taken at once, not ${count}.`);
      const costUs = Math.floor(count * eachUs);
      const operations = [item.take(keys.encode(key), costUs, holdsUs)];
      const { results } = await calls.atomic(keys.route(key), { operations }, calling);
      const usedUs = Number(new TextDecoder().decode(results[0]?.value));
      const ok = results[0]?.status === KV_OK;
      const leftUs = holdsUs - (ok ? usedUs : usedUs - costUs);
      const retryAfterMs = ok ? 0 : Math.ceil((usedUs - holdsUs) / US_PER_MS);
      // The cost of a token is rounded down, so a whole token may be one microsecond short.
      return { ok, remaining: Math.min(limit, Math.floor((leftUs + 1) / eachUs)), retryAfterMs };
    },
  };
}
