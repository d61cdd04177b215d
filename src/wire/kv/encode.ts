/**
 * Encodes the commands and queries of kv protocol versions 2 to 4, such as transactions, range queries and history
 * queries (wire/kv/layout). wire/kv/decode reads the replies.
 */

import { align, highWord } from '../../base/bits.ts';
import { CommandWriter } from './command-writer.ts';
import { type CommandCursor, commandCursor } from './cursor.ts';
import {
  CHANGES_FROM_KEYS,
  CHECK_EMPTY,
  CHECK_EQUALS,
  CHECK_EXPIRES_WITHIN,
  CHECK_EXPIRY,
  CHECK_GROUPS,
  CHECK_NOT,
  CHECK_PRESENT,
  CHECK_REVISION,
  CHECK_UNIFORM,
  FINGERPRINT_BYTES,
  ITEM_ADD,
  ITEM_APPEND,
  ITEM_CLAIM,
  ITEM_CLEAR,
  ITEM_CLOCK,
  ITEM_COPY,
  ITEM_DELETE,
  ITEM_FIRST,
  ITEM_GET,
  ITEM_GUARD,
  ITEM_INCREMENT,
  ITEM_INSPECT,
  ITEM_LAST,
  ITEM_MOVE,
  ITEM_PUT,
  ITEM_SLICE,
  ITEM_SPLICE,
  ITEM_STAMP,
  ITEM_TAKE,
  ITEM_TOUCH,
  KV_ATOMIC,
  KV_CHANGES,
  KV_HISTORY,
  KV_INFO,
  KV_ONCE,
  KV_RANGE,
  KV_UPGRADE,
  KV_UPGRADE_KEY,
  KV_VERSION,
  KV_VERSION_LATEST,
  ONCE_HEADER_BYTES,
  ONCE_KEY,
  PARKED_DELAYED,
  RANGE_KEYS,
  SIDECAR_PREFIX_BYTES,
  SPLICE_BYTES_MAX,
  TTL_KEPT,
} from './layout.ts';
import { parkedKey, reservedKey } from './reserved-keys.ts';
import { RESERVED_LEASE, RESERVED_PARKED } from './reserved-kinds.ts';
import { sha256Prefix } from './sha256.ts';
import { KV_DELETE, KV_GET } from './single-key.ts';

/** One check (a precondition) or one operation of a kv transaction. */
export interface Item {
  kind: number;
  key: Uint8Array;
  value?: Uint8Array | undefined;
  operand?: number;
  ttl?: number;
}

