/**
 * Lists and counts ranges of a store's keys or of an index's entries. A listing merges the pages of all shards by key,
 * and fetches a page only when one of its entries is needed.
 *
 *   shard 0   a d f │ …        ─▶ a b c d …
 *   shard 1   b c g │ …
 */

import type { ReadOptions } from '../api/options.ts';
import type { Routing } from '../api/routing.ts';
import { isPromise } from '../base/promises.ts';
import type { RangePage } from '../wire/kv/decode.ts';
import { RANGE_PEEK, RANGE_REVERSE } from '../wire/kv/layout.ts';
import { type KeyRange, keyAfter } from './keyspace.ts';
import { type AskedRange, type KvCalls, limitOptions } from './kv-calls.ts';
import { isRerouted, onEveryShard } from './rerouting.ts';

export interface AskedPage extends AskedRange {
  /** The shard may skip up to this many entries before the page. The listing skips the others itself. */
  offset?: number;
}

export interface ShardReader {
  /** The number of entries that the shard has skipped before its pages. */
  skipped: number;
  page(asked: AskedPage, options: ReadOptions | undefined): Promise<RangePage>;
  count(range: KeyRange, options: ReadOptions | undefined): Promise<number>;
}

/** What a listing or a count reads. */
export interface RangeSource<Entry> {
  readonly calls: Pick<KvCalls, 'host' | 'routing' | 'steps'>;
  /** In ascending order. */
  readonly ranges: readonly KeyRange[];
  /** True if its shards understand RANGE_PEEK. */
  readonly canPeek?: boolean;
  /** Returns the parts of `ranges` that may be read, if that depends on the cluster. */
  visible?(ranges: readonly KeyRange[], routing: Routing): readonly KeyRange[];
  /** Returns the shards that may hold entries. Each is asked once before any is asked again. */
  shards(routing: Routing): ShardReader[];
  /** Decodes the current entry of a page. */
  read(page: RangePage): Entry;
  /** Returns the bytes by which an entry sorts. */
  keyOf(entry: Entry): Uint8Array;
}

interface Options {
  /** The timeout, signal and consistency of the queries. */
  reading: ReadOptions | undefined;
  offset: number;
  limit: number;
  isReverse: boolean;
}
/** Returns the options of the next query. */
type Steps = () => ReadOptions | undefined;

/** The largest value that fits in the `limit` field of a range query, in which 0 means no limit. */
const LIMIT_MAX = 2 ** 31 - 1;

const later = (a: Uint8Array, b: Uint8Array): Uint8Array => (Buffer.compare(a, b) < 0 ? b : a);
const earlier = (a: Uint8Array, b: Uint8Array): Uint8Array => (a.length > 0 && Buffer.compare(a, b) < 0 ? a : b);

/** Returns the part of a range that follows the key `after` in the direction of the listing. */
export function rest({ from, to }: KeyRange, after: Uint8Array, isReverse: boolean): KeyRange {
  return isReverse ? { from, to: earlier(to, after) } : { from: later(from, keyAfter(after)), to };
}

export const isEmpty = ({ from, to }: KeyRange): boolean => to.length > 0 && Buffer.compare(from, to) >= 0;

/**
 * The number of entries that `toArray` first asks of each shard. Keys are spread by their hash, so a shard rarely holds
 * more than its share of the first `limit` keys plus a few standard deviations. If it does, the listing starts again
 * with the whole limit, because a second query would see that shard at a later moment.
 */
function firstPageLimit(limit: number, shards: number): number {
  const share = limit / shards;
  // The fullest of more shards deviates further. The last term matters for small shares, whose distribution is skewed.
  const deviations = Math.sqrt(2 * Math.log(2 * shards));
  return Math.min(limit, Math.ceil(share + deviations * Math.sqrt(share) + deviations ** 2 / 6));
}

/** Reads the entries of one shard for a listing, one page at a time. */
class Pages {
  readonly #shard: ShardReader;
  readonly #isReverse: boolean;
  /** The key ranges that remain to be listed. The first is the range that the current page came from. */
  #ranges: readonly KeyRange[];
  #page: RangePage | undefined;
  taken = 0;
  isPeeking = false;

  constructor(shard: ShardReader, ranges: readonly KeyRange[], isReverse: boolean) {
    this.#shard = shard;
    this.#ranges = ranges;
    this.#isReverse = isReverse;
  }

  /** True if another page must be fetched from the shard before the next entry can be read. */
  get isDue(): boolean {
    return this.#page === undefined && this.#ranges.length > 0;
  }

