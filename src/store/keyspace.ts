/**
 * Maps the keys of a store to stored keys, routes and ranges.
 *
 *   application    'ann'              stored key    '{acme}:ann' as bytes              route    '{acme}:ann'
 *
 * The keys of recipes start with a byte that never occurs in UTF-8, so a store with string keys cannot reach them. A
 * store with byte keys rejects them and excludes them from its ranges.
 */

import { isUtf8 } from 'node:buffer';
import { copyBytes } from '../api/calls.ts';
import { type Routing, tagOf } from '../api/routing.ts';
import type { Field } from '../api/staging-buffer.ts';
import { binaryText } from '../base/binary-text.ts';
import { SynodError } from '../base/errors.ts';
import { KEY_BYTES_MAX } from '../base/limits.ts';
import { encodeUtf8, readUtf8 } from '../base/utf8.ts';
import { show } from './check-options.ts';
import type { Keys } from './types.ts';

export type AnyKey = string | Uint8Array;

/** The keys in [from, to). An empty `to` means no upper bound. */
export interface KeyRange {
  from: Uint8Array;
  to: Uint8Array;
}

export interface Keyspace {
  /** Returns the routing key of `key`, which is the string that is hashed to select its shard. */
  route(key: AnyKey): string;
  encode(key: AnyKey): Uint8Array;
  /**
   * Returns the stored form of `key` (with the store's prefix) as a string, which can be validated and copied directly
   * into a command. Returns undefined if the caller must use `encode` instead.
   */
  asText?(key: AnyKey): string | undefined;
  decode(key: Uint8Array): AnyKey;
  /**
   * Converts a stored key that is given as a string to the application's key, by removing the store's prefix. Stores
   * with byte keys lack this method.
   */
  ofText?(key: string): string;
  /** Converts the application's selection of keys (a prefix, one key or a range) to ranges of stored keys. */
  ranges(keys: Keys<AnyKey>): KeyRange[];
  /** Returns a routing key for the shard that holds all of `keys`, or undefined if they may span several shards. */
  onlyRoute(keys: Keys<AnyKey>, routing: Routing): string | undefined;
}

const NOTHING = new Uint8Array();
/** A range bound that sorts after every string key, because the byte 0xff does not occur in UTF-8. */
const AFTER_ALL_STRINGS = Uint8Array.of(0xff);
/** The reserved prefix of all keys that recipes (locks, queues, elections and so on) store. */
export const RECIPES = Uint8Array.of(0xff, ...encodeUtf8('synod'), 0);
/**
 * The maximum length, in characters, of a routing key that is derived from a stored key. One character may take up to
 * four bytes.
 */
const ROUTE_CHARACTERS = KEY_BYTES_MAX / 4;
/** The kind of the keys through which handles take turns (key-turn.ts). */
export const TURN_RECIPE = 'turn';
/** The rate limiter is the only recipe whose keys are spread over all shards. */
const SPREAD_RECIPE = 'rate';
export const HALF_PAIR = /\p{Surrogate}/u;
const BOUNDS = ['from', 'to'] as const;

/** Returns the smallest key that sorts after all keys with this prefix, or an empty array if there is no such key. */
function prefixEnd(prefix: Uint8Array): Uint8Array {
  let last = prefix.length - 1;
  while (last >= 0 && prefix[last] === 0xff) last -= 1;
  if (last < 0) return NOTHING;
  const next = copyBytes(prefix, 0, last + 1);
  next[last] = next[last] + 1;
  return next;
}

/**
 * Returns `key` if its length is valid, and otherwise throws ERR_SYNOD_KEY. Keys and range bounds are checked in the
 * client so that the kv machine never has to reject them.
 */
function checked(key: Uint8Array): Uint8Array {
  if (key.length > 0 && key.length <= KEY_BYTES_MAX) return key;
  throw new SynodError(
    'ERR_SYNOD_KEY',
    `Invalid key: expected 1 to ${KEY_BYTES_MAX} bytes including the prefix, got ${key.length}.`,
  );
}