export const item = {
  revision: (key: Uint8Array, revision: number): Item => ({ kind: CHECK_REVISION, key, operand: revision }),
  present: (key: Uint8Array): Item => ({ kind: CHECK_PRESENT, key }),
  equals: (key: Uint8Array, value: Uint8Array): Item => ({ kind: CHECK_EQUALS, key, value }),
  put: (key: Uint8Array, value: Uint8Array, ttl = 0): Item => ({ kind: ITEM_PUT, key, value, ttl }),
  get: (key: Uint8Array): Item => ({ kind: ITEM_GET, key }),
  delete: (key: Uint8Array): Item => ({ kind: ITEM_DELETE, key }),
  increment: (key: Uint8Array, by: number, ttl = 0): Item => ({ kind: ITEM_INCREMENT, key, operand: by, ttl }),
  /** Sets a new TTL. If `revision` is not 0, the key must have that revision. */
  touch: (key: Uint8Array, ttl: number, revision = 0): Item => ({ kind: ITEM_TOUCH, key, operand: revision, ttl }),
  clear: (from: Uint8Array, to: Uint8Array): Item => ({ kind: ITEM_CLEAR, key: from, value: to }),
  /**
   * An operation that takes tokens from a rate limiter's token bucket. Tokens are measured in microseconds of refill
   * time: `costUs` is the amount to take, and `holdsUs` is the bucket's capacity.
   */
  take: (key: Uint8Array, costUs: number, holdsUs: number): Item => ({
    kind: ITEM_TAKE,
    key,
    operand: costUs,
    ttl: holdsUs,
  }),

  // The following checks and operations need kv protocol version 3. Key ranges are [from, to), and an empty `to` means
  // no upper bound.

  /** A check that passes if no key exists in the range [from, to). */
  empty: (from: Uint8Array, to: Uint8Array): Item => ({ kind: CHECK_EMPTY, key: from, value: to }),
  /** A check that passes if every key with the prefix has this value. It also passes if no key has the prefix. */
  uniform: (prefix: Uint8Array, value: Uint8Array): Item => ({ kind: CHECK_UNIFORM, key: prefix, value }),
  /**
   * A check that passes if the key's expiry, in the internal encoding that `inspect` reports, equals `expiry`. A
   * missing or permanent key has the expiry 0.
   */
  expiryIs: (key: Uint8Array, expiry: number): Item => ({ kind: CHECK_EXPIRY, key, operand: expiry }),
  /** A check that passes if the key exists and expires in less than `ms` milliseconds. */
  expiresWithin: (key: Uint8Array, ms: number): Item => ({ kind: CHECK_EXPIRES_WITHIN, key, operand: ms }),
  not: (check: Item): Item => ({ ...check, kind: check.kind ^ CHECK_NOT }),
  /**
   * Turns a check into a guard that is placed among a transaction's operations. If the check fails, the next `count`
   * operations are skipped and return KV_SKIPPED.
   */
  guard: (check: Item, count = 1): Item => ({ ...check, kind: check.kind | ITEM_GUARD, ttl: count }),
  /**
   * An operation that stores a value under a new key: `prefix` followed by the transaction's revision as SEQUENCE_BYTES
   * hexadecimal digits. Its result is that key.
   */
  append: (prefix: Uint8Array, value: Uint8Array, ttl = 0): Item => ({ kind: ITEM_APPEND, key: prefix, value, ttl }),
  /**
   * An operation that stores `value` with the transaction's revision embedded in it. The revision's hexadecimal digits
   * overwrite the value's bytes from `offset` on.
   */
  stamp: (key: Uint8Array, value: Uint8Array, offset: number): Item => ({
    kind: ITEM_STAMP,
    key,
    value,
    operand: offset,
  }),
  first: (from: Uint8Array, to: Uint8Array): Item => ({ kind: ITEM_FIRST, key: from, value: to }),
  last: (from: Uint8Array, to: Uint8Array): Item => ({ kind: ITEM_LAST, key: from, value: to }),
  /**
   * An operation that claims the first `count` available jobs of the queue with this key prefix. It hides each job's
   * `wait/` key for `ttl` ms and increments the job's attempt count. Unlike other operations, it has several results:
   * two for each job (the `wait/` entry and the payload), and then a final status. That status is KV_NOT_FOUND if no
   * job is left, or KV_OK if there may be more.
   */
  claim: (prefix: Uint8Array, count: number, ttl: number): Item => ({
    kind: ITEM_CLAIM,
    key: prefix,
    operand: count,
    ttl,
  }),
  /** Like `get`, for the bytes from `first` to `last`. A negative index counts from the end. Only for a query. */
  slice: (key: Uint8Array, first: number, last: number): Item => ({ kind: ITEM_SLICE, key, operand: first, ttl: last }),
  inspect: (key: Uint8Array): Item => ({ kind: ITEM_INSPECT, key }),
  /**
   * An operation that overwrites part of a key's value, starting at `offset` (-1 appends). If `offset` is past the end
   * of the value, the gap is filled with zeros. The key keeps its expiry.
   */
  splice: (key: Uint8Array, offset: number, value: Uint8Array, maxLength = SPLICE_BYTES_MAX): Item => ({
    kind: ITEM_SPLICE,
    key,
    value,
    operand: offset,
    ttl: maxLength,
  }),
  /**
   * An operation that adds `decimal` to the key's value. Both are signed 64-bit integers written as decimal text
   * without leading zeros. `ttl` applies only if the key is created.
   */
  add: (key: Uint8Array, decimal: Uint8Array, ttl = 0): Item => ({ kind: ITEM_ADD, key, value: decimal, ttl }),
  /** Copies a value to another key. If `ttl` is TTL_KEPT, the destination gets the expiry of the source. */
  copy: (from: Uint8Array, to: Uint8Array, ttl = TTL_KEPT): Item => ({ kind: ITEM_COPY, key: from, value: to, ttl }),
  move: (from: Uint8Array, to: Uint8Array, ttl = TTL_KEPT): Item => ({ kind: ITEM_MOVE, key: from, value: to, ttl }),
  /**
   * An operation that tells the shard the wall-clock time, for keys that expire at a date. Between such updates, that
   * time advances with the shard's log time. The leader sends an update every second while any key can expire.
   */
  clock: (unixMs: number): Item => ({ kind: ITEM_CLOCK, key: new Uint8Array(), operand: unixMs }),
};

