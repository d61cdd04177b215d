/** Keys that have a meaning for the kv machine from version 3 on. */
import { randomInt } from 'node:crypto';
import { highWord } from '../../../base/bits.ts';
import { ONCE_KEY, RESERVED_BYTES, RESERVED_LEASE, RESERVED_PARKED } from './layout.ts';

/** A key of one of the RESERVED_ kinds, with `length` zero bytes after its prefix. */
export function reservedKey(kind: number, length: number): Uint8Array {
  const key = new Uint8Array(RESERVED_BYTES + length);
  key.set(ONCE_KEY);
  key[RESERVED_BYTES - 1] = kind;
  return key;
}

/** A random id from 2 to LEASE_ID_MAX. */
export const newLeaseId = (): number => randomInt(2 ** 20) * 2 ** 32 + randomInt(2, 2 ** 32);

/**
 * Returns the key that represents a lease in a shard. When this key is deleted or expires, all keys bound to the lease
 * are removed too.
 */
export function leaseKey(id: number): Uint8Array {
  const key = reservedKey(RESERVED_LEASE, 8);
  new Int32Array(key.buffer).set([id, highWord(id)], 2);
  return key;
}

/**
 * Returns a reserved key that the machine renames to `key` when it expires. `tag` is a byte that keeps different uses
 * in separate key ranges.
 */
export function parkedKey(tag: number, key: Uint8Array): Uint8Array {
  const parked = reservedKey(RESERVED_PARKED, 4 + key.length);
  parked[RESERVED_BYTES] = tag;
  parked.set(key, RESERVED_BYTES + 4);
  return parked;
}
