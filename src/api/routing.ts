/**
 * Maps a key to its shard. The mapping must be the same in every process and release, because a key that was routed
 * to another shard would not find its state there.
 *
 *   key ─ FNV-1a over its UTF-8 bytes, mixed ─▶ hash mod shards = group
 *
 * @hot
 */
import { SynodError } from '../base/errors.ts';
import { KEY_BYTES_MAX } from '../base/limits.ts';
import type { GroupId } from '../base/types.ts';

/** A session that is opened without a key uses the shard of this key. */
export const SESSION_KEY = '0';

const FNV_OFFSET = 0x811c9dc5;
const FNV_PRIME = 0x01000193;
/** The code points at which the length of the UTF-8 or UTF-16 encoding changes. */
const ONE_BYTE = 0x80;
const TWO_BYTES = 0x800;
const SURROGATES = 0xd800;
const LOW_SURROGATES = 0xdc00;
const SURROGATES_END = 0xe000;
const REPLACEMENT = 0xfffd;
const SUPPLEMENTARY = 0x10000;
const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;
/** The number of distinct routing hashes. Passing it to `groupOfKey` as the shard count returns the key's full hash. */
export const HASH_RANGE = 2 ** 32;

/**
 * Returns the group of `key` among `shards`. FORMAT: 32-bit FNV-1a over the UTF-8 bytes of the key (a lone surrogate
 * counts as U+FFFD), finalized as in murmur3, as an unsigned number modulo `shards`.
 */
export function groupOfKey(key: string, shards: number): GroupId {
  // One shard needs no hash, unless the key may be invalid. A UTF-16 unit takes at most three bytes.
  if (shards === 1 && typeof key === 'string' && key.length > 0 && 3 * key.length <= KEY_BYTES_MAX) return 0;
  return groupOfHash(hashOfKey(key) >>> 0, shards);
}

function groupOfHash(hash: number, shards: number): GroupId {
  // Unless V8 knows that all three numbers have 32 bits, it takes a floating-point remainder, which is far slower.
  return shards === HASH_RANGE ? hash : (hash % (shards >>> 0)) >>> 0;
}

/** Returns the routing hash as a signed word. */
function hashOfKey(key: string): number {
  if (typeof key !== 'string' || key.length === 0) failKey();
  let hash = FNV_OFFSET;
  let size = 0;
  for (let i = 0; i < key.length; i += 1) {
    let code = key.charCodeAt(i);
    if (code < ONE_BYTE) {
      hash = Math.imul(hash ^ code, FNV_PRIME);
      size += 1;
      continue;
    }
    if (code >= SURROGATES && code < SURROGATES_END) {
      const low = code < LOW_SURROGATES && i + 1 < key.length ? key.charCodeAt(i + 1) : 0;
      const isPair = low >= LOW_SURROGATES && low < SURROGATES_END;
      code = isPair ? SUPPLEMENTARY + ((code - SURROGATES) << 10) + (low - LOW_SURROGATES) : REPLACEMENT;
      if (isPair) i += 1;
    }
    hash = hashCodePoint(hash, code);
    size += code < TWO_BYTES ? 2 : code < SUPPLEMENTARY ? 3 : 4;
  }
  if (size > KEY_BYTES_MAX) failKey();
  return finalize(hash);
}

/**
 * Returns the routing hash of the key `bytes[from, to)` without creating a string, or -1 if the key is not ASCII. The
 * shard of the key is this hash modulo the shard count.
 */
export function hashOfAsciiKey(bytes: Uint8Array, from: number, to: number, byTag: boolean): number {
  let hash = FNV_OFFSET;
  let open = -1;
  let close = -1;
  for (let at = from; at < to; at++) {
    const byte = bytes[at];
    hash = Math.imul(hash ^ byte, FNV_PRIME);
    if (byte < OPENING_BRACE) continue;
    if (byte >= ONE_BYTE) return -1;
    if (open < 0 && byte === OPENING_BRACE) open = at;
    else if (open >= 0 && close < 0 && byte === CLOSING_BRACE) close = at;
  }
  return byTag && close > open + 1 ? hashOfAsciiKey(bytes, open + 1, close, false) : finalize(hash) >>> 0;
}

