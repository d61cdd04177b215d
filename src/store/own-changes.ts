/**
 * Reads a page of the changes that concern a handle's watches. The shard tests each change against each range of a
 * query, so a query has few ranges. If the watches have more, it asks for wider ranges that cover them all. Sending
 * every range instead would make each write to the shard cost as much as all the watches together.
 *
 * A remote client would then download other keys' values. It therefore reads only the keys first, and then the values
 * of those that it watches. It also leaves out the gaps between its watches in which it has seen other keys change.
 */

import { persistent } from '../api/calls.ts';
import type { ReadOptions } from '../api/options.ts';
import { binaryText } from '../base/binary-text.ts';
import type { ChangesAnswer, FilteredChange } from '../wire/kv/decode.ts';
import { CHANGE_PUT, RANGE_KEYS } from '../wire/kv/layout.ts';
import { KV_OK } from '../wire/kv/single-key.ts';
import { comparePlaces, type FeedCursor, follows } from './cursor.ts';
import { type KeyRange, keyAfter } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import type { RangeIndex } from './range-index.ts';

/** The most ranges of a query. An embedded handle downloads nothing, so it leaves less of the work to the shard. */
const RANGES_MAX = { embedded: 16, remote: 64 };
const BOUND_BYTES_MAX = 2048;
const READ_MS_MIN = 2000;
const READ_MS_MAX = 60_000;

/**
 * Returns the options for reading a page. A stale read is safe, because a replica applies only chosen commands, and a
 * lagging one returns no new changes. A remote client allows its own timeout, since its route may be slow.
 */
export function pageOptions({ isRemote, host }: KvCalls): ReadOptions {
  const ownMs = isRemote ? Math.min(host.timeoutMs ?? 0, READ_MS_MAX) : 0;
  const options: ReadOptions = { consistency: 'stale', timeout: Math.max(READ_MS_MIN, ownMs) };
  return isRemote ? persistent(options) : options;
}

export class OwnChanges {
  readonly #calls: KvCalls;
  readonly #route: string;
  /** Changed keys that no watch wanted, the most recent first. Each stands for the gap around it. */
  #otherKeys: Uint8Array[] = [];

  constructor(calls: KvCalls, route: string) {
    this.#calls = calls;
    this.#route = route;
  }

  /** The page may also hold changes of keys that are not in `index`, and those may lack their values. */
  async read(place: FeedCursor, index: RangeIndex<unknown>): Promise<ChangesAnswer> {
    const { isRemote } = this.#calls;
    const ranges = coverOf(index, isRemote);
    if (!isRemote || ranges.length === index.size) return this.#query(place, ranges);

    const keys = await this.#query(place, this.#withoutBusyGaps(ranges[0], index), true);
    const others = new Set(keys.changes.filter(({ key }) => !index.has(key)));
    this.#otherKeys = [...[...others].map(({ key }) => key).reverse(), ...this.#otherKeys];
    return this.#withValues(place, keys, others);
  }

