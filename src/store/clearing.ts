/** Deletes a range of keys, with up to 1,000 keys per command. */

import { SynodError } from '../base/errors.ts';
import { plural } from '../base/plural.ts';
import { item } from '../wire/kv/encode.ts';
import type { StoreContext } from './context.ts';
import { routesOf } from './key-source.ts';
import type { AnyKey, KeyRange } from './keyspace.ts';
import { visibleRanges } from './machine-values.ts';
import { guardOf, sameShard } from './operations.ts';
import { isRerouted } from './rerouting.ts';
import type { GuardOptions, Keys } from './types.ts';

/** The first command for each shard takes its place among the handle's writes during this call. */
export async function clearKeys(store: StoreContext, keys: Keys<AnyKey>, options?: GuardOptions): Promise<number> {
  const { calls } = store;
  const guard = guardOf(options ?? {});
  const ranges = store.keys.ranges(keys);
  const next = calls.steps(options);
  let count = 0;

  async function clearShard(route: string, visible: readonly KeyRange[]): Promise<void> {
    for (let left = visible; left.length > 0;) {
      const operations = left.map(({ from, to }) => item.clear(from, to));
      const { results } = await store.guarded(route, { checks: [], operations }, next());
      for (const { revision: deleted } of results) count += deleted;
      left = left.flatMap(({ to }, i): KeyRange[] => (results[i].value.length ? [{ from: results[i].value, to }] : []));
    }
  }

  /** True if a command of a pass that was repeated under a new routing may have deleted keys. */
  let isUncertain = false;

  async function clearAll(): Promise<void> {
    for (;;) {
      const [routing, outcomes] = await calls.inOrder((current) => {
        const visible = visibleRanges(store, ranges, current);
        const routes = routesOf(store, keys, current);
        // A lock can protect writes only in its own shard, which is checked for all shards before anything is deleted.
        if (guard !== undefined) for (const route of routes) sameShard(current, route, guard.route);
        return Promise.all([current, Promise.allSettled(routes.map((route) => clearShard(route, visible)))]);
      }, next());
      const errors = outcomes.flatMap((outcome) =>
        outcome.status === 'rejected' ? [outcome.reason as SynodError] : [],
      );
      const unknown = errors.find(({ code }) => code === 'ERR_SYNOD_OUTCOME_UNKNOWN');
      if (isRerouted(calls.host, routing)) isUncertain ||= unknown !== undefined;
      else if (errors.length === 0) return;
      else throw unknown ?? errors[0];
    }
  }

  try {
    await clearAll();
    return count;
  } catch (error) {
    const cause = error as SynodError;
    if ((count === 0 && !isUncertain) || cause.code === 'ERR_SYNOD_LOST') throw cause;
    const message = `clear stopped with ${cause.code} after it had deleted ${plural(count, 'key')}${isUncertain ? ' or more' : ''}. Call it again.`;
    throw new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', message, { cause });
  }
}
