/**
 * Recognizes the kv machine's internal keys: the records of idempotency ids, leases and client batches (runs), and
 * parked keys, which hold queue jobs while they are claimed or delayed.
 */

import { RESERVED_BYTES } from '../wire/kv/layout.ts';
import { parkedKey } from '../wire/kv/reserved-keys.ts';
import { RESERVED_RUN } from '../wire/kv/reserved-kinds.ts';
import { RECIPES } from './keyspace.ts';

/**
 * A parked key is an ordinary key that was moved under a reserved prefix for a limited time. This is the length of that
 * prefix.
 */
export const PARKED_PREFIX_BYTES = parkedKey(0, new Uint8Array()).length;

/** Returns the RESERVED_* constant for one of the kv machine's internal keys, or -1 for any other key. */
export function reservedKind(key: Uint8Array): number {
  const kind = key[RESERVED_BYTES - 1];
  return kind <= RESERVED_RUN && RECIPES.every((byte, at) => key[at] === byte) ? kind : -1;
}
