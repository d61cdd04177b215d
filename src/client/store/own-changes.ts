/**
 * Reads a page of the changes that concern a handle's watches. The shard tests each change against each range of a
 * query, so a query has few ranges. If the watches have more, it asks for one range that covers them all.
 *
 * A remote client would then download other keys' values. It therefore reads only the keys first, and then the values
 * of those that it watches.
 */
import type { ChangesAnswer } from '../../machine/kv/protocol/decode.ts';
import { CHANGE_PUT } from '../../machine/kv/protocol/layout.ts';
import { KV_OK } from '../../machine/kv/protocol/single-key.ts';
import { comparePlaces, type FeedCursor, follows } from './cursor.ts';
import { type KeyRange, keyAfter } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import type { RangeIndex } from './range-index.ts';

/** The most ranges of a query. An embedded handle downloads nothing, so it leaves less of the work to the shard. */
const RANGES_MAX = { embedded: 16, remote: 64 };
const BOUND_BYTES_MAX = 2048;
/** A stale read is safe, because a replica applies only chosen commands. A lagging one returns no new changes. */
const READ_OPTIONS = { consistency: 'stale', timeout: 2000 } as const;

const bytesOf = (ranges: readonly KeyRange[]): number =>
  ranges.reduce((sum, { from, to }) => sum + from.length + to.length, 0);

/** The page may also hold changes of keys that are not in `index`, and those may lack their values. */
export async function readOwnChanges(
  calls: KvCalls,
  route: string,
  place: FeedCursor,
  index: RangeIndex<unknown>,
): Promise<ChangesAnswer> {
  const read = (ranges: readonly KeyRange[], keysOnly = false) =>
    calls.changes(route, place, ranges, READ_OPTIONS, keysOnly);
  let ranges = index.cover(calls.isRemote ? RANGES_MAX.remote : RANGES_MAX.embedded);
  if (bytesOf(ranges) > BOUND_BYTES_MAX) ranges = index.cover(1);
  if (!calls.isRemote || ranges.length === index.size) return read(ranges);

  const keys = await read(ranges, true);
  const changes = keys.changes.map(({ key, kind }) => ({ key, kind, isOwn: index.has(key) }));
  if (!changes.some(({ kind, isOwn }) => isOwn && kind === CHANGE_PUT)) return keys;
  const values = await read(rangesOfOwn(changes));
  if (values.status !== KV_OK) return values;
  // The second query knows nothing of other watched keys that changed after the first page, so it must end there too.
  if (comparePlaces(values.next, keys.next) < 0) return { ...values, revision: keys.revision, hasMore: true };
  return { ...keys, changes: values.changes.filter((change) => !follows(change, keys.next)) };
}

/** Returns ranges around the own keys. If too many are needed, they include the shortest stretches of other keys. */
function rangesOfOwn(changes: { key: Uint8Array; isOwn: boolean }[]): KeyRange[] {
  const sorted = changes.sort((a, b) => Buffer.compare(a.key, b.key));
  const own = sorted.flatMap(({ isOwn }, at) => (isOwn ? [at] : []));
  const gaps = own
    .map((at, i) => ({ i, length: i === 0 ? 0 : at - own[i - 1] - 1 }))
    .filter(({ length }) => length > 0)
    .sort((a, b) => b.length - a.length);
  for (let count = RANGES_MAX.remote; ; count >>= 1) {
    const starts = [0, ...gaps.slice(0, count - 1).map(({ i }) => i)].sort((a, b) => a - b);
    const ranges = starts.map((start, i) => ({
      from: sorted[own[start]].key,
      to: keyAfter(sorted[own[(starts[i + 1] ?? own.length) - 1]].key),
    }));
    if (count === 1 || bytesOf(ranges) <= BOUND_BYTES_MAX) return ranges;
  }
}
