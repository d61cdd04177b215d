/**
 * Reads the changes of index entries for the subscriptions whose answers came from one history (machine/indexes/
 * entry-history). If the node cannot tell, this reads the changes of keys instead, and each subscription runs again at the
 * next write to its index's kind. To run it at once would loop for ever if reads and polls reach different nodes.
 */
import { callQuery, PromiseReceiver, senderOf } from '../api/calls.ts';
import type { ChangesAnswer } from '../wire/kv/decode.ts';
import { encodeKeyChanges } from '../wire/kv/encode.ts';
import { OP_ENTRY_CHANGES } from '../wire/kv/index-format.ts';
import { encodeOperation } from '../wire/kv/message-commands.ts';
import { KV_OK } from '../wire/kv/single-key.ts';
import type { FeedCursor } from './cursor.ts';
import type { EntryFilter } from './entry-filter.ts';
import type { KvCalls } from './kv-calls.ts';
import { coverOf, pageOptions } from './own-changes.ts';
import type { RangeIndex } from './range-index.ts';
import { isPassing } from './retrying.ts';

/** The changes are those of keys, unless `hasEntries` is true. */
export type FeedPage = ChangesAnswer & { hasEntries?: boolean };
type ReadPage = (place: FeedCursor) => Promise<ChangesAnswer>;

const UNKNOWN = new Error('The node does not have this part of the history.');

export async function readEntryChanges(
  calls: KvCalls,
  route: string,
  history: number,
  place: FeedCursor,
  { entries, entryFilter }: { entries: RangeIndex<unknown>; entryFilter: EntryFilter },
  readKeys: ReadPage,
): Promise<FeedPage> {
  const ranges = coverOf(entries, calls.isRemote);
  const receiver = new PromiseReceiver((bytes, offset, length) =>
    bytes[offset] === KV_OK ? entryFilter.decode(bytes, offset, length) : undefined,
  );
  const readEntries: ReadPage = async ({ after, skip }) => {
    const query = encodeOperation(OP_ENTRY_CHANGES, [history], encodeKeyChanges(after, skip, ranges));
    const page = await callQuery(senderOf(calls.host), route, query, receiver, pageOptions(calls));
    return page ?? Promise.reject(UNKNOWN);
  };
  try {
    return { ...(await readWholeRevisions(place, readEntries)), hasEntries: true };
  } catch (error) {
    if (isPassing(error)) throw error;
    // The query's bounds may not fit a low `payloadBytesMax`.
    return readWholeRevisions(place, readKeys);
  }
}

/**
 * Reads up to the revision of the first page. A position short of that has no meaning in the other history, because an
 * entry may have a later revision than the change of its key.
 */
async function readWholeRevisions(place: FeedCursor, read: ReadPage): Promise<ChangesAnswer> {
  const pages = [await read(place)];
  let [last] = pages;
  while (last.hasMore && last.next.after < pages[0].revision) pages.push((last = await read(last.next)));
  const revision = Math.min(pages[0].revision, last.revision);
  const hasMore = last.hasMore || last.revision > revision;
  const changes = pages.length === 1 ? last.changes : pages.flatMap((page) => page.changes);
  return { status: last.status, revision, hasMore, changes, next: { after: revision, skip: 0 } };
}