  get skipped(): number {
    return this.#shard.skipped;
  }

  /** Advances by up to `count` entries, unless there are none left. The shard may skip the first `offset` of them. */
  async fill(count: number, next: Steps, offset = 0): Promise<void> {
    while (this.isDue) this.accept(await this.ask(count, next(), offset));
  }

  /** Fetches a page, which must be due. */
  ask(count: number, options: ReadOptions | undefined, offset = 0): Promise<RangePage> {
    const { from, to } = this.#ranges[0];
    const flags = (this.#isReverse ? RANGE_REVERSE : 0) | (this.isPeeking ? RANGE_PEEK : 0);
    const limit = count - offset > LIMIT_MAX ? 0 : count - offset;
    return this.#shard.page({ from, to, offset: Math.max(0, offset - this.skipped), limit, flags }, options);
  }

  accept(page: RangePage): void {
    if (page.isAtEnd) this.#ranges = this.#ranges.slice(1);
    else this.#page = page;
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

  /** Drops a page that does not complete its range, so that a full one begins with the same entry. */
  endPeeking(): void {
    this.isPeeking = false;
    const page = this.#page;
    if (page?.hasMore !== true) return;
    const { from, to } = this.#ranges[0];
    this.#ranges = this.#ranges.with(0, this.#isReverse ? { from, to: keyAfter(page.key) } : { from: page.key, to });
    this.#page = undefined;
  }

  #leave(page: RangePage): void {
    const ranges = this.#ranges;
    this.#ranges = page.hasMore ? ranges.with(0, rest(ranges[0], page.key, this.#isReverse)) : ranges.slice(1);
    this.#page = undefined;
  }
}

/**
 * Merges the entries of all shards in key order, through a tournament tree. Only fetching a page is asynchronous;
 * taking an entry is not.
 */
class Merged<Entry> {
  readonly routing: Routing;
  readonly #source: RangeSource<Entry>;
  readonly #shards: readonly Pages[];
  readonly #isReverse: boolean;
  /** The number of entries that precede the result. */
  readonly #offset: number;
  #taken = 0;
  #isStarted = false;
  /**
   * Node `i` holds the number of the shard that wins among its children `2i` and `2i + 1`. The leaves follow the inner
   * nodes, and node 1 is the root. It is empty until the first pages have arrived.
   */
  readonly #tree: number[] = [];

  constructor(source: RangeSource<Entry>, ranges: readonly KeyRange[], options: Options, routing: Routing) {
    this.routing = routing;
    this.#source = source;
    this.#shards = source.shards(routing).map((shard) => new Pages(shard, ranges, options.isReverse));
    this.#isReverse = options.isReverse;
    this.#offset = options.offset;
  }

  /** The number of entries that must still be skipped. */
  get #toSkip(): number {
    return Math.max(0, this.#offset - this.#shards[0].skipped - this.#taken);
  }