/** Adds the UTF-8 bytes of a code point above U+007F to the hash. */
function hashCodePoint(hash: number, code: number): number {
  if (code < TWO_BYTES) {
    hash = Math.imul(hash ^ (0xc0 | (code >> 6)), FNV_PRIME);
  } else if (code < SUPPLEMENTARY) {
    hash = Math.imul(hash ^ (0xe0 | (code >> 12)), FNV_PRIME);
    hash = Math.imul(hash ^ (0x80 | ((code >> 6) & 0x3f)), FNV_PRIME);
  } else {
    hash = Math.imul(hash ^ (0xf0 | (code >> 18)), FNV_PRIME);
    hash = Math.imul(hash ^ (0x80 | ((code >> 12) & 0x3f)), FNV_PRIME);
    hash = Math.imul(hash ^ (0x80 | ((code >> 6) & 0x3f)), FNV_PRIME);
  }
  return Math.imul(hash ^ (0x80 | (code & 0x3f)), FNV_PRIME);
}

/**
 * Mixes the bits of the hash with murmur3's finalizer. FNV-1a alone leaves the low bits of short keys correlated, which
 * would spread keys unevenly when the hash is taken modulo the shard count.
 */
function finalize(hash: number): number {
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}

function failKey(): never {
  throw new SynodError('ERR_SYNOD_KEY', `Invalid key: expected a string of 1 to ${KEY_BYTES_MAX} bytes in UTF-8.`);
}

/**
 * The parameters that map keys to shards. They are constant while a cluster runs.
 *
 * @category Advanced
 */
export interface Routing {
  /** The number of shards. */
  readonly shards: number;
  /**
   * True if a key's hash tag (the text within `{…}`) selects its shard. If this is false, or a key has no tag, the
   * whole key selects the shard.
   */
  readonly byTag: boolean;
  /**
   * True if the kv machine runs as a sidecar next to a user's machine. Every kv command must then begin with a fixed
   * prefix that distinguishes it from the user machine's commands.
   */
  readonly isKvBeside?: boolean;
  /** Present if the machine has `state: 'store'`. The keys that begin with `{` then hold its values. */
  readonly isStoreBacked?: true;
  /** Present if the machine has `transactions: 'partitioned'`. */
  readonly isPartitioned?: true;
}

/**
 * Returns a key's hash tag, which is the text within its first `{…}`. Returns the whole key if there are no such braces
 * or they are empty.
 */
export function tagOf(key: string): string {
  const start = key.indexOf('{');
  if (start < 0) return key;
  const end = key.indexOf('}', start + 1);
  return end > start + 1 ? key.slice(start + 1, end) : key;
}

/** Returns the hash that lets the record of an id follow its key to a new shard, as a signed word. 0 means unknown. */
export function routeHashOf(key: string): number {
  // An invalid key is left for the call to refuse.
  const tag = typeof key === 'string' ? tagOf(key) : '';
  return tag === '' || 3 * tag.length > KEY_BYTES_MAX ? 0 : hashOfKey(tag);
}

/** UTF-8 encodes every lone surrogate as U+FFFD, so distinct routing keys would be one. */
export function refuseLoneSurrogate(key: string): void {
  if (typeof key !== 'string' || key.isWellFormed()) return;
  throw new SynodError(
    'ERR_SYNOD_KEY',
    'Invalid key: it has a lone surrogate, such as half an emoji. Cut text only between characters. If 0.13 has stored data under this key, key.toWellFormed() reaches it.',
  );
}

/** Returns the routing hash of a valid ASCII key without braces, or else 0. One pass then replaces all checks of the key. */
function hashOfPlainKey(key: string): number {
  if (typeof key !== 'string' || key.length === 0 || key.length > KEY_BYTES_MAX) return 0;
  let hash = FNV_OFFSET | 0;
  for (let i = 0; i < key.length; i++) {
    const code = key.charCodeAt(i);
    if (code >= OPENING_BRACE) return 0;
    hash = Math.imul(hash ^ code, FNV_PRIME);
  }
  return finalize(hash);
}

export function shardOf(key: string, { shards, byTag }: Routing): number {
  const hash = shards === 1 ? 0 : hashOfPlainKey(key);
  if (hash !== 0) return groupOfHash(hash >>> 0, shards);
  refuseLoneSurrogate(key);
  return groupOfKey(byTag && typeof key === 'string' ? tagOf(key) : key, shards);
}

const shardKeys = new WeakMap<Routing, string[]>();

/**
 * Returns an array whose element i is a key that routes to shard i. Callers use these keys to address a particular
 * shard through methods that take a key.
 */
export function keysOfShards(routing: Routing): string[] {
  const known = shardKeys.get(routing);
  if (known !== undefined) return known;
  const keys = new Map<number, string>();
  for (let n = 0; keys.size < routing.shards; n++) keys.set(shardOf(`${n}`, routing), `${n}`);
  const all = Array.from({ length: routing.shards }, (_, shard) => keys.get(shard) as string);
  shardKeys.set(routing, all);
  return all;
}
