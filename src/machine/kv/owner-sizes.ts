/** Adds up the sizes of the stored keys by their owners (wire/kv/key-owners), one bounded step at a time. */

import { binaryText } from '../../base/binary-text.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { ownerEnd, ownerOfStoredKey } from '../../wire/kv/key-owners.ts';
import type { KeyForm, OwnerSize, Scanned } from '../../wire/kv/usage-protocol.ts';
import { areEqual, copyWords } from './block.ts';
import { type KvHashTable, keyAt } from './hash-table.ts';
import { PassingScan } from './key-walk.ts';

/** A step of this many keys takes about a millisecond. */
export const SCAN_KEYS = 8192;
/** The prefix that the keys of the current owner share. It is a copy, because a viewed block does not last. */
const owner = new Int32Array(KEY_BYTES_MAX / 4);
const ownerBytes = new Uint8Array(owner.buffer);

/** Scans from the stored key `from` on. The keys of one owner are adjacent, and only the names that it reports are decoded. */
export function scanOwners(store: KvHashTable, from: string, limit: number, form: KeyForm): Scanned {
  const sought = new Int32Array((from.length + 3) >> 2);
  Buffer.from(sought.buffer).write(from, 'latin1');
  using scan = new PassingScan(store);
  store.seekKey(sought, 0, from.length);
  const { keys } = store;
  const ends: OwnerSize[] = [];
  const largest: OwnerSize[] = [];
  /** The length of `owner`, and the sums of its keys. */
  let [prefix, bytes, values] = [0, 0, 0];
  const finish = (isLast: boolean): void => {
    const isEnd = isLast || ends.length === 0;
    if (prefix === 0 || (!isEnd && largest.length === limit && bytes <= largest[limit - 1][1])) return;
    const size: OwnerSize = [ownerOfStoredKey(ownerBytes, 0, prefix, form) as string, bytes, values];
    if (isEnd) ends.push(size);
    else largest.splice(largest.findLastIndex((other) => other[1] >= bytes) + 1, 0, size);
    if (largest.length > limit) largest.pop();
  };
  for (let count = 0; count < SCAN_KEYS && keys.block !== 0 && !scan.isLong; count++, keys.next()) {
    const { block } = keys;
    keys.fetch(16);
    const at = keyAt(block);
    const keyLength = store.keyLength(block);
    const length = ownerEnd(store.region(block).bytes, 4 * at, 4 * at + keyLength, form) - 4 * at;
    if (length === 0) continue;
    if (length !== prefix || !areEqual(owner, 0, store.page(block), at, length)) {
      finish(false);
      copyWords(store.page(block), at, (length + 3) >> 2, owner, 0);
      prefix = length;
      bytes = values = 0;
    }
    bytes += keyLength + store.valueLength(block);
    values += 1;
  }
  finish(true);
  const { block } = keys;
  const at = 4 * keyAt(block);
  const next = block === 0 ? null : binaryText(store.region(block).bytes, at, at + store.keyLength(block));
  return { sizes: [...largest, ...ends], next };
}
