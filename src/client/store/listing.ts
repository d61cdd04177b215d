/**
 * Lists and counts ranges. A listing merges the pages of all shards by key, and fetches a page only when one of
 * its entries is needed.
 *
 *   shard 0   a d f │ …        ─▶ a b c d …
 *   shard 1   b c g │ …
 */

import { text } from '../../api/codecs.ts';
import type { ReadOptions } from '../../api/options.ts';
import type { Routing } from '../../api/routing.ts';
import { isPromise } from '../../base/promises.ts';
import type { RangePage } from '../../machine/kv/protocol/decode.ts';
import { RANGE_COUNT, RANGE_KEYS, RANGE_REVERSE } from '../../machine/kv/protocol/layout.ts';
import type { StoreContext } from './context.ts';
import { type AnyKey, type KeyRange, keyAfter } from './keyspace.ts';
import { keysOfShards, limitOptions } from './kv-calls.ts';
import { decodeValue } from './operations.ts';
import { isRerouted, onEveryShard } from './rerouting.ts';
import type { Keys } from './types.ts';

interface Options {
  /** The timeout, signal and consistency of the queries. */
  reading: ReadOptions | undefined;
  after: AnyKey | undefined;
  limit: number;
  reverse: boolean | undefined;
  keysOnly: boolean | undefined;
}
/** Returns the options of the next query. */
type Steps = () => ReadOptions | undefined;
type Listed = { key: AnyKey; value?: unknown; revision: number };

/** The largest value that fits in the `limit` field of a range query, in which 0 means no limit. */
const LIMIT_MAX = 2 ** 31 - 1;
const SHARE_DEVIATIONS = 2;

/** Returns one routing key for each shard that may hold some of `keys`. */
export function routesOf(store: StoreContext, keys: Keys<AnyKey>, routing: Routing): string[] {
  const only = store.keys.onlyRoute(keys, routing);
  return only === undefined ? keysOfShards(routing) : [only];
}

const later = (a: Uint8Array, b: Uint8Array): Uint8Array => (Buffer.compare(a, b) < 0 ? b : a);
const earlier = (a: Uint8Array, b: Uint8Array): Uint8Array => (a.length > 0 && Buffer.compare(a, b) < 0 ? a : b);

/** Returns the part of a range that follows the key `after` in the direction of the listing. */
function rest({ from, to }: KeyRange, after: Uint8Array, isReverse: boolean): KeyRange {
  return isReverse ? { from, to: earlier(to, after) } : { from: later(from, keyAfter(after)), to };
}

const isEmpty = ({ from, to }: KeyRange): boolean => to.length > 0 && Buffer.compare(from, to) >= 0;

/**
 * The number of entries that `toArray` first asks of each shard. Keys are spread by their hash, so a shard rarely holds
 * more than its share of the first `limit` keys plus a few standard deviations. If it does, the listing starts again
 * with the whole limit, because a second query would see that shard at a later moment.
 */
function firstPageLimit(limit: number, shards: number): number {
  const share = limit / shards;
  return Math.min(limit, Math.ceil(share + SHARE_DEVIATIONS * Math.sqrt(share)) + 1);
}

/** Reads the entries of one shard for a listing, one page at a time. */
class Pages {
  readonly #store: StoreContext;
  readonly #route: string;
  readonly #options: Options;
  /** The key ranges that remain to be listed. The first is the range that the current page came from. */
  #ranges: readonly KeyRange[];
  #page: RangePage | undefined;
  taken = 0;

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

  /** Fetches up to `limit` entries, unless there are none left. */
  async fill(limit: number, next: Steps): Promise<void> {
    const store = this.#store;
    const { reverse, keysOnly } = this.#options;
    const flags = (reverse ? RANGE_REVERSE : 0) | (keysOnly ? RANGE_KEYS : 0);
    while (this.isDue) {
      const { from, to } = this.#ranges[0];
      const asked = { from, to, limit: limit > LIMIT_MAX ? 0 : limit, flags };
      const page = await store.calls.page(this.#route, asked, store.reading(next()));
      if (page.isAtEnd) this.#ranges = this.#ranges.slice(1);
      else this.#page = page;
    }
  }

  /** The current page, positioned at the next entry. Undefined if no page is loaded, as at the end of the listing. */
  get head(): RangePage | undefined {
    return this.#page;
  }

  take(): void {
    const page = this.#page as RangePage;
    this.taken += 1;
    if (page.isLast) this.#leave(page);
    else page.next();
  }

  #leave(page: RangePage): void {
    const ranges = this.#ranges;
    const { reverse = false } = this.#options;
    this.#ranges = page.hasMore ? ranges.with(0, rest(ranges[0], page.key, reverse)) : ranges.slice(1);
    this.#page = undefined;
  }
}

/**
 * Merges the entries of all shards in key order, through a tournament tree. Only fetching a page is asynchronous;
 * taking an entry is not.
 */
class Merged {
  readonly routing: Routing;
  readonly #store: StoreContext;
  readonly #shards: readonly Pages[];
  readonly #isReverse: boolean;
  readonly #isKeysOnly: boolean;
  /**
   * Node `i` holds the number of the shard that wins among its children `2i` and `2i + 1`. The leaves follow the inner
   * nodes, and node 1 is the root. It is empty until the first pages have arrived.
   */
  readonly #tree: number[] = [];

  private constructor(store: StoreContext, shards: readonly Pages[], options: Options, routing: Routing) {
    this.routing = routing;
    this.#store = store;
    this.#shards = shards;
    this.#isReverse = options.reverse === true;
    this.#isKeysOnly = options.keysOnly === true;
  }

