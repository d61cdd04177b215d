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
import type { RangePage } from '../../machine/kv/protocol/decode.ts';
import { RANGE_COUNT, RANGE_KEYS, RANGE_REVERSE } from '../../machine/kv/protocol/layout.ts';
import type { StoreContext } from './context.ts';
import { type AnyKey, type KeyRange, keyAfter } from './keyspace.ts';
import { keysOfShards, limitOptions } from './kv-calls.ts';
import { decodeValue } from './operations.ts';
import { isRerouted, onEveryShard } from './rerouting.ts';
import type { Keys, ListOptions } from './types.ts';

type Options = Omit<ListOptions<AnyKey>, 'after'> & { after: AnyKey | undefined; limit: number; keysOnly?: boolean };
/** Returns the options of the next query. */
type Steps = () => ReadOptions | undefined;
type Listed = { key: AnyKey; value?: unknown; revision: number };

/** The largest value that fits in the `limit` field of a range query, in which 0 means no limit. */
const LIMIT_MAX = 2 ** 31 - 1;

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

  async fill(next: Steps): Promise<void> {
    while (this.isDue) await this.#fetch(next());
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

  async #fetch(options: ReadOptions | undefined): Promise<void> {
    const { limit, reverse = false } = this.#options;
    const asked = {
      ...(this.#ranges[0] as KeyRange),
      limit: limit > LIMIT_MAX ? 0 : limit,
      flags: (reverse ? RANGE_REVERSE : 0) | (this.#options.keysOnly ? RANGE_KEYS : 0),
    };
    const page = await this.#store.calls.page(this.#route, asked, this.#store.reading(options));
    if (page.isAtEnd) this.#ranges = this.#ranges.slice(1);
    else this.#page = page;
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
  #tree = new Int32Array(0);

  private constructor(store: StoreContext, shards: readonly Pages[], options: Options, routing: Routing) {
    this.routing = routing;
    this.#store = store;
    this.#shards = shards;
    this.#isReverse = options.reverse === true;
    this.#isKeysOnly = options.keysOnly === true;
  }

  static async open(store: StoreContext, wanted: Keys<AnyKey>, options: Options, next: Steps): Promise<Merged> {
    const { reverse = false, after } = options;
    const { keys } = store;
    const all = keys.ranges(wanted);
    const remaining = after === undefined ? all : all.map((range) => rest(range, keys.encode(after), reverse));
    const ranges = (reverse ? remaining.reverse() : remaining).filter((range) => !isEmpty(range));
    const routing = await store.calls.routing(next());
    const shards = routesOf(store, wanted, routing).map((route) => new Pages(store, route, ranges, options));
    return new Merged(store, shards, options, routing);
  }

  /** Fetches the next page of every shard whose current page is used up. Returns undefined if no shard needs a page. */
  fill(next: Steps): Promise<unknown> | undefined {
    if (this.#tree.length === 0) return Promise.all(this.#shards.map((pages) => pages.fill(next)));
    const taken = this.#shards[this.#tree[1]];
    return taken.isDue ? taken.fill(next) : undefined;
  }

  /** Plays all matches at first, and later only those of the shard whose entry was taken last. */
  #winner(): Pages {
    const { length } = this.#shards;
    if (this.#tree.length > 0) for (let node = (length + this.#tree[1]) >> 1; node > 0; node >>= 1) this.#play(node);
    else {
      this.#tree = Int32Array.from({ length: 2 * length }, (_, node) => node - length);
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
    const options = this.#readOptions();
    const next = () => options;
    let merged = await Merged.open(this.#store, this.#keys, this.#options, next);
    let last: Listed | undefined;
    for (let left = this.#options.limit; left > 0; left--) {
      const pages = merged.fill(next);
      if (pages !== undefined) merged = await this.#filled(merged, pages, last, next);
      last = merged.take();
      if (last === undefined) return;
      yield last;
    }
  }

  #readOptions(): ReadOptions {
    const { consistency } = this.#options;
    return { ...limitOptions(this.#options), ...(consistency === undefined ? {} : { consistency }) };
  }

  /**
   * Waits for the pages that are being fetched. If the shard count has changed meanwhile, returns a new listing over
   * the new shards that continues after `last`, the entry most recently delivered.
   */
  async #filled(merged: Merged, pages: unknown, last: Listed | undefined, next: Steps): Promise<Merged> {
    await pages;
    if (!isRerouted(this.#store.calls.host, merged.routing)) return merged;
    const options = { ...this.#options, ...(last && { after: last.key }) };
    const reopened = await Merged.open(this.#store, this.#keys, options, next);
    return this.#filled(reopened, reopened.fill(next), last, next);
  }

  async toArray(): Promise<Listed[]> {
    const next = this.#store.calls.steps(this.#readOptions());
    let merged = await Merged.open(this.#store, this.#keys, this.#options, next);
    const { limit } = this.#options;
    const entries: Listed[] = [];
    while (entries.length < limit) {
      const pages = merged.fill(next);
      if (pages !== undefined) merged = await this.#filled(merged, pages, entries.at(-1), next);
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
