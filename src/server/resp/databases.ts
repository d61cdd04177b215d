/**
 * Maps the keys of Redis databases to stored keys. Database 0 is the store itself. The others are stored like the keys
 * of a recipe that is named after the database, so they are hidden from the store, and each is in one shard.
 */
import type { Routing } from '../../api/routing.ts';
import type { Item } from '../../api/wire/kv/encode.ts';
import { ITEM_COPY, ITEM_MOVE } from '../../api/wire/kv/layout.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { byteKeys, type KeyRange, recipeKeys } from '../../store/keyspace.ts';
import { isMachineKey, visibleRanges } from '../../store/machine-values.ts';
import { checkKey, type Plan } from './command.ts';
import { MACHINE_KEY } from './key-routing.ts';
import { reject } from './replies.ts';

export const DATABASES = 16;

const BYTE_KEYS = byteKeys('');

/** The routing key of the shard that holds a database other than 0. */
export const routeOfDatabase = (database: number): string => `${database}`;

const PREFIXES = Array.from({ length: DATABASES }, (_, database) =>
  Buffer.from(database === 0 ? [] : recipeKeys('redis', routeOfDatabase(database)).encode('')),
);

/** The number of bytes that precede the client's key in a stored key. */
export const prefixBytes = (database: number): number => PREFIXES[database].length;

/** Validates a client's key, and returns the key under which it is stored. */
export function storedKey(database: number, key: Buffer): Buffer {
  checkKey(key, 0, key.length, KEY_BYTES_MAX - prefixBytes(database));
  return database === 0 ? key : Buffer.concat([PREFIXES[database], key]);
}

/** Validates the keys of a compiled command, and replaces them with stored keys. */
export function inDatabase(database: number, plan: Plan): Plan {
  const keys = plan.keys.map((key) => storedKey(database, key));
  if (database === 0) return plan;
  const stored = (key: Uint8Array): Buffer => Buffer.concat([PREFIXES[database], key]);
  const move = ({ kind, key, value, ...rest }: Item): Item => {
    const hasSecondKey = kind === ITEM_COPY || kind === ITEM_MOVE;
    return { ...rest, kind, key: stored(key), value: hasSecondKey ? stored(value as Uint8Array) : value };
  };
  return { ...plan, keys, operations: plan.operations.map(move) };
}

/** Returns the ranges of the database's stored keys whose client key begins with `start`. */
export function rangesOf(database: number, start: Uint8Array, routing: Routing): readonly KeyRange[] {
  if (database === 0) {
    if (isMachineKey(start, 0, routing)) reject(MACHINE_KEY);
    return visibleRanges({ hidesMachineValues: true }, BYTE_KEYS.ranges(new Uint8Array(start)), routing);
  }
  const from = new Uint8Array(Buffer.concat([PREFIXES[database], start]).subarray(0, KEY_BYTES_MAX));
  const to = from.slice(0, from.findLastIndex((byte) => byte < 0xff) + 1);
  to[to.length - 1] += 1;
  return [{ from, to }];
}

export function checkDatabase(index: bigint): number {
  return index >= 0n && index < DATABASES ? Number(index) : reject('ERR DB index is out of range');
}
