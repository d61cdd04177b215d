/** Recognizes the keys that the kv machine keeps for itself: idempotency, lease and run records, and parked keys. */
import { RESERVED_BYTES, RESERVED_RUN } from '../../machine/kv/protocol/layout.ts';
import { parkedKey } from '../../machine/kv/protocol/reserved-keys.ts';
import { RECIPES } from './keyspace.ts';

/** The length of what precedes the original key in a parked key. */
export const PARKED_PREFIX_BYTES = parkedKey(0, new Uint8Array()).length;

/** Returns the RESERVED_ kind of such a key, or -1 for any other key. */
export function reservedKind(key: Uint8Array): number {
  const kind = key[RESERVED_BYTES - 1];
  return kind <= RESERVED_RUN && RECIPES.every((byte, at) => key[at] === byte) ? kind : -1;
}
