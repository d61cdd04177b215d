/** Some keys of a store, as the source of a listing or a count (listing). */

import { text } from '../api/codecs/codecs.ts';
import type { ReadOptions } from '../api/options.ts';
import type { Routing } from '../api/routing.ts';
import type { RangePage } from '../wire/kv/decode.ts';
import { RANGE_COUNT, RANGE_KEYS } from '../wire/kv/layout.ts';
import type { StoreContext } from './context.ts';
import type { AnyKey, KeyRange } from './keyspace.ts';
import { type AskedRange, type KvCalls, keysOfShards } from './kv-calls.ts';
import { isEmpty, type RangeSource, rest, type ShardReader } from './listing.ts';
import { visibleRanges } from './machine-values.ts';
import { decodeValue } from './operations.ts';
import type { Keys } from './types.ts';

export type Listed = { key: AnyKey; value?: unknown; revision: number };

interface Selection {
  after?: AnyKey | undefined;
  isReverse?: boolean;
  isKeysOnly?: boolean;
}

/** Returns one routing key for each shard that may hold some of `keys`. */
export function routesOf(store: StoreContext, keys: Keys<AnyKey>, routing: Routing): string[] {
  const only = store.keys.onlyRoute(keys, routing);
  return only === undefined ? keysOfShards(routing) : [only];
}

class KeyReader implements ShardReader {
  readonly skipped = 0;
  readonly #calls: KvCalls;
  readonly #route: string;
  readonly #flags: number;

  constructor(calls: KvCalls, route: string, flags: number) {
    this.#calls = calls;
    this.#route = route;
    this.#flags = flags;
  }

  page({ from, to, limit = 0, flags = 0 }: AskedRange, options: ReadOptions | undefined): Promise<RangePage> {
    return this.#calls.page(this.#route, { from, to, limit, flags: flags | this.#flags }, options);
  }

  async count(range: KeyRange, options: ReadOptions | undefined): Promise<number> {
    return (await this.#calls.range(this.#route, { ...range, flags: RANGE_COUNT }, options)).count;
  }
}

/** Decodes the key of a page's current entry. */
export const keyIn = (page: RangePage, { keys }: StoreContext): AnyKey =>
  keys.ofText === undefined ? keys.decode(page.key) : keys.ofText(page.keyText);

export const valueIn = (page: RangePage, store: StoreContext, key: AnyKey): unknown =>
  store.codecOf(key) === text ? page.valueText : decodeValue(store, key, page.value);

export class KeySource implements RangeSource<Listed> {
  readonly calls: KvCalls;
  readonly canPeek = true;
  readonly #store: StoreContext;
  readonly #keys: Keys<AnyKey>;
  readonly #selection: Selection;

  constructor(store: StoreContext, keys: Keys<AnyKey>, selection: Selection = {}) {
    this.calls = store.calls;
    this.#store = store;
    this.#keys = keys;
    this.#selection = selection;
  }

  /** It throws for an invalid key, which a listing reports when it is read. */
  get ranges(): KeyRange[] {
    const { keys } = this.#store;
    const { after, isReverse = false } = this.#selection;
    const all = keys.ranges(this.#keys);
    const remaining = after === undefined ? all : all.map((range) => rest(range, keys.encode(after), isReverse));
    return remaining.filter((range) => !isEmpty(range));
  }

  visible(ranges: readonly KeyRange[], routing: Routing): readonly KeyRange[] {
    return visibleRanges(this.#store, ranges, routing);
  }

  shards(routing: Routing): ShardReader[] {
    const { calls } = this;
    const keysFlag = this.#selection.isKeysOnly === true ? RANGE_KEYS : 0;
    return routesOf(this.#store, this.#keys, routing).map((route) => new KeyReader(calls, route, keysFlag));
  }

  read(page: RangePage): Listed {
    const store = this.#store;
    const key = keyIn(page, store);
    const { revision } = page;
    if (this.#selection.isKeysOnly === true) return { key, revision };
    return { key, value: valueIn(page, store, key), revision };
  }

  keyOf({ key }: Listed): Uint8Array {
    return this.#store.keys.encode(key);
  }
}