// An item's `ttl` may be one of these too.
export { calendar, leased } from './expiry.ts';

/**
 * Returns true if a transaction item of this kind (a check or an operation) never writes, so that a read-only query may
 * contain it.
 */
export function isReadingKind(kind: number): boolean {
  if (kind >= ITEM_GUARD || (kind >= CHECK_REVISION && kind <= CHECK_GROUPS)) return true;
  return kind === ITEM_GET || kind === ITEM_SLICE || kind === ITEM_INSPECT || kind === ITEM_FIRST || kind === ITEM_LAST;
}

/** Returns the offset that an index of `item.slice` names in a value of this length. It may lie beyond the end. */
export const indexIn = (length: number, index: number): number => Math.max(0, index < 0 ? length + index : index);

export const isReadOnly = (items: readonly Item[]): boolean => items.every(({ kind }) => isReadingKind(kind));

const encoder = new TextEncoder();
/**
 * This module does not use the thread's shared `commandWriter`, because its encoders would overwrite a command that a
 * store call has written there and not yet sent.
 */
const writer = new CommandWriter();

export function encodeUpgrade(version = KV_VERSION): Uint8Array {
  const key = encoder.encode(KV_UPGRADE_KEY);
  const bytes = new Uint8Array(8 + key.length);
  new Int32Array(bytes.buffer).set([KV_UPGRADE | (key.length << 8), version]);
  bytes.set(key, 8);
  return bytes;
}

const UPGRADE = encodeUpgrade();

/**
 * Returns the kv protocol version that a command upgrades to, or 0 if it is not an upgrade command. The command may
 * start with the 16-byte prefix that routes it to a kv machine running beside a user's machine. The command's key
 * length field is not checked, because the kv machine does not check it either.
 */
function upgradeVersion(command: Uint8Array): number {
  if (!ArrayBuffer.isView(command)) return 0;
  const isSidecar = command.length === SIDECAR_PREFIX_BYTES + UPGRADE.length;
  if (!isSidecar && command.length !== UPGRADE.length) return 0;
  const inner = isSidecar ? command.subarray(SIDECAR_PREFIX_BYTES) : command;
  if (!UPGRADE.every((byte, at) => inner[at] === byte || (at > 0 && at <= 4))) return 0;
  return inner[4] >= KV_VERSION && inner[4] <= KV_VERSION_LATEST ? inner[4] : 0;
}

export const isUpgrade = (command: Uint8Array): boolean => upgradeVersion(command) !== 0;

export function encodeAtomic(
  checks: readonly Item[],
  operations: readonly Item[],
  others: readonly Item[] = [],
): Uint8Array {
  return writer.atomic(checks, operations, others).slice();
}

/**
 * Encodes a query for the keys in [from, to). An empty `to` means no upper bound, and a `limit` of 0 asks for as many
 * entries as fit in one reply.
 */
export function encodeRange(from: Uint8Array, to: Uint8Array, limit = 0, flags = 0): Uint8Array {
  return writer.range(from, to, limit, flags).slice();
}

/** Encodes a query for the changes made after revision `after`, omitting the first `skip` of them. */
export function encodeHistory(after: number, skip = 0): Uint8Array {
  return new Uint8Array(Int32Array.of(KV_HISTORY, skip, after, highWord(after)).buffer);
}

/** Wraps a command so that it is applied once per id. The id has ONCE_ID_BYTES bytes. */
export function encodeOnce(id: Uint8Array, keptMs: number, command: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(ONCE_HEADER_BYTES + command.length);
  new Int32Array(bytes.buffer, 0, 2).set([KV_ONCE, keptMs]);
  bytes.set(id, 8);
  bytes.set(command, ONCE_HEADER_BYTES);
  return bytes;
}

/** Returns the fingerprint of `bytes`, in `to` if it is given. */
export const fingerprintOf = (bytes: Uint8Array, to: Uint8Array = new Uint8Array(FINGERPRINT_BYTES)): Uint8Array =>
  sha256Prefix(bytes, to);

