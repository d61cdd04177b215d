/**
 * Encodes the commands and queries of an upgraded kv machine (machine/kv/protocol/layout). machine/kv/protocol/decode
 * reads the replies.
 */
import { createHash } from 'node:crypto';
import { highWord, wordAt } from '../../../base/bits.ts';
import { CommandWriter } from './command-writer.ts';
import {
  ATOMIC_HEADER_BYTES,
  CALENDAR_BASE,
  CHECK_EMPTY,
  CHECK_EQUALS,
  CHECK_EXPIRES_WITHIN,
  CHECK_EXPIRY,
  CHECK_NOT,
  CHECK_PRESENT,
  CHECK_REVISION,
  CHECK_UNIFORM,
  FINGERPRINT_BYTES,
  IDEMPOTENT_HEADER_BYTES,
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
  ITEM_HEADER_BYTES,
  ITEM_INCREMENT,
  ITEM_INSPECT,
  ITEM_LAST,
  ITEM_MOVE,
  ITEM_PUT,
  ITEM_SPLICE,
  ITEM_STAMP,
  ITEM_TAKE,
  ITEM_TOUCH,
  KV_ATOMIC,
  KV_CHANGES,
  KV_HISTORY,
  KV_IDEMPOTENT,
  KV_INFO,
  KV_ONCE,
  KV_RUN,
  KV_UPGRADE,
  KV_UPGRADE_KEY,
  KV_VERSION,
  KV_VERSION_LATEST,
  ONCE_HEADER_BYTES,
  RANGE_KEYS,
  RUN_HEADER_BYTES,
  SIDECAR_PREFIX_BYTES,
  SPLICE_BYTES_MAX,
  TTL_KEPT,
} from './layout.ts';
import { KV_DELETE, KV_GET } from './single-key.ts';

/** One check or operation of a command. */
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
  /** Takes `costUs` from a rate limiter's allowance, which holds at most `holdsUs`. Both are microseconds. */
  take: (key: Uint8Array, costUs: number, holdsUs: number): Item => ({
    kind: ITEM_TAKE,
    key,
    operand: costUs,
    ttl: holdsUs,
  }),

  // The remaining items need version 3. Ranges are [from, to); an empty `to` has no upper bound.

  /** Holds if the range has no key. */
  empty: (from: Uint8Array, to: Uint8Array): Item => ({ kind: CHECK_EMPTY, key: from, value: to }),
  /** Holds if every key with the prefix has this value, and so also if there is no such key. */
  uniform: (prefix: Uint8Array, value: Uint8Array): Item => ({ kind: CHECK_UNIFORM, key: prefix, value }),
  /** Holds if the key has the raw expiry that `inspect` reported. A missing or permanent key has 0. */
  expiryIs: (key: Uint8Array, expiry: number): Item => ({ kind: CHECK_EXPIRY, key, operand: expiry }),
  /** Holds if the key exists and expires in less than `ms`. */
  expiresWithin: (key: Uint8Array, ms: number): Item => ({ kind: CHECK_EXPIRES_WITHIN, key, operand: ms }),
  not: (check: Item): Item => ({ ...check, kind: check.kind ^ CHECK_NOT }),
  /** Evaluates a check among the operations. If it fails, the next `count` items answer KV_SKIPPED. */
  guard: (check: Item, count = 1): Item => ({ ...check, kind: check.kind | ITEM_GUARD, ttl: count }),
  /** Puts a value under the prefix followed by the command's revision in SEQUENCE_BYTES digits. Returns that key. */
  append: (prefix: Uint8Array, value: Uint8Array, ttl = 0): Item => ({ kind: ITEM_APPEND, key: prefix, value, ttl }),
  /** Puts a value in which the digits of the command's revision overwrite the bytes from `offset` on. */
  stamp: (key: Uint8Array, value: Uint8Array, offset: number): Item => ({
    kind: ITEM_STAMP,
    key,
    value,
    operand: offset,
  }),
  first: (from: Uint8Array, to: Uint8Array): Item => ({ kind: ITEM_FIRST, key: from, value: to }),
  last: (from: Uint8Array, to: Uint8Array): Item => ({ kind: ITEM_LAST, key: from, value: to }),
  /**
   * Claims the first `count` free jobs of the queue with this key prefix. It hides each job's `wait/` key for `ttl` ms
   * and increments the job's attempt count. Unlike other items, it has several results. Each job produces two: its
   * `wait/` entry and its payload. The final result is KV_NOT_FOUND if no job is left, or KV_OK if there may be more.
   */
  claim: (prefix: Uint8Array, count: number, ttl: number): Item => ({
    kind: ITEM_CLAIM,
    key: prefix,
    operand: count,
    ttl,
  }),
  inspect: (key: Uint8Array): Item => ({ kind: ITEM_INSPECT, key }),
  /** Writes bytes at an offset (-1 appends), fills a gap with zeros and keeps the expiry. */
  splice: (key: Uint8Array, offset: number, value: Uint8Array, maxLength = SPLICE_BYTES_MAX): Item => ({
    kind: ITEM_SPLICE,
    key,
    value,
    operand: offset,
    ttl: maxLength,
  }),
  /** Adds two signed 64-bit integers in canonical decimal form. `ttl` applies only to a new key. */
  add: (key: Uint8Array, decimal: Uint8Array, ttl = 0): Item => ({ kind: ITEM_ADD, key, value: decimal, ttl }),
  /** Copies a value to another key. If `ttl` is TTL_KEPT, the destination gets the expiry of the source. */
  copy: (from: Uint8Array, to: Uint8Array, ttl = TTL_KEPT): Item => ({ kind: ITEM_COPY, key: from, value: to, ttl }),
  move: (from: Uint8Array, to: Uint8Array, ttl = TTL_KEPT): Item => ({ kind: ITEM_MOVE, key: from, value: to, ttl }),
  /** Sets the shard's calendar, which then advances with log time. The leader does so every second while keys can expire. */
  clock: (unixMs: number): Item => ({ kind: ITEM_CLOCK, key: new Uint8Array(), operand: unixMs }),
};