  static open(store: StoreContext, wanted: Keys<AnyKey>, options: Options, next: Steps): Merged | Promise<Merged> {
    const { reverse = false, after } = options;
    const { keys } = store;
    const all = keys.ranges(wanted);
    const remaining = after === undefined ? all : all.map((range) => rest(range, keys.encode(after), reverse));
    const ranges = (reverse ? remaining.reverse() : remaining).filter((range) => !isEmpty(range));
    const merge = (routing: Routing): Merged => {
      const shards = routesOf(store, wanted, routing).map((route) => new Pages(store, route, ranges, options));
      return new Merged(store, shards, options, routing);
    };
    const routing = store.calls.routing(next());
    return isPromise(routing) ? routing.then(merge) : merge(routing);
  }

  /**
   * Fetches the next page of every shard whose current page is used up. Returns undefined if no shard needs a page.
   *
   * @param left The number of entries that the listing may still deliver.
   * @param share The number of entries that each shard is first asked for.
   */
  fill(left: number, next: Steps, share = left): Promise<unknown> | undefined {
    const shards = this.#shards;
    if (this.#tree.length === 0 && shards.length > 1)
      return Promise.all(shards.map((pages) => pages.fill(share, next)));
    const taken = shards[this.#tree.length === 0 ? 0 : this.#tree[1]];
    return taken.isDue ? taken.fill(left, next) : undefined;
  }

  get shardCount(): number {
    return this.#shards.length;
  }

  /** True if the shard whose entry was taken last has delivered exactly `share` entries, and may have more. */
  hasUsedUp(share: number): boolean {
    const pages = this.#shards[this.#tree[1]];
    return pages.isDue && pages.taken === share;
  }

  /** Plays all matches at first, and later only those of the shard whose entry was taken last. */
  #winner(): Pages {
    const { length } = this.#shards;
    if (this.#tree.length > 0) for (let node = (length + this.#tree[1]) >> 1; node > 0; node >>= 1) this.#play(node);
    else {
      for (let node = 0; node < 2 * length; node++) this.#tree.push(node - length);
      for (let node = length - 1; node > 0; node--) this.#play(node);
    }
    return this.#shards[this.#tree[1]];
  }

  #play(node: number): void {
    const tree = this.#tree;
    const left = tree[2 * node];
    const right = tree[2 * node + 1];
    tree[node] = this.#isBefore(this.#shards[right].head, this.#shards[left].head) ? right : left;
  }

  take(): Listed | undefined {
    const first = this.#winner();
    if (first.head === undefined) return undefined;
    const { keys } = this.#store;
    const head = first.head;
    const key = keys.ofText === undefined ? keys.decode(head.key) : keys.ofText(head.keyText);
    const { revision } = head;
    const entry = this.#isKeysOnly ? { key, revision } : { key, value: this.#valueOf(key, head), revision };
    first.take();
    return entry;
  }

  #valueOf(key: AnyKey, page: RangePage): unknown {
    return this.#store.codecOf(key) === text ? page.valueText : decodeValue(this.#store, key, page.value);
  }

  #isBefore(head: RangePage | undefined, other: RangePage | undefined): boolean {
    if (head === undefined || other === undefined) return other === undefined;
    const order = head.compare(other);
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

  /** The timeout applies to each page, because the loop's own time must not count. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Listed> {
    const next = () => this.#options.reading;
    const { host } = this.#store.calls;
    let merged = await this.#open(undefined, next);
    let last: Listed | undefined;
    for (let left = this.#options.limit; left > 0; left--) {
      for (let pages = merged.fill(left, next); pages !== undefined; pages = merged.fill(left, next)) {
        await pages;
        if (!isRerouted(host, merged.routing)) break;
        merged = await this.#open(last, next);
      }
      last = merged.take();
      if (last === undefined) return;
      yield last;
    }
  }

  /** Starts the listing. If the shard count changes, it starts again after `last`, the entry most recently delivered. */
  #open(last: Listed | undefined, next: Steps): Merged | Promise<Merged> {
    const options = last === undefined ? this.#options : { ...this.#options, after: last.key };
    return Merged.open(this.#store, this.#keys, options, next);
  }

  async toArray(): Promise<Listed[]> {
    const { calls } = this.#store;
    const next = calls.steps(this.#options.reading);
    const opened = this.#open(undefined, next);
    let merged = isPromise(opened) ? await opened : opened;
    const { limit } = this.#options;
    let share = firstPageLimit(limit, merged.shardCount);
    const entries: Listed[] = [];
    while (entries.length < limit) {
      if (entries.length > 0 && merged.hasUsedUp(share)) {
        entries.length = 0;
        share = limit;
        merged = await this.#open(undefined, next);
      }
      const left = limit - entries.length;
      for (let pages = merged.fill(left, next, share); pages !== undefined; pages = merged.fill(left, next)) {
        await pages;
        if (!isRerouted(calls.host, merged.routing)) break;
        merged = await this.#open(entries.at(-1), next);
      }
      const entry = merged.take();
      if (entry === undefined) break;
      entries.push(entry);
    }
    return entries;
  }
}

export function countKeys(store: StoreContext, keys: Keys<AnyKey>, options?: ReadOptions): Promise<number> {
  const { calls } = store;
  const ranges = store.keys.ranges(keys);
  const next = calls.steps(store.reading(options));
  const count = async (routing: Routing): Promise<number> => {
    const step = next();
    const pages = routesOf(store, keys, routing).flatMap((route) =>
      ranges.map((range) => calls.range(route, { ...range, flags: RANGE_COUNT }, step)),
    );
    return (await Promise.all(pages)).reduce((sum, page) => sum + page.count, 0);
  };
  return onEveryShard(calls, count, limitOptions(options));
}