/**
 * Encodes a query for the changes made after revision `after` to keys within `ranges`. The first `skip` changes are
 * omitted, counted before the filtering by range.
 */
export function encodeChanges(
  after: number,
  skip: number,
  ranges: readonly { from: Uint8Array; to: Uint8Array }[],
  flags = 0,
): Uint8Array {
  const bytes = new Uint8Array(
    ranges.reduce((sum, { from, to }) => sum + 8 + align(from.length, 4) + align(to.length, 4), 20),
  );
  const words = new Int32Array(bytes.buffer);
  words.set([KV_CHANGES | (flags << 8), skip, after, highWord(after), ranges.length]);
  let at = 20;
  for (const { from, to } of ranges) {
    words.set([from.length, to.length], at / 4);
    bytes.set(from, at + 8);
    bytes.set(to, at + 8 + align(from.length, 4));
    at += 8 + align(from.length, 4) + align(to.length, 4);
  }
  return bytes;
}

/** Like `encodeChanges` without values, but large values do not shorten the history that answers it. */
export function encodeKeyChanges(...[after, skip, ranges]: Parameters<typeof encodeChanges>): Uint8Array {
  return encodeChanges(after, skip, ranges, RANGE_KEYS | CHANGES_FROM_KEYS);
}

/** Encodes a query for the kv machine's protocol version, newest revision and log time. */
export const encodeInfo = (): Uint8Array => Uint8Array.of(KV_INFO, 0, 0, 0, 0, 0, 0, 0);

/**
 * True if a command may enlarge the state. False if it only reads, deletes or renews, even when it is wrapped in an
 * ATOMIC, ONCE, IDEMPOTENT or RUN command. Writing one of the EXEMPT_PREFIXES counts as renewing.
 */
export const mayGrow = (command: Uint8Array): boolean => commandCursor.walk(command, 0, command.length, mayAnyGrow);

function mayAnyGrow(cursor: CommandCursor): boolean {
  while (cursor.nextCommand()) {
    const { op } = cursor;
    if (op === KV_GET || op === KV_DELETE || op === KV_RANGE) continue;
    if (op === KV_UPGRADE && isUpgrade(cursor.bytes.subarray(cursor.at, cursor.end))) continue;
    if (op !== KV_ATOMIC) return true;
    while (cursor.nextItem()) if (mayItemGrow(cursor)) return true;
    if (cursor.isMalformed) return true;
  }
  return false;
}

function mayItemGrow({ bytes, kind, isCheck, keyAt }: CommandCursor): boolean {
  if (isCheck || isReadingKind(kind) || NOT_GROWING.includes(kind)) return false;
  // Moving a parked job only changes its delay.
  if (kind === ITEM_MOVE) return !startsWith(bytes, keyAt, PARKED_PREFIX);
  if (kind === ITEM_PUT) for (const prefix of EXEMPT_PREFIXES) if (startsWith(bytes, keyAt, prefix)) return false;
  return true;
}

/** CLAIM only moves jobs, and a full store could never drain its queues without it. */
const NOT_GROWING: readonly number[] = [ITEM_DELETE, ITEM_CLEAR, ITEM_TOUCH, ITEM_CLOCK, ITEM_CLAIM];
/**
 * The records of leases, and the keys of locks, elections and schedules (`recipeKeys` in store/keyspace.ts).
 * There is only one per holder, waiter or schedule, and the job that frees memory may need them. A delayed job is put
 * only in place of its claim, and a failure that is not recorded would count as a lost claim.
 */
const EXEMPT_PREFIXES = [
  reservedKey(RESERVED_LEASE, 0),
  parkedKey(PARKED_DELAYED, recipePrefix('queue')),
  ...['lock', 'election', 'schedule', 'schedule-done'].map(recipePrefix),
];
const PARKED_PREFIX = reservedKey(RESERVED_PARKED, 0);

function recipePrefix(recipe: string): Uint8Array {
  return Uint8Array.of(...ONCE_KEY.slice(0, -1), ...encoder.encode(`${recipe}\0`));
}

function startsWith(bytes: Uint8Array, at: number, prefix: Uint8Array): boolean {
  for (let i = 0; i < prefix.length; i++) if (bytes[at + i] !== prefix[i]) return false;
  return true;
}