/** The `ttl` that binds a key to a lease. */
export const leased = (id: number): number => -id;
/** The `ttl` that expires a key when the shard's calendar reaches a Unix time in ms. */
export const calendar = (unixMs: number): number => CALENDAR_BASE + Math.min(Math.max(unixMs, 1), 2 ** 52);

/** True for the kinds of items that a query may contain. */
export function isReadingKind(kind: number): boolean {
  if (kind >= ITEM_GUARD || (kind >= CHECK_REVISION && kind <= CHECK_UNIFORM)) return true;
  return kind === ITEM_GET || kind === ITEM_INSPECT || kind === ITEM_FIRST || kind === ITEM_LAST;
}

export const isReadOnly = (items: readonly Item[]): boolean => items.every(({ kind }) => isReadingKind(kind));

const padded = (length: number): number => (length + 3) & ~3;

const encoder = new TextEncoder();
/**
 * This module has its own writer, so that its encoders cannot overwrite a command that a store call has left in the
 * thread's shared writer.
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
 * Returns the kv version that a command upgrades to, or 0 if it is not an upgrade command. The command may start with
 * the prefix that addresses the kv sidecar. Its key length field is ignored, as it is by the machine.
 */
export function upgradeVersion(command: Uint8Array): number {
  if (!ArrayBuffer.isView(command)) return 0;
  const isSidecar = command.length === SIDECAR_PREFIX_BYTES + UPGRADE.length;
  if (!isSidecar && command.length !== UPGRADE.length) return 0;
  const inner = isSidecar ? command.subarray(SIDECAR_PREFIX_BYTES) : command;
  if (!UPGRADE.every((byte, at) => inner[at] === byte || (at > 0 && at <= 4))) return 0;
  return inner[4] === KV_VERSION || inner[4] === KV_VERSION_LATEST ? inner[4] : 0;
}

export const isUpgrade = (command: Uint8Array): boolean => upgradeVersion(command) !== 0;

export function encodeAtomic(
  checks: readonly Item[],
  operations: readonly Item[],
  others: readonly Item[] = [],
): Uint8Array {
  return writer.atomic(checks, operations, others).slice();
}

