/**
 * Lists, counts and clears ranges. A listing merges the pages of all shards by key, and fetches a page only when one of
 * its entries is needed.
 *
 *   shard 0   a d f │ …        ─▶ a b c d …
 *   shard 1   b c g │ …
 */

import { text } from '../../api/codecs.ts';
import type { ReadOptions } from '../../api/options.ts';
import type { Routing } from '../../api/routing.ts';
import type { RangePage } from '../../machine/kv/protocol/decode.ts';
import { item } from '../../machine/kv/protocol/encode.ts';
import { RANGE_COUNT, RANGE_KEYS, RANGE_REVERSE } from '../../machine/kv/protocol/layout.ts';
import type { StoreContext } from './context.ts';
import type { AnyKey, KeyRange } from './keyspace.ts';
import { keysOfShards } from './kv-calls.ts';
import { calling, decodeValue, guardOf, routingFor, sameShard } from './operations.ts';
import { isRerouted, onEveryShard } from './rerouting.ts';
import type { GuardOptions, Keys, ListOptions } from './types.ts';

type Options = ListOptions<AnyKey> & { keysOnly?: boolean };
type Listed = { key: AnyKey; value?: unknown; revision: number };

/** The largest value that fits in the `limit` field of a range query. */
const LIMIT_MAX = 2 ** 31 - 1;

/** Returns one routing key for each shard that may hold some of `keys`. */
export async function routesOf(store: StoreContext, keys: Keys<AnyKey>, options?: ReadOptions): Promise<string[]> {
  const routing = await routingFor(store.calls, options);
  const only = store.keys.onlyRoute(keys, routing);
  return only === undefined ? keysOfShards(routing) : [only];
}

/** Returns the smallest key that sorts after `key`, which is `key` followed by a zero byte. */
export const behindKey = (key: Uint8Array): Uint8Array => {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
};

const later = (a: Uint8Array, b: Uint8Array): Uint8Array => (Buffer.compare(a, b) < 0 ? b : a);
const earlier = (a: Uint8Array, b: Uint8Array): Uint8Array => (a.length > 0 && Buffer.compare(a, b) < 0 ? a : b);

/** Returns the part of a range that follows the key `after` in the direction of the listing. */
function rest({ from, to }: KeyRange, after: Uint8Array, isReverse: boolean): KeyRange {
  return isReverse ? { from, to: earlier(to, after) } : { from: later(from, behindKey(after)), to };
}

const isEmpty = ({ from, to }: KeyRange): boolean => to.length > 0 && Buffer.compare(from, to) >= 0;

/** Reads the entries of one shard for a listing, one page at a time. */
class Pages {
  readonly #store: StoreContext;
  readonly #route: string;
  readonly #options: Options;
  /** The key ranges that remain to be listed. The first is the range that the current page came from. */
  #ranges: readonly KeyRange[];
  #page: RangePage | undefined;

  constructor(store: StoreContext, route: string, ranges: readonly KeyRange[], options: Options) {
    this.#store = store;
    this.#route = route;
    this.#ranges = ranges;
    this.#options = options;
  }

  /** True if another page must be fetched from the shard before the next entry can be read. */
  get isDue(): boolean {
    return this.#page === undefined && this.#ranges.length > 0;
  }

  async fill(): Promise<void> {
    while (this.isDue) await this.#fetch();
  }

  /** The current page, positioned at the next entry. Undefined if no page is loaded, as at the end of the listing. */
  get head(): RangePage | undefined {
    return this.#page;
  }

  take(): void {
    const page = this.#page as RangePage;
    if (page.isLast) this.#leave(page);
    else page.next();
  }

