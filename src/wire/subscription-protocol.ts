/**
 * The query of a subscription, whose reply also names the data that the query has read besides its own key's.
 *
 *   payload   0xfa 's' 'y' 'n' 'f' 0 │ the query's extended payload (wire/typed-protocol)
 *   reply     the query's reply, if it has read only its own key
 *             FOLLOWED │ the reply's length, 4 bytes │ the query's reply │ JSON of its `Dependencies`
 *
 * The payload has no routing key at its start, so it cannot be mistaken for a query.
 */

import { readUtf8 } from '../base/utf8.ts';
import { entryEnd, LENGTH_BYTES } from './atomic-protocol.ts';

export const FOLLOWED = 25;
export const FOLLOWED_HEADER_BYTES = 1 + LENGTH_BYTES;
const PREFIX = Uint8Array.of(0xfa, 0x73, 0x79, 0x6e, 0x66, 0);
export const FOLLOW_PREFIX_BYTES = PREFIX.length;

/**
 * The routing keys that a query has read, and the prefixes of those whose values an index has shown it. `entries` may
 * be followed in place of the prefixes. With partitions, each key and prefix begins with `partition}{`, as in the
 * store.
 */
export type Dependencies = [keys: string[], prefixes: string[], entries?: FollowedEntries];
/** The id of a history of entries, its revision at the time of the query, and ranges of its keys in base64. */
export type FollowedEntries = [history: number, revision: number, ranges: [from: string, to: string][]];

export const INDEX_NUMBER_BYTES = 2;

/** Returns the key that an entry or a bound of the index with the number `index` has in a history of entries. */
export function entryKey(index: number, entry: Uint8Array): Buffer {
  const key = Buffer.allocUnsafe(INDEX_NUMBER_BYTES + entry.length);
  key.set(entry, key.writeUInt16BE(index));
  return key;
}

export function isFollowQuery(bytes: Uint8Array, offset = 0, length = bytes.length): boolean {
  if (bytes[offset] !== PREFIX[0] || length < FOLLOW_PREFIX_BYTES) return false;
  for (let i = 1; i < FOLLOW_PREFIX_BYTES; i++) if (bytes[offset + i] !== PREFIX[i]) return false;
  return true;
}

export const toFollowQuery = (payload: Uint8Array): Uint8Array => new Uint8Array(Buffer.concat([PREFIX, payload]));

/** Splits the reply to a subscription's query. */
export function readFollowed(bytes: Uint8Array): {
  reply: Uint8Array;
  keys: string[];
  prefixes: string[];
  entries?: FollowedEntries;
} {
  if (bytes[0] !== FOLLOWED) return { reply: bytes, keys: [], prefixes: [] };
  const end = entryEnd(bytes, 1, bytes.length);
  const [keys, prefixes, entries] = JSON.parse(readUtf8(bytes, end, bytes.length)) as Dependencies;
  return { reply: bytes.subarray(FOLLOWED_HEADER_BYTES, end), keys, prefixes, ...(entries && { entries }) };
}