/** Queries the keys in [from, to). An empty `to` has no upper bound, and a `limit` of 0 returns as many as fit. */
export function encodeRange(from: Uint8Array, to: Uint8Array, limit = 0, flags = 0): Uint8Array {
  return writer.range(from, to, limit, flags).slice();
}

/** Queries the changes after a revision, omitting the first `skip`. */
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

/** Like `encodeOnce`, but a repeat with another fingerprint answers KV_ID_REUSED. */
export function encodeIdempotent(
  id: Uint8Array,
  fingerprint: Uint8Array,
  keptMs: number,
  command: Uint8Array,
): Uint8Array {
  const bytes = new Uint8Array(IDEMPOTENT_HEADER_BYTES + command.length);
  new Int32Array(bytes.buffer, 0, 10).set([KV_IDEMPOTENT, 0, 0, 0, 0, 0, 0, 0, keptMs, highWord(keptMs)]);
  bytes.set(id, 8);
  bytes.set(fingerprint, ONCE_HEADER_BYTES);
  bytes.set(command, IDEMPOTENT_HEADER_BYTES);
  return bytes;
}

export function fingerprintOf(bytes: Uint8Array): Uint8Array {
  return createHash('sha256').update(bytes).digest().subarray(0, FINGERPRINT_BYTES);
}

/** Like `encodeHistory`, but only for keys in the ranges. `skip` counts changes of all keys. */
export function encodeChanges(
  after: number,
  skip: number,
  ranges: readonly { from: Uint8Array; to: Uint8Array }[],
  keysOnly = false,
): Uint8Array {
  const bytes = new Uint8Array(
    ranges.reduce((sum, { from, to }) => sum + 8 + padded(from.length) + padded(to.length), 20),
  );
  const words = new Int32Array(bytes.buffer);
  words.set([KV_CHANGES | (keysOnly ? RANGE_KEYS << 8 : 0), skip, after, highWord(after), ranges.length]);
  let at = 20;
  for (const { from, to } of ranges) {
    words.set([from.length, to.length], at / 4);
    bytes.set(from, at + 8);
    bytes.set(to, at + 8 + padded(from.length));
    at += 8 + padded(from.length) + padded(to.length);
  }
  return bytes;
}

/** A query for the machine's version, revision and log time. */
export const encodeInfo = (): Uint8Array => Uint8Array.of(KV_INFO, 0, 0, 0, 0, 0, 0, 0);

/**
 * True if a command may enlarge the state. False if it only reads or deletes, even when it is wrapped in an ATOMIC,
 * ONCE, IDEMPOTENT or RUN command.
 */
export function mayGrow(command: Uint8Array): boolean {
  const op = command[0];
  if (op === KV_GET || op === KV_DELETE) return false;
  if (op === KV_ONCE) return mayGrow(command.subarray(ONCE_HEADER_BYTES));
  if (op === KV_IDEMPOTENT) return mayGrow(command.subarray(IDEMPOTENT_HEADER_BYTES));
  if (op === KV_RUN) return mayRunGrow(command);
  if (op !== KV_ATOMIC || command.length < ATOMIC_HEADER_BYTES) return true;
  const words = new DataView(command.buffer, command.byteOffset, command.length);
  const checks = words.getInt32(4, true);
  const items = checks + words.getInt32(8, true) + words.getInt32(12, true);
  let at = ATOMIC_HEADER_BYTES;
  for (let i = 0; i < items; i++) {
    if (at + ITEM_HEADER_BYTES > command.length) return true;
    const sizes = words.getUint32(at, true);
    const kind = sizes & 0xff;
    if (i >= checks && !isReadingKind(kind) && kind !== ITEM_DELETE && kind !== ITEM_CLEAR) return true;
    at += ITEM_HEADER_BYTES + padded(sizes >>> 8) + padded(words.getUint32(at + 4, true));
  }
  return false;
}

function mayRunGrow(run: Uint8Array): boolean {
  for (let at = RUN_HEADER_BYTES; at < run.length; ) {
    const length = wordAt(run, at);
    if (length <= 0 || length > run.length || run[at + 4] === KV_RUN) return true;
    if (mayGrow(run.subarray(at + 4, at + 4 + length))) return true;
    at += 4 + padded(length);
  }
  return false;
}
