/**
 * Maps the keys of Redis databases to stored keys. Database 0 is the store itself. The others are stored like the keys
 * of a recipe that is named after the database, so they are hidden from the store, and each is in one shard.
 */
import type { Routing } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { byteKeys, type KeyRange, recipeKeys } from '../../store/keyspace.ts';
import { isMachineKey, visibleRanges } from '../../store/machine-values.ts';
import type { Item } from '../../wire/kv/encode.ts';
import { ITEM_COPY, ITEM_MOVE } from '../../wire/kv/layout.ts';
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

/** The bytes that precede the client's key in a stored key. */
export const prefixOf = (database: number): Buffer => PREFIXES[database];

/** The offset of the database's number in a stored key. */
const NUMBER_AT = PREFIXES[1].length - 2;
const ZERO = 48;

/** Returns the database of a stored key. */
export function databaseOf(key: Uint8Array): number {
  if (key[0] !== 0xff) return 0;
  const first = key[NUMBER_AT] - ZERO;
  const database = key[NUMBER_AT + 1] === 0 ? first : 10 * first + key[NUMBER_AT + 1] - ZERO;
  if (!(database > 0 && database < DATABASES)) return 0;
  const prefix = PREFIXES[database];
  for (let i = 0; i < prefix.length; i++) if (key[i] !== prefix[i]) return 0;
  return database;
}

/** Validates a client's key, and returns the key under which it is stored. */
export function storedKey(database: number, key: Buffer): Buffer {
  const prefix = PREFIXES[database];
  checkKey(key, 0, key.length, prefix.length);
  if (database === 0) return key;
  const stored = Buffer.allocUnsafe(prefix.length + key.length);
  stored.set(prefix);
  stored.set(key, prefix.length);
  return stored;
}

/** Validates the keys of a compiled command, and replaces them with stored keys. */
export function inDatabase(database: number, plan: Plan): Plan {
  const keys = plan.keys.map((key) => storedKey(database, key));
  if (database === 0) return plan;
  let at = 0;
  // Operations name the keys in turn, so this search ends after a step or two.
  const stored = (key: Uint8Array | undefined): Buffer => {
    for (let left = keys.length; left > 0; left--, at = (at + 1) % keys.length)
      if (plan.keys[at] === key) return keys[at];
    throw new SynodError('ERR_SYNOD_INVARIANT', 'An operation uses a key that its plan does not list.');
  };
  const operations = plan.operations.map(({ kind, key, value, operand = 0, ttl = 0 }): Item => {
    const hasSecondKey = kind === ITEM_COPY || kind === ITEM_MOVE;
    return { kind, key: stored(key), value: hasSecondKey ? stored(value) : value, operand, ttl };
  });
  const { maySplit = false, needsClock = false, decode } = plan;
  const asQuery = plan.asQuery && inDatabase(database, plan.asQuery);
  return { keys, operations, maySplit, needsClock, asQuery, decode };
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
