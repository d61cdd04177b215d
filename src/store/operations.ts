/** Converts the arguments of store calls to the checks and operations of a kv transaction. */

import { type Codec, cannotDecode, decodeNamed, noValue } from '../api/codecs/codecs.ts';
import type { CallOptions } from '../api/options.ts';
import { type Routing, shardOf, tagOf } from '../api/routing.ts';
import type { Field } from '../api/staging-buffer.ts';
import { dueMsOf } from '../api/temporal.ts';
import { looksLikeUnixTime } from '../base/durations.ts';
import { SynodError } from '../base/errors.ts';
import type { InlineItem } from '../wire/kv/command-writer.ts';
import { calendar, type Item, item } from '../wire/kv/encode.ts';
import { ITEM_PUT, TTL_KEPT } from '../wire/kv/layout.ts';
import { invalid, show } from './check-options.ts';
import { isKeepAlive, type KeepAlive } from './keep-alive.ts';
import type { AnyKey, Keyspace } from './keyspace.ts';
import { limitOptions, type NamedOptions } from './kv-calls.ts';
import type { Expected, GuardOptions, Named, PutOptions } from './types.ts';

/** One operation of a transaction, with the lease of a put. */
export interface Operation extends InlineItem {
  lease?: KeepAlive;
}

export interface Coding {
  readonly keys: Keyspace;
  codecOf(key: AnyKey): Codec<unknown>;
}

/** The longest time to live that the machine accepts. */
export const TTL_MS_MAX = 2 ** 52;

const UNIX_MS_MIN = 1e11;

/** Validates a required duration. */
export function wholeMs(name: string, ms: number | undefined): number {
  if (ms === undefined || !Number.isSafeInteger(ms) || ms <= 0 || ms > TTL_MS_MAX)
    throw invalid(name, 'an integer from 1 to 2^52 milliseconds', ms);
  return checkDuration(name, ms);
}

/** Refuses a point in time that was passed where a duration belongs. */
export function checkDuration(name: string, ms: number): number {
  if (!looksLikeUnixTime(ms)) return ms;
  const message = `Invalid ${name}: ${ms} looks like a Unix time, but must be a duration. Subtract Date.now() from it.`;
  throw new SynodError('ERR_SYNOD_CONFIG', message);
}

/** Validates an optional time to live. Returns 0 if there is none. */
export function checkTtl(ttlMs: number | undefined): number {
  return ttlMs === undefined ? 0 : wholeMs('ttlMs', ttlMs);
}

/**
 * Runs a codec's `encode`. The result may be the caller's own buffer or one that the codec reuses, so it must be copied
 * before the call returns or the codec runs again.
 */
export function encodeWith(codec: Codec<unknown>, value: unknown): Uint8Array {
  let encoded: Uint8Array;
  try {
    encoded = codec.encode(value);
    // Copying a view of a buffer that was transferred to another thread throws. Its length is 0.
    if (ArrayBuffer.isView(encoded) && encoded.length === 0) encoded = new Uint8Array(encoded);
  } catch (cause) {
    throw encodingError(cause);
  }
  if (ArrayBuffer.isView(encoded) && encoded.BYTES_PER_ELEMENT === 1) return encoded;
  throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid value: a codec must return a Uint8Array.');
}

/** Encodes a value into bytes that neither the caller nor the codec can change afterwards. */
export function encodeCopy(codec: Codec<unknown>, value: unknown): Uint8Array {
  return new Uint8Array(encodeWith(codec, value));
}

export const decodeWith = (codec: Codec<unknown>, stored: Uint8Array): unknown =>
  decodeNamed(codec, stored, 'the stored value');

function encodingError(cause: unknown): SynodError {
  if (cause instanceof SynodError) return cause;
  return noValue(`Cannot encode the value. ${(cause as Error)?.message ?? cause}`, { cause });
}

export function checkOf({ keys, codecOf }: Coding, key: AnyKey, expected: Expected<unknown>): Item {
  const name = keys.encode(key);
  if (expected === 'absent') return item.revision(name, 0);
  if (expected === 'present') return item.present(name);
  if (Number.isSafeInteger(expected) && (expected as number) >= 0) return item.revision(name, expected as number);
  if (typeof expected === 'object' && expected !== null && 'value' in expected)
    return item.equals(name, encodeCopy(codecOf(key), expected.value));
  throw invalid('condition', "'absent', 'present', a revision or { value }", expected);
}

/** Items that are created here all have one shape, which keeps the encoding of a command fast. */
export function itemOf<Key extends Field, Value extends Field>(
  kind: number,
  key: Key,
  value?: Value,
  operand = 0,
  ttl = 0,
): { kind: number; key: Key; value: Value | undefined; operand: number; ttl: number } {
  return { kind, key, value, operand, ttl };
}

export function putOf(coding: Coding, key: AnyKey, value: unknown, options?: PutOptions): Operation & Item {
  const encoded = encodeCopy(coding.codecOf(key), value);
  return putField(coding.keys.encode(key), encoded, options, false) as Operation & Item;
}

