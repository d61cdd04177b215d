/**
 * Counts and skips the hidden keys of a range without reading cold ones. No cold record has an expiry, and a drop hides
 * all that are not newer than it, so the revisions of a run tell whether it has to be read. The cursor must be viewing.
 */
import type { KvHashTable } from './hash-table.ts';
import { keyOfBlock, rankOf, wordsOfKey } from './key-walk.ts';
import type { ColdRecords } from './marks.ts';
import type { KvRecords } from './records.ts';

/** The keys in [from, to). An empty `to` is the end of the store. */
export interface KeyBounds {
  from: Uint8Array;
  to: Uint8Array;
}

const isBefore = (key: Uint8Array, to: Uint8Array): boolean => to.length === 0 || Buffer.compare(key, to) < 0;

/** Returns the part of a range that belongs to the partition with this tag. */
function within({ from, to }: KeyBounds, tag: Uint8Array): KeyBounds {
  const end = tag.with(-1, tag[tag.length - 1] + 1);
  return { from: Buffer.compare(from, tag) > 0 ? from : tag, to: isBefore(end, to) ? end : to };
}

/**
 * Visits the entries of a range that `isWanted`, until `visit` returns false. It may leave out the cold ones whose
 * revision is not above `after`. Returns the number of all entries in the range.
 */
function scan(
  store: KvHashTable,
  { from, to }: KeyBounds,
  { after, isReverse = false }: { after: number; isReverse?: boolean },
  isWanted: (block: number) => boolean,
  visit: (key: Uint8Array) => boolean,
): number {
  if (!isBefore(from, to)) return 0;
  const cold = store.keys.cold as ColdRecords;
  const [first, end] = [rankOf(store, from), to.length === 0 ? store.count : rankOf(store, to)];
  cold.beginViews(after);
  store.keys.visitLeaves(first, end, isReverse, (block) => {
    if (!isWanted(block)) return true;
    const key = keyOfBlock(store, block);
    return Buffer.compare(key, from) < 0 || !isBefore(key, to) || visit(key);
  });
  cold.beginViews();
  return end - first;
}

/** Returns the number of keys in a range that have neither expired nor been dropped. */
export function countLive(records: KvRecords, range: KeyBounds, logTimeMs: number): number {
  const { store, drops } = records;
  const { tags } = drops;
  let hidden = 0;
  for (const tag of tags) {
    const after = drops.revisionOf(tag);
    let newer = 0;
    const all = scan(
      store,
      within(range, tag),
      { after },
      (block) => store.revision(block) > after,
      () => ++newer > 0,
    );
    hidden += all - newer;
  }
  const isExpired = (block: number): boolean =>
    records.isExpired(block, logTimeMs) && drops.tagThatHides(block) === undefined;
  const total = scan(store, range, { after: Number.POSITIVE_INFINITY }, isExpired, () => ++hidden > 0);
  return total - hidden;
}

/**
 * Moves the cursor from a dropped value to the next key in the range that the same drop does not hide. For any other
 * entry, it does nothing.
 */
export function skipDropped({ store, drops }: KvRecords, block: number, range: KeyBounds, isReverse: boolean): void {
  const tag = drops.tagThatHides(block);
  if (tag === undefined) return;
  const key = keyOfBlock(store, block);
  const rest = within(isReverse ? { from: range.from, to: key } : { from: key, to: range.to }, tag);
  const after = drops.revisionOf(tag);
  let next = isReverse ? rest.from : rest.to;
  scan(
    store,
    rest,
    { after, isReverse },
    (other) => store.revision(other) > after,
    (found) => {
      next = isReverse ? Uint8Array.of(...found, 0) : found;
      return false;
    },
  );
  store.seekKey(wordsOfKey(next), 0, next.length);
}
