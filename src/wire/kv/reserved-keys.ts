/**
 * Builds the reserved keys that the kv machine treats specially from kv protocol version 3 on, such as the keys that
 * represent leases.
 */

import { randomInt } from 'node:crypto';
import { highWord } from '../../base/bits.ts';
import { ONCE_KEY, RESERVED_BYTES } from './layout.ts';
import { RESERVED_CATCH_UP, RESERVED_DUE, RESERVED_LEASE, RESERVED_PARKED, RESERVED_TIMER } from './reserved-kinds.ts';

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

/*
 * The keys of a timer hold its routing key, so that resharding can place them. Numbers are big-endian.
 *
 *   timer   prefix │ ROUTE_LENGTH, 2 bytes │ route │ name
 *   due     prefix │ time, 8 bytes │ ROUTE_LENGTH, 2 bytes │ route │ name
 */
const TIME_BYTES = 8;
const PREFIX = reservedKey(0, 0).subarray(0, RESERVED_BYTES - 1);

function routedKey(kind: number, skipped: number, route: Uint8Array, name: Uint8Array): Uint8Array {
  const key = reservedKey(kind, skipped + 2 + route.length + name.length);
  const at = RESERVED_BYTES + skipped;
  key[at] = route.length >> 8;
  key[at + 1] = route.length;
  key.set(route, at + 2);
  key.set(name, at + 2 + route.length);
  return key;
}

export const timerKey = (route: Uint8Array, name: Uint8Array): Uint8Array => routedKey(RESERVED_TIMER, 0, route, name);

/** Returns a key in DUE_RANGE. These keys sort by `dueMs`, a whole number that is not negative. */
export function dueKey(dueMs: number, route: Uint8Array, name: Uint8Array): Uint8Array {
  const key = routedKey(RESERVED_DUE, TIME_BYTES, route, name);
  for (let i = TIME_BYTES - 1, rest = dueMs; rest > 0; i--, rest = Math.floor(rest / 256))
    key[RESERVED_BYTES + i] = rest % 256;
  return key;
}

export const DUE_RANGE = { from: reservedKey(RESERVED_DUE, 0), to: reservedKey(RESERVED_DUE + 1, 0) };

export const CATCH_UP_KEY = reservedKey(RESERVED_CATCH_UP, 0);

/** Returns views of the parts of a key from `timerKey` or `dueKey`, or undefined for any other key. */
export function readRoutedKey(key: Uint8Array): { route: Uint8Array; name: Uint8Array } | undefined {
  const kind = key[RESERVED_BYTES - 1];
  if ((kind !== RESERVED_TIMER && kind !== RESERVED_DUE) || PREFIX.some((byte, at) => key[at] !== byte))
    return undefined;
  const routeAt = RESERVED_BYTES + (kind === RESERVED_DUE ? TIME_BYTES : 0) + 2;
  const nameAt = routeAt + 256 * key[routeAt - 2] + key[routeAt - 1];
  return nameAt <= key.length ? { route: key.subarray(routeAt, nameAt), name: key.subarray(nameAt) } : undefined;
}

const [RECORD_LOW, RECORD_HIGH] = new Int32Array(reservedKey(0, 0).buffer);

/** The Redis databases from 1 on are stored like a recipe of this name (server/resp/databases). */
export const REDIS_RECIPE = 'redis';
const [, REDIS_HIGH, REDIS_REST] = new Int32Array(
  Uint8Array.of(...reservedKey(0, 0).subarray(0, -1), ...Buffer.from(REDIS_RECIPE)).buffer,
);

/**
 * True if the offset for downtime does not apply to the key at `words[at]`, as for the engine's records and the keys of
 * recipes. Those that count downtime are rewritten instead (machine/kv/downtime).
 */
export function keepsLogTime(words: Int32Array, at: number, length: number): boolean {
  if (words[at] !== RECORD_LOW || length < RESERVED_BYTES || (words[at + 1] & 0xffffff) !== RECORD_HIGH) return false;
  return length < RESERVED_BYTES + 4 || words[at + 1] !== REDIS_HIGH || words[at + 2] !== REDIS_REST;
}

/** True if the key at `words[at]` has the prefix of the ids outside partitions that are ordinary entries. */
export const isIdKey = (words: Int32Array, at: number, length: number): boolean =>
  words[at] === RECORD_LOW && length > RESERVED_BYTES && words[at + 1] === RECORD_HIGH;

/** True if the key at `words[at]` is one of the engine's records. The kinds from 0x20 on hold users' data. */
export const isRecordKey = (words: Int32Array, at: number, length: number): boolean =>
  words[at] === RECORD_LOW && length >= RESERVED_BYTES && (words[at + 1] & 0xe0ffffff) === RECORD_HIGH;
