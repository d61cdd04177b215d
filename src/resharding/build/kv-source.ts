/** Reads the store in an old shard's image: first its head, and then its keys in chunks (wire/kv/layout). */

import { nextChunk } from '../../base/chunks.ts';
import { KvImage, loadImage } from '../../machine/kv/image.ts';
import { KvRecords } from '../../machine/kv/records.ts';
import { isDump, type KvHead, readKvHead } from '../../wire/kv/image-head.ts';

/**
 * Reads a store's image up to its first key, yielding regularly. Returns the head and an iterator over the chunks of
 * keys. `first` is the store's first chunk, which the caller has already taken from `rest`.
 */
export function* openKvImage(
  first: Uint8Array,
  rest: Iterator<Uint8Array>,
): Generator<void, { head: KvHead; chunks: Iterator<Uint8Array> }> {
  const head = readKvHead(first);
  if (isDump(head)) {
    // The keys of a dump have no order, so it is loaded and written again.
    const records = new KvRecords();
    yield* loadImage(records, first, rest);
    const sorted = new KvImage(records).chunks();
    return yield* openKvImage(nextChunk(sorted), sorted);
  }
  // Skip the change history that watches use. It cannot be merged, because the revisions of different shards have no
  // common order.
  for (let left = head.historyBytes; left > 0;) left -= nextChunk(rest).length;
  return { head, chunks: rest };
}
