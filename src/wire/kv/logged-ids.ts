/**
 * The key under which a record of the log of ids (machine/kv/id-log) appears in an image. These keys sort in the order of
 * the log. The value, the expiry and the revision are as for an id that is an ordinary entry.
 *
 *   prefix │ LIST, 1 byte │ STAMP, 7 bytes, big-endian │ id, 16 bytes │ the partition's name in braces, if it has one
 */

import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { ONCE_ID_BYTES, RESERVED_BYTES } from './layout.ts';
import { reservedKey } from './reserved-keys.ts';
import { RESERVED_ID, RESERVED_LOGGED_ID, RESERVED_PARTITION_ID } from './reserved-kinds.ts';

export const LOGGED_ID_AT = RESERVED_BYTES + 8;
export const LOGGED_TAG_AT = LOGGED_ID_AT + ONCE_ID_BYTES;
/** The ids of a partition with a longer tag remain ordinary entries. */
export const LOGGED_TAG_BYTES_MAX = KEY_BYTES_MAX - LOGGED_TAG_AT;

const [PREFIX_LOW, PREFIX_HIGH] = new Int32Array(reservedKey(RESERVED_LOGGED_ID, 0).buffer);

/** Tests the key of `length` bytes at `words[at]`. */
export const isLoggedId = (words: Int32Array, at: number, length: number): boolean =>
  words[at] === PREFIX_LOW && length >= LOGGED_TAG_AT && words[at + 1] === PREFIX_HIGH;

/** Returns the tag in the key of a logged id, which is empty outside partitions, or undefined for any other key. */
export function tagOfLoggedId(key: Uint8Array): Uint8Array | undefined {
  if (key.length < LOGGED_TAG_AT || key[RESERVED_BYTES - 1] !== RESERVED_LOGGED_ID) return undefined;
  const view = new DataView(key.buffer, key.byteOffset, RESERVED_BYTES);
  const hasPrefix = view.getInt32(0, true) === PREFIX_LOW && view.getInt32(4, true) === PREFIX_HIGH;
  return hasPrefix ? key.subarray(LOGGED_TAG_AT) : undefined;
}

/** For a logged id, returns the key under which it answers repeats as an ordinary entry. Returns any other key as it is. */
export function asOrdinaryKey(key: Uint8Array): Uint8Array {
  const tag = tagOfLoggedId(key);
  if (tag === undefined) return key;
  const ordinary = reservedKey(tag.length === 0 ? RESERVED_ID : RESERVED_PARTITION_ID, tag.length + ONCE_ID_BYTES);
  ordinary.set(tag, RESERVED_BYTES);
  ordinary.set(key.subarray(LOGGED_ID_AT, LOGGED_TAG_AT), RESERVED_BYTES + tag.length);
  return ordinary;
}