  /**
   * Fetches the next page of every shard whose current page is used up, and skips entries up to the offset. Returns
   * undefined once the next entry can be taken.
   *
   * @param left The number of entries that the listing may still deliver.
   * @param share The number of entries that each shard is first asked for.
   */
  fill(left: number, next: Steps, share = left + this.#offset): Promise<unknown> | undefined {
    const shards = this.#shards;
    const last = shards[this.#tree[1] ?? 0];
    if (this.#isStarted && last.isPeeking && last.isDue) this.#widen();
    if (!this.#isStarted) {
      this.#isStarted = true;
      // Only a single shard knows which of its entries precede the offset.
      if (shards.length === 1) return shards[0].fill(share, next, this.#offset);
      return this.#fillAll(share, next);
    }
    for (;;) {
      const taken = shards[this.#tree[1] ?? 0];
      if (taken.isDue) return taken.fill(left + this.#toSkip, next);
      if (this.#toSkip === 0) return undefined;
      const first = this.#winner();
      if (first.head === undefined) return undefined;
      this.#taken += 1;
      first.take();
    }
  }

  /** Does what `fill` does for each shard, with one promise per query, because most of a short listing's work is here. */
  async #fillAll(count: number, next: Steps): Promise<void> {
    const isDue = (pages: Pages): boolean => pages.isDue;
    for (let due = this.#shards.filter(isDue); due.length > 0; due = due.filter(isDue)) {
      const step = next();
      const fetched = await Promise.all(due.map((pages) => pages.ask(count, step)));
      for (let i = 0; i < due.length; i++) due[i].accept(fetched[i]);
    }
  }

  get shardCount(): number {
    return this.#shards.length;
  }

  /** True if the shard whose entry was taken last has delivered exactly `share` entries, and may have more. */
  hasUsedUp(share: number): boolean {
    const pages = this.#shards[this.#tree[1]];
    return pages.isDue && pages.taken === share;
  }

  /** Lets each shard with a long range begin with a small page. */
  peek(): void {
    for (const pages of this.#shards) pages.isPeeking = true;
  }

  /** Once a small page is used up, all are replaced in one round trip, instead of one after the other. */
  #widen(): void {
    for (const pages of this.#shards) pages.endPeeking();
    this.#tree.length = 0;
    this.#isStarted = false;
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

  take(): Entry | undefined {
    const first = this.#winner();
    if (first.head === undefined) return undefined;
    const entry = this.#source.read(first.head);
    first.take();
    return entry;
  }

  #isBefore(head: RangePage | undefined, other: RangePage | undefined): boolean {
    if (head === undefined || other === undefined) return other === undefined;
    const order = head.compare(other);
    return this.#isReverse ? order > 0 : order < 0;
  }
}

export class MergedListing<Entry> implements AsyncIterable<Entry> {
  readonly #source: RangeSource<Entry>;
  readonly #options: Options;

  constructor(source: RangeSource<Entry>, options: Options) {
    this.#source = source;
    this.#options = options;
  }

  /** The timeout applies to each page, because the loop's own time must not count. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Entry> {
    const next = () => this.#options.reading;
    const { host } = this.#source.calls;
    let merged = await this.#open(undefined, next);
    let last: Entry | undefined;
    const { offset, limit } = this.#options;
    // A loop without a limit may end early.
    if (this.#source.canPeek === true && offset === 0 && limit === Number.POSITIVE_INFINITY) merged.peek();
    for (let left = limit; left > 0; left--) {
      for (let pages = merged.fill(left, next); pages !== undefined; pages = merged.fill(left, next)) {
        await pages;
        if (isRerouted(host, merged.routing)) merged = await this.#open(last, next);
      }
      last = merged.take();
      if (last === undefined) return;
      yield last;
    }
  }

  /** Starts the listing. If the shard count changes, it starts again after `last`, the entry most recently delivered. */
  #open(last: Entry | undefined, next: Steps): Merged<Entry> | Promise<Merged<Entry>> {
    const source = this.#source;
    const options = last === undefined ? this.#options : { ...this.#options, offset: 0 };
    const { isReverse } = options;
    const remaining =
      last === undefined
        ? source.ranges
        : source.ranges.map((range) => rest(range, source.keyOf(last), isReverse)).filter((range) => !isEmpty(range));
    const merge = (routing: Routing): Merged<Entry> => {
      const ranges = source.visible?.(remaining, routing) ?? remaining;
      return new Merged(source, isReverse ? ranges.toReversed() : ranges, options, routing);
    };
    const routing = source.calls.routing(next());
    return isPromise(routing) ? routing.then(merge) : merge(routing);
  }

  async toArray(): Promise<Entry[]> {
    const { calls } = this.#source;
    const next = calls.steps(this.#options.reading);
    const opened = this.#open(undefined, next);
    let merged = isPromise(opened) ? await opened : opened;
    const { offset, limit } = this.#options;
    // Skipped entries may fill many pages, so a listing with an offset does not start again.
    let share = offset > 0 ? offset + limit : firstPageLimit(limit, merged.shardCount);
    const entries: Entry[] = [];
    while (entries.length < limit) {
      if (entries.length > 0 && offset === 0 && merged.hasUsedUp(share)) {
        entries.length = 0;
        share = limit;
        merged = await this.#open(undefined, next);
      }
      const left = limit - entries.length;
      for (let pages = merged.fill(left, next, share); pages !== undefined; pages = merged.fill(left, next)) {
        await pages;
        if (isRerouted(calls.host, merged.routing)) merged = await this.#open(entries.at(-1), next);
      }
      const entry = merged.take();
      if (entry === undefined) break;
      entries.push(entry);
    }
    return entries;
  }
}

export function countKeys(source: RangeSource<unknown>, options: ReadOptions | undefined): Promise<number> {
  const { calls, ranges } = source;
  const next = calls.steps(options);
  const count = async (routing: Routing): Promise<number> => {
    const step = next();
    const visible = source.visible?.(ranges, routing) ?? ranges;
    const counts = source.shards(routing).flatMap((shard) => visible.map((range) => shard.count(range, step)));
    return (await Promise.all(counts)).reduce((sum, one) => sum + one, 0);
  };
  return onEveryShard(calls, count, limitOptions(options));
}