  #query(place: FeedCursor, ranges: readonly KeyRange[], keysOnly = false): Promise<ChangesAnswer> {
    return this.#calls.changes(this.#route, place, ranges, pageOptions(this.#calls), keysOnly ? RANGE_KEYS : 0);
  }

  /** Cuts as many gaps out of `all` as a query can describe, and forgets the other keys that were not needed for that. */
  #withoutBusyGaps(all: KeyRange, index: RangeIndex<unknown>): KeyRange[] {
    const gaps = new Map<string, KeyRange & { key: Uint8Array }>();
    let bytes = bytesOf([all]);
    for (const key of this.#otherKeys) {
      if (gaps.size === RANGES_MAX.remote - 1) break;
      const gap = index.gapAt(key);
      if (gap === undefined || gaps.has(binaryText(gap.from)) || bytes + bytesOf([gap]) > BOUND_BYTES_MAX) continue;
      bytes += bytesOf([gap]);
      gaps.set(binaryText(gap.from), { ...gap, key });
    }
    // The copies release the replies that the keys are part of.
    this.#otherKeys = [...gaps.values()].map(({ key }) => Uint8Array.from(key));
    const sorted = [...gaps.values()].sort((a, b) => Buffer.compare(a.from, b.from));
    return [...sorted, undefined].map((gap, at) => ({ from: sorted[at - 1]?.to ?? all.from, to: gap?.from ?? all.to }));
  }

  /** Adds the values of the watched keys to a page. The page ends earlier if one of the queries for them does. */
  async #withValues(place: FeedCursor, keys: ChangesAnswer, others: Set<FilteredChange>): Promise<ChangesAnswer> {
    let { next } = keys;
    let missing = keys.changes.filter((change) => change.kind === CHANGE_PUT && !others.has(change));
    const values = new Map<string, Uint8Array>();
    // The first query goes alone. If its values fill a page, the replies to the others would be discarded.
    for (let isFirst = true; missing.length > 0; isFirst = false) {
      const queries = splitIntoQueries(rangesAround(missing, others));
      const sent = isFirst ? queries.filter((ranges) => ranges.some((one) => contains(one, missing[0].key))) : queries;
      for (const page of await Promise.all(sent.map((ranges) => this.#query(place, ranges)))) {
        if (page.status !== KV_OK) return page;
        if (comparePlaces(page.next, next) < 0) next = page.next;
        for (const change of page.changes) values.set(idOf(change), change.value);
      }
      missing = missing.filter((change) => !follows(change, next) && !values.has(idOf(change)));
      // Only a replica with another history can lack a change before the end of its page.
      if (!isFirst && missing.length > 0) return { ...keys, changes: [], next: place, hasMore: true };
    }
    const changes = keys.changes
      .filter((change) => !follows(change, next))
      .map((change) => ({ ...change, value: values.get(idOf(change)) ?? change.value }));
    return { ...keys, changes, next, hasMore: keys.hasMore || next !== keys.next };
  }
}

/** Returns ranges that fit in one query, and cover all those of `index`. */
export function coverOf(index: RangeIndex<unknown>, isRemote: boolean): KeyRange[] {
  const ranges = index.cover(isRemote ? RANGES_MAX.remote : RANGES_MAX.embedded);
  return fitsQuery(ranges) ? ranges : index.cover(1);
}

const idOf = ({ revision, index }: FilteredChange): string => `${revision}.${index}`;

const contains = ({ from, to }: KeyRange, key: Uint8Array): boolean =>
  Buffer.compare(from, key) <= 0 && Buffer.compare(key, to) < 0;

const bytesOf = (ranges: readonly KeyRange[]): number =>
  ranges.reduce((sum, { from, to }) => sum + from.length + to.length, 0);

const fitsQuery = (ranges: readonly KeyRange[]): boolean =>
  ranges.length <= RANGES_MAX.remote && bytesOf(ranges) <= BOUND_BYTES_MAX;

/** Returns a range for each key of `own`. If one query cannot hold those, it joins all that no other key separates. */
function rangesAround(own: readonly FilteredChange[], others: Set<FilteredChange>): KeyRange[] {
  const single: KeyRange[] = [];
  const joined: KeyRange[] = [];
  let previous: FilteredChange | undefined;
  for (const change of [...own, ...others].sort((a, b) => Buffer.compare(a.key, b.key))) {
    const isRepeated = previous !== undefined && Buffer.compare(previous.key, change.key) === 0;
    if (!isRepeated && !others.has(change)) {
      const range = { from: change.key, to: keyAfter(change.key) };
      const adjacent = previous === undefined || others.has(previous) ? undefined : joined.pop();
      single.push(range);
      joined.push({ from: (adjacent ?? range).from, to: range.to });
    }
    previous = change;
  }
  return fitsQuery(single) ? single : joined;
}

function splitIntoQueries(ranges: readonly KeyRange[]): KeyRange[][] {
  const queries: KeyRange[][] = [];
  for (const range of ranges) {
    const last = queries.at(-1);
    if (last !== undefined && fitsQuery([...last, range])) last.push(range);
    else queries.push([range]);
  }
  return queries;
}