const isKey = (key: unknown): key is AnyKey => typeof key === 'string' || key instanceof Uint8Array;

/**
 * True for object literals and objects without a prototype, even if they were created in another JavaScript realm, such
 * as a `vm` context.
 */
function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype === null || (Object.getPrototypeOf(prototype) === null && prototype.constructor?.name === 'Object');
}

function isRange(keys: unknown): boolean {
  if (!isPlainObject(keys)) return false;
  const names = Object.keys(keys);
  if (names.includes('key'))
    return isKey(keys['key']) && names.every((name) => name === 'key' || keys[name] === undefined);
  return names.every(
    (name) => BOUNDS.some((bound) => bound === name) && (keys[name] === undefined || isKey(keys[name])),
  );
}

/**
 * Throws ERR_SYNOD_KEY unless `keys` is a prefix, `{ key }` or `{ from, to }`. Without this check, any other object
 * would be treated as a range without bounds and select all keys.
 */
export function checkKeys(keys: Keys<AnyKey>): void {
  if (isKey(keys) || isRange(keys)) return;
  throw new SynodError(
    'ERR_SYNOD_KEY',
    `Invalid keys: expected a prefix ('' for all), { key } or { from, to }, got ${show(keys)}.`,
  );
}

/**
 * Rejects a range such as `{}` or `{ from: '' }`, which selects every key, and a bound that is present but undefined.
 * The caller most likely meant to set that bound.
 */
export function checkBounded(keys: Keys<AnyKey>): void {
  if (isKey(keys) || 'key' in keys) return;
  if (!keys.from?.length && !keys.to?.length)
    throw new SynodError('ERR_SYNOD_KEY', `The range ${show(keys)} has no bounds. To delete every key, pass ''.`);
  const unset = BOUNDS.find((name) => name in keys && keys[name] === undefined);
  if (unset !== undefined)
    throw new SynodError('ERR_SYNOD_KEY', `The bound ${unset} is undefined. To delete without that bound, omit it.`);
}

/** Copies a byte key that is needed after the call returns, when the caller may have reused its buffer. */
export const ownKey = <Key>(key: Key): Key => (key instanceof Uint8Array ? (new Uint8Array(key) as Key) : key);

/** Like `ownKey`, for a selection that has passed `checkKeys`. */
export function ownKeys(keys: Keys<AnyKey>): Keys<AnyKey> {
  if (isKey(keys)) return ownKey(keys);
  return Object.fromEntries(Object.entries(keys).map(([name, key]) => [name, ownKey(key)]));
}

/** Returns the smallest key that sorts after `key`, which is `key` followed by a zero byte. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/** Returns the stored form of a key, as a string if that is certain to be valid. Throws for an invalid key. */
export function fieldOfKey(keys: Keyspace, key: AnyKey): Field {
  const name = keys.asText?.(key);
  const isValid = name !== undefined && name.length > 0 && name.length <= ROUTE_CHARACTERS && !HALF_PAIR.test(name);
  return isValid ? name : keys.encode(key);
}

/** Identifies a result of `fieldOfKey` in a map. A lone surrogate sets bytes apart, because no valid key has one. */
export const idOfKey = (name: Field): string => (typeof name === 'string' ? name : `\ud800${binaryText(name)}`);

const POOL_BYTES = 8192;
const UTF8_BYTES_PER_UNIT = 3;
let pool = Buffer.allocUnsafeSlow(0);
let poolMemory = pool.buffer;
let poolAt = 0;

