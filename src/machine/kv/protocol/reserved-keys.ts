/**
 * Builds the reserved keys that the kv machine treats specially from kv protocol version 3 on, such as the keys that
 * represent leases.
 */
import { randomInt } from 'node:crypto';
import { highWord } from '../../../base/bits.ts';
import { ONCE_KEY, RESERVED_BYTES, RESERVED_LEASE, RESERVED_PARKED } from './layout.ts';

/**
 * Returns a reserved key of the given kind (a RESERVED_* constant). The prefix is followed by `length` zero bytes for
 * the caller to fill in.
 */
export function reservedKey(kind: number, length: number): Uint8Array {
  const key = new Uint8Array(RESERVED_BYTES + length);
  key.set(ONCE_KEY);
  key[RESERVED_BYTES - 1] = kind;
  return key;
}

/** Returns a random lease id from 2 to LEASE_ID_MAX. */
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
 * Returns a reserved key under which an entry can be hidden for a while: when the reserved key expires, the machine
 * renames it to `key`. `tag` is a byte that keeps different uses, such as claimed and delayed jobs, in separate key
 * ranges.
 */
export function parkedKey(tag: number, key: Uint8Array): Uint8Array {
  const parked = reservedKey(RESERVED_PARKED, 4 + key.length);
  parked[RESERVED_BYTES] = tag;
  parked.set(key, RESERVED_BYTES + 4);
  return parked;
}
