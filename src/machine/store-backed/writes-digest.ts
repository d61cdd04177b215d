/**
 * The checksum of a command's writes, which replicas compare to detect divergence. The writes are the items of the kv
 * transaction in `words`, up to the byte `end`. A replayed log must give the same checksums, so no level's form may change.
 * @hot
 */

import { align } from '../../base/bits.ts';
import { HASHED_DIGESTS_FROM, UNORDERED_DIGESTS_FROM } from '../../base/rules.ts';
import { ATOMIC_HEADER_BYTES, ITEM_HEADER_BYTES } from '../../wire/kv/layout.ts';
import { mixReply } from '../command-batch.ts';
import { hashKey } from '../kv/block.ts';

/** `cells` has the index in `hashes` of the hash of each of the first keys, or 0. */
export function digestOfWrites(
  words: Int32Array,
  end: number,
  rules: number,
  cells: Int32Array,
  hashes: Int32Array | undefined,
): number {
  if (rules < UNORDERED_DIGESTS_FROM || (rules < HASHED_DIGESTS_FROM && words[2] === 1))
    return mixReply(0, words, 0, end, 0);
  let sum = 0;
  for (let at = ATOMIC_HEADER_BYTES, i = 0; at < end; i++) {
    const word = at >> 2;
    const keyLength = words[word] >> 8;
    const valueAt = at + ITEM_HEADER_BYTES + align(keyLength, 4);
    const next = valueAt + align(words[word + 1], 4);
    let hash: number;
    if (rules < HASHED_DIGESTS_FROM) hash = mixReply(0, words, word, next - at, 0);
    else {
      const isKnown = hashes !== undefined && i < cells.length && cells[i] !== 0;
      const key = isKnown ? hashes[cells[i]] : hashKey(words, word + ITEM_HEADER_BYTES / 4, keyLength);
      const kindAndTtl = words[word] + Math.imul(words[word + 4], 0x27d4eb2f) + Math.imul(words[word + 5], 0x165667b1);
      hash = mixReply(key, words, valueAt >> 2, words[word + 1], kindAndTtl | 0);
    }
    // Without a further round, two names that exchange their values would too often give the same sum.
    hash = Math.imul(hash, 0xc2b2ae35);
    sum = (sum + (hash ^ (hash >>> 16))) | 0;
    at = next;
  }
  return sum;
}