/** Appends text to a key. The results share larger buffers, because a separate allocation costs more than the copy. */
export function joinKey(prefix: Uint8Array, text: string): Uint8Array {
  const room = prefix.length + UTF8_BYTES_PER_UNIT * text.length;
  if (poolAt + room > pool.length) {
    pool = Buffer.allocUnsafeSlow(Math.max(POOL_BYTES, room));
    poolMemory = pool.buffer;
    poolAt = 0;
  }
  const bytes = pool;
  const start = poolAt;
  const textAt = start + prefix.length;
  for (let i = 0; i < prefix.length; i++) bytes[start + i] = prefix[i];
  let length = 0;
  for (; length < text.length && text.charCodeAt(length) < 0x80; length++)
    bytes[textAt + length] = text.charCodeAt(length);
  poolAt = textAt + (length === text.length ? length : bytes.write(text, textAt));
  return new Uint8Array(poolMemory, start, poolAt - start);
}

const concat = (...parts: Uint8Array[]): Uint8Array => new Uint8Array(Buffer.concat(parts));
const isBefore = (key: Uint8Array, to: Uint8Array): boolean => to.length === 0 || Buffer.compare(key, to) < 0;

const RECIPE_KEYS: KeyRange = { from: RECIPES, to: prefixEnd(RECIPES) };

/** Returns the parts of a range that lie outside `gap`, which must have both bounds. */
export function without({ from, to }: KeyRange, gap: KeyRange): KeyRange[] {
  const before = { from, to: isBefore(gap.from, to) ? gap.from : to };
  const later = { from: Buffer.compare(from, gap.to) < 0 ? gap.to : from, to };
  return [before, later].filter((range) => isBefore(range.from, range.to));
}

/**
 * Converts a prefix, a single key or a pair of bounds to a range of stored keys. `inside` is the store's own prefix as
 * bytes.
 */
function rangeOf(keys: Keys<AnyKey>, inside: Uint8Array, encode: (key: AnyKey) => Uint8Array): KeyRange {
  if (typeof keys === 'string' || keys instanceof Uint8Array) {
    const from = keys.length === 0 ? inside : encode(keys);
    return { from, to: prefixEnd(from) };
  }
  if ('key' in keys) {
    const from = encode(keys.key);
    return { from, to: keyAfter(from) };
  }
  const { from, to } = keys as { from?: AnyKey; to?: AnyKey };
  return {
    from: from === undefined || from.length === 0 ? inside : encode(from),
    to: to === undefined || to.length === 0 ? prefixEnd(inside) : encode(to),
  };
}

/**
 * Returns the key mapping for a store with string keys. `prefix` is added to every stored key and removed from the keys
 * in results.
 */
export function textKeys(prefix: string): Keyspace {
  const isWhole = !HALF_PAIR.test(prefix);
  const inside = encodeUtf8(prefix);
  const encode = (key: AnyKey): Uint8Array => {
    if (typeof key !== 'string')
      throw new SynodError('ERR_SYNOD_KEY', `Invalid key: expected a string, got ${show(key)}.`);
    // UTF-8 encodes every lone surrogate as U+FFFD, so distinct keys would collide.
    if (HALF_PAIR.test(key))
      throw new SynodError('ERR_SYNOD_KEY', `Invalid key ${show(key)}: it contains a lone surrogate.`);
    return checked(encodeUtf8(prefix + key));
  };
  return {
    route: (key) => prefix + key,
    encode,
    asText: (key) => (isWhole && typeof key === 'string' ? prefix + key : undefined),
    decode: (key) => readUtf8(key).slice(prefix.length),
    ofText: (key) => (prefix === '' ? key : key.slice(prefix.length)),
    ranges(keys) {
      if (keys instanceof Uint8Array) encode(keys);
      const { from, to } = rangeOf(keys, inside, encode);
      return [{ from, to: to.length === 0 ? AFTER_ALL_STRINGS : to }];
    },
    onlyRoute(keys, { byTag }) {
      if (typeof keys === 'object' && 'key' in keys) return prefix + keys.key;
      const start = typeof keys === 'string' ? prefix + keys : prefix;
      return byTag && tagOf(start) !== start ? start : undefined;
    },
  };
}