  #leave(page: RangePage): void {
    const [range, ...others] = this.#ranges as [KeyRange, ...KeyRange[]];
    const { reverse = false } = this.#options;
    this.#ranges = page.hasMore ? [rest(range, page.key, reverse), ...others] : others;
    this.#page = undefined;
  }

  async #fetch(): Promise<void> {
    const { limit = 0, reverse = false, consistency } = this.#options;
    const options = { ...calling(this.#options), ...(consistency === undefined ? {} : { consistency }) };
    const asked = {
      ...(this.#ranges[0] as KeyRange),
      limit: Math.min(limit, LIMIT_MAX),
      flags: (reverse ? RANGE_REVERSE : 0) | (this.#options.keysOnly ? RANGE_KEYS : 0),
    };
    const page = await this.#store.calls.page(this.#route, asked, this.#store.reading(options));
    if (page.isAtEnd) this.#ranges = this.#ranges.slice(1);
    else this.#page = page;
  }
}

/** Merges the entries of all shards in key order. Only fetching a page is asynchronous; taking an entry is not. */
class Merged {
  readonly routing: Routing;
  readonly #store: StoreContext;
  readonly #shards: readonly Pages[];
  readonly #isReverse: boolean;
  readonly #isKeysOnly: boolean;

  private constructor(store: StoreContext, shards: readonly Pages[], options: Options, routing: Routing) {
    this.routing = routing;
    this.#store = store;
    this.#shards = shards;
    this.#isReverse = options.reverse === true;
    this.#isKeysOnly = options.keysOnly === true;
  }

  static async open(store: StoreContext, wanted: Keys<AnyKey>, options: Options): Promise<Merged> {
    const { reverse = false, after } = options;
    const { keys } = store;
    const all = keys.ranges(wanted);
    const behind = after === undefined ? all : all.map((range) => rest(range, keys.encode(after), reverse));
    const ranges = (reverse ? behind.reverse() : behind).filter((range) => !isEmpty(range));
    const routing = await routingFor(store.calls, options);
    const routes = await routesOf(store, wanted, options);
    const shards = routes.map((route) => new Pages(store, route, ranges, options));
    return new Merged(store, shards, options, routing);
  }

  /** Fetches the next page of every shard whose current page is used up. Returns undefined if no shard needs a page. */
  fill(): Promise<unknown> | undefined {
    if (!this.#shards.some(({ isDue }) => isDue)) return undefined;
    return Promise.all(this.#shards.map((pages) => pages.fill()));
  }

  take(): Listed | undefined {
    let first: Pages | undefined;
    for (const pages of this.#shards) if (pages.head !== undefined && this.#isBefore(pages, first)) first = pages;
    if (first === undefined) return undefined;
    const { keys } = this.#store;
    const head = first.head as RangePage;
    const key = keys.ofText === undefined ? keys.decode(head.key) : keys.ofText(head.keyText);
    const { revision } = head;
    const entry = this.#isKeysOnly ? { key, revision } : { key, value: this.#valueOf(key, head), revision };
    first.take();
    return entry;
  }

  #valueOf(key: AnyKey, page: RangePage): unknown {
    return this.#store.codecOf(key) === text ? page.valueText : decodeValue(this.#store, key, page.value);
  }

  #isBefore({ head }: Pages, other: Pages | undefined): boolean {
    if (other === undefined) return true;
    const order = (head as RangePage).compare(other.head as RangePage);
    return this.#isReverse ? order > 0 : order < 0;
  }
}

export class MergedListing implements AsyncIterable<Listed> {
  readonly #store: StoreContext;
  readonly #keys: Keys<AnyKey>;
  readonly #options: Options;

  constructor(store: StoreContext, keys: Keys<AnyKey>, options: Options) {
    this.#store = store;
    this.#keys = keys;
    this.#options = options;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Listed> {
    let merged = await Merged.open(this.#store, this.#keys, this.#options);
    let last: Listed | undefined;
    for (let left = this.#options.limit ?? Number.POSITIVE_INFINITY; left > 0; left--) {
      const pages = merged.fill();
      if (pages !== undefined) merged = await this.#filled(merged, pages, last);
      last = merged.take();
      if (last === undefined) return;
      yield last;
    }
  }

  /**
   * Waits for the pages that are being fetched. If the shard count has changed meanwhile, returns a new listing over
   * the new shards that continues after `last`, the entry most recently delivered.
   */
  async #filled(merged: Merged, pages: Promise<unknown> | undefined, last: Listed | undefined): Promise<Merged> {
    await pages;
    if (!isRerouted(this.#store.calls.host, merged.routing)) return merged;
    const next = await Merged.open(this.#store, this.#keys, { ...this.#options, ...(last && { after: last.key }) });
    return this.#filled(next, next.fill(), last);
  }

  async toArray(): Promise<Listed[]> {
    let merged = await Merged.open(this.#store, this.#keys, this.#options);
    const { limit = Number.POSITIVE_INFINITY } = this.#options;
    const entries: Listed[] = [];
    while (entries.length < limit) {
      const pages = merged.fill();
      if (pages !== undefined) merged = await this.#filled(merged, pages, entries.at(-1));
      const entry = merged.take();
      if (entry === undefined) break;
      entries.push(entry);
    }
    return entries;
  }
}

export function countKeys(store: StoreContext, keys: Keys<AnyKey>, options?: ReadOptions): Promise<number> {
  return onEveryShard(store.calls, () => countInShards(store, keys, options), calling(options));
}

async function countInShards(store: StoreContext, keys: Keys<AnyKey>, options?: ReadOptions): Promise<number> {
  const routes = await routesOf(store, keys, options);
  const asked = routes.flatMap((route) => store.keys.ranges(keys).map((range) => ({ route, range })));
  const pages = await Promise.all(
    asked.map(({ route, range }) => store.calls.range(route, { ...range, flags: RANGE_COUNT }, store.reading(options))),
  );
  return pages.reduce((sum, { count }) => sum + count, 0);
}

export async function clearKeys(store: StoreContext, keys: Keys<AnyKey>, options?: GuardOptions): Promise<number> {
  const cleared = { count: 0 };
  await onEveryShard(store.calls, () => clearShards(store, keys, cleared, options), calling(options));
  return cleared.count;
}

async function clearShards(
  store: StoreContext,
  keys: Keys<AnyKey>,
  cleared: { count: number },
  options?: GuardOptions,
) {
  const routes = await routesOf(store, keys, options);
  const guard = guardOf(options ?? {});
  // A lock can protect writes only in its own shard. Verify that every affected shard is the lock's shard before
  // anything is deleted.
  if (guard !== undefined) for (const route of routes) sameShard(await store.calls.host.routing, route, guard.route);
  const ranges = store.keys.ranges(keys);
  await Promise.all(
    routes.map(async (route) => {
      for (const { from, to } of ranges) {
        for (let next: Uint8Array | undefined = from; next !== undefined; ) {
          const { results } = await store.guarded(route, { checks: [], operations: [item.clear(next, to)] }, options);
          cleared.count += results[0]?.revision ?? 0;
          next = results[0]?.value.length ? results[0].value : undefined;
        }
      }
    }),
  );
}