/**
 * Builds a put operation for a stored key and an encoded value. If `keepsTtl` is true and `options` specify no expiry,
 * the key keeps its current expiry.
 */
export function putField(name: Field, value: Field, options: PutOptions | undefined, keepsTtl: boolean): Operation {
  const expiry = options === undefined || options === null ? 0 : expiryOf(options);
  const lease = options?.lease;
  if (lease === undefined) return itemOf(ITEM_PUT, name, value, 0, expiry || (keepsTtl ? TTL_KEPT : 0));
  if (!isKeepAlive(lease)) throw invalid('lease', 'the result of await store.lease()', lease);
  return { ...itemOf(ITEM_PUT, name, value, 0, lease.ttlMs), lease };
}

/** Converts `ttlMs` or `expiresAt` to the `ttl` field of a kv operation. Returns 0 if neither is given. */
export function expiryOf({ ttlMs, expiresAt, lease }: PutOptions): number {
  if (Number(ttlMs !== undefined) + Number(expiresAt !== undefined) + Number(lease !== undefined) > 1)
    throw new SynodError('ERR_SYNOD_CONFIG', 'A key has one expiry. Pass only one of ttlMs, expiresAt and lease.');
  if (expiresAt === undefined) return checkTtl(ttlMs);
  const dueMs = dueMsOf(expiresAt);
  const unixMs = dueMs ?? (expiresAt as number);
  // Reject a number below UNIX_MS_MIN. It is most likely a time in seconds or a duration, and would make the key expire
  // immediately.
  if (Number.isSafeInteger(unixMs) && (unixMs >= UNIX_MS_MIN || dueMs !== undefined)) return calendar(unixMs);
  throw invalid('expiresAt', 'a Date, an Instant, a ZonedDateTime or a Unix time in milliseconds', expiresAt);
}

export function checkAddend(by: number): number {
  if (Number.isSafeInteger(by)) return by;
  throw invalid('increment', 'a safe integer', by);
}

/**
 * Decodes one value from a reply that covers several keys. A decoding error names the key, because the caller could not
 * otherwise tell which value failed.
 */
export function decodeValue({ codecOf }: Coding, key: AnyKey, value: Uint8Array): unknown {
  const codec = codecOf(key);
  try {
    return codec.decode(value);
  } catch (cause) {
    throw undecodable(key, cause);
  }
}

export function undecodable(key: AnyKey, cause: unknown): SynodError {
  return cannotDecode(`the value of ${show(key)}`, cause);
}

/**
 * Returns a transaction check that passes only while the lock in `held` is still held, together with the routing key of
 * the lock's shard. Returns undefined if no lock is given.
 */
export function guardOf({ held }: GuardOptions): { check: Item; route: string; name: string } | undefined {
  if (held === undefined) return undefined;
  if (!isKeepAlive(held)) throw invalid('held', 'the result of await lock()', held);
  const { key, revision, route } = held.heldKey;
  return { check: item.revision(key, revision), route, name: held.name };
}

/** Throws ERR_SYNOD_CROSS_SHARD if two routing keys that are used in the same command map to different shards. */
export function sameShard(routing: Routing, one: string, other: string): void {
  const [first, second] = [shardOf(one, routing), shardOf(other, routing)];
  if (first === second) return;
  throw new SynodError(
    'ERR_SYNOD_CROSS_SHARD',
    `'${one}' is in shard ${first} and '${other}' is in shard ${second}, but a command can use only one shard. ${crossShardRemedy(routing, one, other)}`,
  );
}

function crossShardRemedy({ byTag }: Routing, one: string, other: string): string {
  if (!byTag) return 'This cluster ignores hash tags, so write in two idempotent steps.';
  const [tag, otherTag] = [tagOf(one), tagOf(other)];
  const asLatin1 = (text: string): string => Buffer.from(text).toString('latin1');
  if (asLatin1(tag) === otherTag || asLatin1(otherTag) === tag)
    return 'Keys that are not valid UTF-8 need an ASCII hash tag. Encode the tag, for example with encodeURIComponent.';
  return `Give both keys the same hash tag ${tag === one ? '{…}' : `'{${tag}}'`}, or write in two idempotent steps.`;
}

export function notANumber(key: AnyKey): SynodError {
  return noValue(
    `Cannot increment '${String(key)}': its value is not a decimal integer, or the sum is not a safe integer. Nothing was changed.`,
  );
}

/**
 * Returns only the timeout, the signal and the idempotency id from a call's options. If there is an id, it is validated
 * and `idsKeptMs` is added.
 */
export function optionsWithId(
  options: (CallOptions & Named) | undefined,
  idsKeptMs?: number,
): NamedOptions | undefined {
  const { id } = options ?? {};
  if (id === undefined) return limitOptions(options);
  if (typeof id !== 'string' || id === '') throw invalid('id', 'a non-empty string that is unique to this write', id);
  const limits = limitOptions(options);
  // Spreading is slow, even if there is nothing to spread.
  return limits === undefined ? { id, idsKeptMs } : { id, idsKeptMs, ...limits };
}