const isRecipeKey = (key: Uint8Array): boolean => RECIPES.every((byte, at) => key[at] === byte);
const latin1Route = (key: Uint8Array): string => Buffer.from(key.subarray(0, ROUTE_CHARACTERS)).toString('latin1');
const routeOfBytes = (key: Uint8Array): string => (isUtf8(key) ? readUtf8(key) : latin1Route(key));
/** The cut may fall inside an emoji. Its half has always been hashed as U+FFFD. */
const spreadRoute = (name: string, key: AnyKey): string => `${name}/${key}`.slice(0, ROUTE_CHARACTERS).toWellFormed();

/**
 * Splits a key that a recipe (such as a lock or queue) has stored into the recipe's kind, the instance's name, and the
 * key within that instance. Returns undefined for any other key.
 */
export function parseRecipeKey(stored: Uint8Array): { recipe: string; name: string; key: string } | undefined {
  if (!isRecipeKey(stored)) return undefined;
  const [recipe = '', name = '', ...rest] = readUtf8(stored.subarray(RECIPES.length)).split('\0');
  return { recipe, name, key: rest.join('\0') };
}

/** Returns the routing key that a store or recipe uses when it writes this stored key. */
export function routeOfStoredKey(stored: Uint8Array): string {
  const parts = parseRecipeKey(stored);
  if (parts === undefined) return routeOfBytes(stored);
  return parts.recipe === SPREAD_RECIPE ? spreadRoute(parts.name, parts.key) : parts.name;
}

/**
 * Returns the key mapping for a store with byte keys. A key that is valid UTF-8 is routed to the same shard as the
 * equivalent string key.
 */
export function byteKeys(prefix: string): Keyspace {
  const inside = encodeUtf8(prefix);
  const encodeBound = (key: AnyKey): Uint8Array => {
    if (key instanceof Uint8Array) return checked(concat(inside, key));
    throw new SynodError('ERR_SYNOD_KEY', `Invalid key: expected a Uint8Array, got ${show(key)}.`);
  };
  const encode = (key: AnyKey): Uint8Array => {
    const stored = encodeBound(key);
    if (!isRecipeKey(stored)) return stored;
    throw new SynodError('ERR_SYNOD_KEY', "Keys that begin with the bytes ff 'synod' 00 are reserved for recipes.");
  };
  const route = (key: AnyKey): string => routeOfBytes(encode(key));
  return {
    route,
    encode,
    decode: (key) => key.slice(inside.length),
    ranges: (keys) => without(rangeOf(keys, inside, encodeBound), RECIPE_KEYS),
    onlyRoute(keys, { byTag }) {
      if (typeof keys === 'object' && 'key' in keys) return route(keys.key);
      // Routing decodes a byte key as UTF-8 if it is valid, and as Latin-1 otherwise. All keys of the store are
      // therefore certain to be in one shard only if the store's prefix has the same hash tag under both decodings.
      const tag = tagOf(prefix);
      return byTag && tag !== prefix && tag === tagOf(latin1Route(inside)) ? prefix : undefined;
    },
  };
}

/**
 * Returns the key mapping for one instance of a recipe, such as one lock or queue. All its keys are routed by the
 * instance's `name`, and so share a shard. Only a rate limiter's keys are spread over all shards.
 */
export function recipeKeys(recipe: string, name: string): Keyspace {
  const isApart = recipe === SPREAD_RECIPE;
  const inside = joinKey(RECIPES, `${recipe}\0${name}\0`);
  const encode = (key: AnyKey): Uint8Array => checked(joinKey(inside, key as string));
  return {
    route: (key) => (isApart ? spreadRoute(name, key) : name),
    encode,
    decode: (key) => readUtf8(key.subarray(inside.length)),
    ranges: (keys) => [rangeOf(keys, inside, encode)],
    onlyRoute: () => (isApart ? undefined : name),
  };
}
