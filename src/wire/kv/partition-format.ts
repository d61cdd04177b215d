/**
 * The records and operations that concern a whole partition. `tag` is its name in braces. All exist from DROPS_FROM on.
 *
 *   ID │ tag │ id, 16 bytes   ─▶ the reply to a command with an id (machine/hosting/request-records)
 *   SWEEP │ tag               ─▶ the revision of a drop, a double │ the next key to examine (machine/kv/dropped-partitions)
 *   GENERATION │ tag          ─▶ the revision and the date of the last drop, and the id of its restore if it had one, with
 *                                an expiry (machine/messages/generations)
 *
 *   DROP      a command: tag                                     reply: DONE, or MALFORMED under earlier rules
 *   MEASURE   a query: the prefix's length │ prefix │ first key    reply: DONE │ keys, bytes │ the next key, if any
 */

import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { ONCE_ID_BYTES, ONCE_KEY, RESERVED_BYTES } from './layout.ts';
import { reservedKey } from './reserved-keys.ts';
import { RESERVED_CATCH_UP, RESERVED_PARTITION_ID, RESERVED_PIECE } from './reserved-kinds.ts';

// Operations as in wire/kv/message-commands.
/** Answers with 1 if the partition had any value, and otherwise with 0. */
export const OP_DROP = 16;
export const OP_MEASURE = 17;
export const OP_RESTORE = 18;

/** A partition with a longer tag cannot be dropped, because the keys above would be too long. */
export const TAG_BYTES_MAX = KEY_BYTES_MAX - RESERVED_BYTES - ONCE_ID_BYTES;

const CLOSING_BRACE = 0x7d;

export function partitionKey(kind: number, tag: Uint8Array): Uint8Array {
  const key = reservedKey(kind, tag.length);
  key.set(tag, RESERVED_BYTES);
  return key;
}

/** Returns the tag with which `bytes` begin. */
export const leadingTag = (bytes: Uint8Array): Uint8Array => bytes.subarray(0, bytes.indexOf(CLOSING_BRACE) + 1);

/** Returns the tag in one of the keys above, or undefined for any other key. */
export function tagOfPartitionKey(key: Uint8Array): Uint8Array | undefined {
  const kind = key[RESERVED_BYTES - 1];
  const isCatchUp = kind === RESERVED_CATCH_UP && key.length > RESERVED_BYTES;
  if (!isCatchUp && !(kind >= RESERVED_PARTITION_ID && kind <= RESERVED_PIECE)) return undefined;
  if (ONCE_KEY.some((byte, at) => at < RESERVED_BYTES - 1 && key[at] !== byte)) return undefined;
  return leadingTag(key.subarray(RESERVED_BYTES));
}

/** True if `bytes[from, to)` begins with `prefix`. */
export function hasPrefix(bytes: Uint8Array, prefix: Uint8Array, from = 0, to = bytes.length): boolean {
  if (to - from < prefix.length) return false;
  for (let i = 0; i < prefix.length; i++) if (bytes[from + i] !== prefix[i]) return false;
  return true;
}

/** Returns the first key after those that begin with `prefix`, whose last byte must be below 0xff. */
export function afterPrefix(prefix: Uint8Array): Uint8Array {
  const end = new Uint8Array(prefix);
  end[end.length - 1] += 1;
  return end;
}

/** True if a key that begins with `prefix` can lie in [from, to). An empty `to` means no upper bound. */
export const meetsRange = (prefix: Uint8Array, from: Uint8Array, to: Uint8Array): boolean =>
  Buffer.compare(from, afterPrefix(prefix)) < 0 && (to.length === 0 || Buffer.compare(prefix, to) < 0);
