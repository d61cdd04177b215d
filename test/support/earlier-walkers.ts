/** The seven parsers of kv commands in release 0.7, as the reference for those that use the cursor. Do not improve them. */
import { type Routing, shardOf } from '../../src/api/routing.ts';
import { align, wordAt } from '../../src/base/bits.ts';
import { parseRecipeKey, routeOfStoredKey, TURN_RECIPE } from '../../src/client/store/keyspace.ts';
import { PARKED_PREFIX_BYTES, reservedKind } from '../../src/client/store/reserved-kind.ts';
import { emptyCommand } from '../../src/machine/command-batch.ts';
import { isReadingKind, isUpgrade } from '../../src/machine/kv/protocol/encode.ts';
import {
  ATOMIC_HEADER_BYTES,
  CHECK_REVISION,
  IDEMPOTENT_HEADER_BYTES,
  ITEM_ADD,
  ITEM_APPEND,
  ITEM_CLAIM,
  ITEM_CLEAR,
  ITEM_CLOCK,
  ITEM_COPY,
  ITEM_DELETE,
  ITEM_GET,
  ITEM_HEADER_BYTES,
  ITEM_INCREMENT,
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
  KV_ONCE,
  KV_PUTS,
  KV_RANGE,
  KV_RUN,
  KV_UPGRADE,
  ONCE_HEADER_BYTES,
  ONCE_ID_BYTES,
  ONCE_KEY,
  PUTS_HEADER_BYTES,
  PUTS_KEY_BITS,
  PUTS_MAX,
  RANGE_COUNT,
  RESERVED_BYTES,
  RESERVED_LEASE,
  RESERVED_PARKED,
  RUN_HEADER_BYTES,
} from '../../src/machine/kv/protocol/layout.ts';
import { reservedKey } from '../../src/machine/kv/protocol/reserved-keys.ts';
import {
  hasOperand,
  KV_DELETE,
  KV_GET,
  KV_HEADER_BYTES,
  KV_INCREMENT,
  KV_OPERAND_BYTES,
  KV_PUT,
  KV_SWAP,
  keyOfKvCommand,
  kvCommandBytes,
} from '../../src/machine/kv/protocol/single-key.ts';
import { TransactionReader } from '../../src/machine/kv/transaction-reader.ts';

const encoder = new TextEncoder();
const OWN_KINDS_END = 0x20;
const WRAPPERS_MAX = 2;

export type KeyVisitor = (bytes: Uint8Array, at: number, length: number) => void;

export class WrittenKeys {
  readonly #onKey: KeyVisitor;
  readonly #command = emptyCommand();
  readonly #items = new TransactionReader();

  constructor(onKey: KeyVisitor) {
    this.#onKey = onKey;
  }

  /** Visits the keys of the command in the bytes [at, end). Returns false if the command may also write other keys. */
  visit(bytes: Uint8Array, words: Int32Array, at: number, end: number): boolean {
    this.#command.bytes = bytes;
    this.#command.words = words;
    return this.#visit(at, end, 0);
  }

  #visit(at: number, end: number, wrappers: number): boolean {
    if (end - at < KV_HEADER_BYTES || wrappers > WRAPPERS_MAX) return false;
    const first = this.#command.words[at >> 2];
    const op = first & 0xff;
    if (op >= KV_PUT && op <= KV_INCREMENT)
      return this.#visitKey(at + kvCommandBytes(op, 0, 0), (first >>> 8) & 0xffff, end);
    if (op === KV_ONCE) return this.#visit(at + ONCE_HEADER_BYTES, end, wrappers + 1);
    if (op === KV_IDEMPOTENT) return this.#visit(at + IDEMPOTENT_HEADER_BYTES, end, wrappers + 1);
    if (op === KV_RUN) return this.#visitRun(at, end, wrappers + 1);
    if (op === KV_PUTS) return this.#visitPuts(at, end);
    return op === KV_ATOMIC && this.#visitItems(at, end);
  }

  #visitRun(from: number, end: number, wrappers: number): boolean {
    for (let at = from + RUN_HEADER_BYTES; at < end; ) {
      const length = this.#command.words[at >> 2];
      at += 4;
      if (!(length <= end - at && this.#visit(at, at + length, wrappers))) return false;
      at += align(length, 4);
    }
    return true;
  }

  #visitPuts(at: number, end: number): boolean {
    const { words } = this.#command;
    const count = words[(at >> 2) + 1];
    const sizes = (at + PUTS_HEADER_BYTES) >> 2;
    if (count > PUTS_MAX) return false;
    for (let i = 0, key = 4 * (sizes + count); i < count; i++) {
      const length = words[sizes + i] & ((1 << PUTS_KEY_BITS) - 1);
      if (!this.#visitKey(key, length, end)) return false;
      key += length;
    }
    return true;
  }

  #visitItems(at: number, end: number): boolean {
    const items = this.#items;
    this.#command.offset = at;
    this.#command.length = end - at;
    if (!items.open(this.#command, true)) return false;
    items.rewind();
    while (items.next()) {
      const { kind } = items;
      if (isReadingKind(kind)) continue;
      const hasTarget = kind === ITEM_COPY || kind === ITEM_MOVE;
      if (hasTarget ? !this.#visitKey(4 * items.valueAt, items.valueLength, end) : !writesOneKey(kind)) return false;
      if (!this.#visitKey(4 * items.keyAt, items.keyLength, end)) return false;
    }
    return true;
  }

  #visitKey(at: number, length: number, end: number): boolean {
    const { bytes } = this.#command;
    if (at + length > end) return false;
    if (bytes[at] === 0xff && bytes[at + RESERVED_BYTES - 1] < OWN_KINDS_END) return false;
    this.#onKey(bytes, at, length);
    return true;
  }
}

function writesOneKey(kind: number): boolean {
  if (kind === ITEM_PUT || kind === ITEM_DELETE || kind === ITEM_TOUCH || kind === ITEM_INCREMENT) return true;
  return kind === ITEM_TAKE || kind === ITEM_SPLICE || kind === ITEM_ADD || kind === ITEM_STAMP;
}

/** The names of the recipes are text, so all kinds of records lie between these keys. */
const FIRST = reservedKey(0, 0);
const END = reservedKey(0x20, 0);
const PARKED_BYTES = RESERVED_BYTES + 4;
/** The shortest time to live that a remote session of any release gives to the record of an id. */
const RECORD_TTL_MS_MIN = 120_000;
const ITEM_TTL_BYTE = 16;

const padded = (length: number): number => (length + 3) & ~3;

/** Tests the kv command in `bytes[at, end)`, which has no mark. */
export function writesProtectedKey(bytes: Uint8Array, at: number, end: number, wrappers = 0): boolean {
  if (end - at <= KV_HEADER_BYTES) return false;
  const op = bytes[at];
  if (op > KV_INCREMENT) return wrappers <= WRAPPERS_MAX && isInCompound(bytes, at, end, wrappers);
  const key = at + KV_HEADER_BYTES + (hasOperand(op) ? KV_OPERAND_BYTES : 0);
  return bytes[key] === 0xff && op !== KV_GET && isProtected(bytes, key, bytes[at + 1] | (bytes[at + 2] << 8));
}

function isInCompound(bytes: Uint8Array, at: number, end: number, wrappers: number): boolean {
  const op = bytes[at];
  if (op === KV_PUTS) return isInPuts(bytes, at);
  if (op === KV_ATOMIC) return isInItems(bytes, at, end);
  if (op === KV_ONCE && bytes[at + ONCE_HEADER_BYTES] === KV_ATOMIC)
    return isInItems(bytes, at + ONCE_HEADER_BYTES, end, at + ONCE_HEADER_BYTES - ONCE_ID_BYTES);
  if (op === KV_ONCE) return writesProtectedKey(bytes, at + ONCE_HEADER_BYTES, end, wrappers + 1);
  if (op === KV_IDEMPOTENT) return writesProtectedKey(bytes, at + IDEMPOTENT_HEADER_BYTES, end, wrappers + 1);
  return op === KV_RUN && isInRun(bytes, at, end, wrappers + 1);
}

function isInRun(bytes: Uint8Array, from: number, end: number, wrappers: number): boolean {
  for (let at = from + RUN_HEADER_BYTES + 4; at < end; ) {
    const length = wordAt(bytes, at - 4);
    if (length <= 0 || length > end - at) return false;
    if (writesProtectedKey(bytes, at, at + length, wrappers)) return true;
    at += padded(length) + 4;
  }
  return false;
}

function isInPuts(bytes: Uint8Array, at: number): boolean {
  const count = Math.min(wordAt(bytes, at + 4), PUTS_MAX);
  const sizes = at + PUTS_HEADER_BYTES;
  for (let i = 0, key = sizes + 4 * count; i < count; i++) {
    const length = wordAt(bytes, sizes + 4 * i) & ((1 << PUTS_KEY_BITS) - 1);
    if (isProtected(bytes, key, length)) return true;
    key += length;
  }
  return false;
}

/** `idAt` is the offset of the id, if a ONCE command wraps the transaction. */
function isInItems(bytes: Uint8Array, from: number, end: number, idAt = -1): boolean {
  for (let at = from + ATOMIC_HEADER_BYTES; at + ITEM_HEADER_BYTES <= end; ) {
    const kind = bytes[at];
    const keyLength = wordAt(bytes, at) >>> 8;
    const valueLength = wordAt(bytes, at + 4);
    const key = at + ITEM_HEADER_BYTES;
    const value = key + padded(keyLength);
    if (valueLength < 0 || valueLength > end - value) return false;
    if (kind === ITEM_CLEAR) {
      const endsLater = valueLength === 0 || compare(bytes, value, valueLength, FIRST) > 0;
      if (endsLater && compare(bytes, key, keyLength, END) < 0) return true;
    } else if (isProtected(bytes, key, keyLength) && !isReadingKind(kind) && !isAcknowledgment(bytes, at)) {
      if ((kind !== ITEM_PUT && kind !== ITEM_DELETE) || !isOwnRecord(bytes, key, keyLength, idAt)) return true;
    }
    if ((kind === ITEM_COPY || kind === ITEM_MOVE) && isProtected(bytes, value, valueLength)) return true;
    at = value + padded(valueLength);
  }
  return false;
}

/**
 * A remote session uses the key of its command's own id as scratch space (client/remote/kv-session). That forges nothing,
 * because the command runs only while that record is absent, and its reply then replaces the value.
 */
function isOwnRecord(bytes: Uint8Array, key: number, length: number, idAt: number): boolean {
  if (idAt < 0 || !isRecordOfId(bytes, key, length)) return false;
  for (let i = 0; i < ONCE_ID_BYTES; i++) if (bytes[key + RESERVED_BYTES + i] !== bytes[idAt + i]) return false;
  return true;
}

/** True for the item with which a remote session shortens the life of a reply that it has received. */
function isAcknowledgment(bytes: Uint8Array, item: number): boolean {
  if (bytes[item] !== ITEM_TOUCH || !isRecordOfId(bytes, item + ITEM_HEADER_BYTES, wordAt(bytes, item) >>> 8))
    return false;
  const high = wordAt(bytes, item + ITEM_TTL_BYTE + 4);
  return high > 0 || (high === 0 && wordAt(bytes, item + ITEM_TTL_BYTE) >>> 0 >= RECORD_TTL_MS_MIN);
}

function isRecordOfId(bytes: Uint8Array, key: number, length: number): boolean {
  return length === RESERVED_BYTES + ONCE_ID_BYTES && compare(bytes, key, RESERVED_BYTES, FIRST) === 0;
}

/** A parked key counts as the key that it becomes when it expires. */
function isProtected(bytes: Uint8Array, from: number, length: number): boolean {
  for (
    let at = from, left = length;
    left >= RESERVED_BYTES && bytes[at] === 0xff;
    at += PARKED_BYTES, left -= PARKED_BYTES
  ) {
    if (compare(bytes, at, left, FIRST) < 0 || compare(bytes, at, left, END) >= 0) return false;
    const kind = bytes[at + RESERVED_BYTES - 1];
    if (kind !== RESERVED_PARKED) return kind !== RESERVED_LEASE;
  }
  return false;
}

function compare(bytes: Uint8Array, at: number, length: number, other: Uint8Array): number {
  for (let i = 0; i < length && i < other.length; i++) if (bytes[at + i] !== other[i]) return bytes[at + i] - other[i];
  return length - other.length;
}

export function mayGrow(command: Uint8Array): boolean {
  const op = command[0];
  if (op === KV_GET || op === KV_DELETE || op === KV_RANGE || isUpgrade(command)) return false;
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
    const isRenewal = kind === ITEM_PUT && isExempt(command, at);
    const isJobDelay = kind === ITEM_MOVE && keyStartsWith(command, at, PARKED_PREFIX);
    if (i >= checks && !isReadingKind(kind) && !NOT_GROWING.includes(kind) && !isRenewal && !isJobDelay) return true;
    at += ITEM_HEADER_BYTES + padded(sizes >>> 8) + padded(words.getUint32(at + 4, true));
  }
  return false;
}

/** CLAIM only moves jobs, and a full store could never drain its queues without it. */
const NOT_GROWING: readonly number[] = [ITEM_DELETE, ITEM_CLEAR, ITEM_TOUCH, ITEM_CLOCK, ITEM_CLAIM];
/**
 * The records of leases, and the keys of locks, elections and schedules (`recipeKeys` in client/store/keyspace.ts).
 * There is only one per holder, waiter or schedule, and the job that frees memory may need them.
 */
const EXEMPT_PREFIXES = [
  reservedKey(RESERVED_LEASE, 0),
  ...['lock', 'election', 'schedule', 'schedule-done'].map((recipe) =>
    Uint8Array.of(...ONCE_KEY.slice(0, -1), ...encoder.encode(`${recipe}\0`)),
  ),
];
const PARKED_PREFIX = reservedKey(RESERVED_PARKED, 0);

/** True if the key of the item at byte `at` starts with `prefix`. */
const keyStartsWith = (command: Uint8Array, at: number, prefix: Uint8Array): boolean =>
  prefix.every((byte, i) => command[at + ITEM_HEADER_BYTES + i] === byte);

const isExempt = (command: Uint8Array, at: number): boolean =>
  EXEMPT_PREFIXES.some((prefix) => keyStartsWith(command, at, prefix));

function mayRunGrow(run: Uint8Array): boolean {
  for (let at = RUN_HEADER_BYTES; at < run.length; ) {
    const length = wordAt(run, at);
    if (length <= 0 || length > run.length || run[at + 4] === KV_RUN) return true;
    if (mayGrow(run.subarray(at + 4, at + 4 + length))) return true;
    at += 4 + padded(length);
  }
  return false;
}

const NAMES = new Map([
  [KV_PUT, 'put'],
  [KV_PUTS, 'put'],
  [KV_GET, 'get'],
  [KV_DELETE, 'delete'],
  [KV_SWAP, 'put'],
  [KV_INCREMENT, 'increment'],
  [KV_UPGRADE, 'upgrade'],
  [KV_RANGE, 'list'],
  [KV_HISTORY, 'watch'],
  [KV_CHANGES, 'watch'],
]);
const ITEM_NAMES = new Map([
  [ITEM_PUT, 'put'],
  [ITEM_GET, 'get'],
  [ITEM_DELETE, 'delete'],
  [ITEM_INCREMENT, 'increment'],
  [ITEM_TOUCH, 'touch'],
  [ITEM_CLEAR, 'clear'],
  [ITEM_TAKE, 'take'],
]);

export function nameOf(payload: Uint8Array): string | undefined {
  const op = payload[0] ?? 0;
  if (op === KV_ONCE) return nameOf(payload.subarray(ONCE_HEADER_BYTES));
  if (op === KV_IDEMPOTENT) return nameOf(payload.subarray(IDEMPOTENT_HEADER_BYTES));
  return op === KV_ATOMIC && payload.length >= ATOMIC_HEADER_BYTES ? nameOfAtomic(payload) : NAMES.get(op);
}

/** A transaction with a single operation is named after that operation. */
function nameOfAtomic(payload: Uint8Array): string {
  const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
  const [checks, operations, others] = [4, 8, 12].map((at) => view.getInt32(at, true)) as [number, number, number];
  let at = ATOMIC_HEADER_BYTES;
  for (let i = 0; i < checks && at + ITEM_HEADER_BYTES <= payload.length; i++)
    at += ITEM_HEADER_BYTES + padded(view.getInt32(at, true) >>> 8) + padded(view.getInt32(at + 4, true));
  const isOne = operations === 1 && others === 0;
  return (isOne ? ITEM_NAMES.get(payload[at] ?? 0) : undefined) ?? 'transaction';
}

export function canReroute(payload: Uint8Array, route: string, routing: Routing): boolean {
  if (payload[0] === KV_ONCE) return canReroute(payload.subarray(ONCE_HEADER_BYTES), route, routing);
  if (payload[0] === KV_IDEMPOTENT) return canReroute(payload.subarray(IDEMPOTENT_HEADER_BYTES), route, routing);
  if (payload[0] === KV_PUTS) return false;
  try {
    const shard = shardOf(route, routing);
    if (payload[0] !== KV_ATOMIC) return shardOf(keyOfKvCommand(payload) ?? route, routing) === shard;
    for (let at = ATOMIC_HEADER_BYTES; at < payload.length; ) {
      const keyAt = at + ITEM_HEADER_BYTES;
      const key = payload.subarray(keyAt, keyAt + (wordAt(payload, at) >>> 8));
      // The check of a turn affects only fairness, so it may miss its shard (key-turn.ts).
      const isTurnCheck = payload[at] === CHECK_REVISION && parseRecipeKey(key)?.recipe === TURN_RECIPE;
      if (!isTurnCheck && shardOf(routeOf(key) ?? route, routing) !== shard) return false;
      at = keyAt + padded(key.length) + padded(wordAt(payload, at + 4) >>> 0);
    }
    return true;
  } catch {
    // No shard can be computed for one of the payload's keys, so the payload cannot be sent to a new shard.
    return false;
  }
}

function routeOf(key: Uint8Array): string | undefined {
  const kind = reservedKind(key);
  if (kind === RESERVED_PARKED) return routeOf(key.subarray(PARKED_PREFIX_BYTES));
  return kind >= 0 || key.length === 0 ? undefined : routeOfStoredKey(key);
}

const SHORT_RESULTS = [ITEM_PUT, ITEM_DELETE, ITEM_INCREMENT, ITEM_TOUCH, ITEM_TAKE, ITEM_APPEND, ITEM_STAMP];

export function hasShortReply(command: Uint8Array): boolean {
  const op = command[0];
  if (op === KV_IDEMPOTENT) return hasShortReply(command.subarray(IDEMPOTENT_HEADER_BYTES));
  if (op !== KV_ATOMIC) return op >= KV_PUT && op <= KV_INCREMENT && op !== KV_GET;
  let checks = wordAt(command, 4);
  for (let at = ATOMIC_HEADER_BYTES; at < command.length; checks--) {
    if (checks <= 0 && !SHORT_RESULTS.includes(command[at])) return false;
    at += ITEM_HEADER_BYTES + padded(wordAt(command, at) >>> 8) + padded(wordAt(command, at + 4) >>> 0);
  }
  return true;
}

const RANGE_ENTRIES_MAX = 32;

export function isShort(query: Uint8Array): boolean {
  if (query[0] === KV_GET) return true;
  if (query[0] === KV_RANGE) {
    const limit = wordAt(query, 4);
    return (query[1] & RANGE_COUNT) === 0 && limit > 0 && limit <= RANGE_ENTRIES_MAX;
  }
  if (query[0] !== KV_ATOMIC) return false;
  for (let at = ATOMIC_HEADER_BYTES; at < query.length; ) {
    if ((query[at] !== ITEM_GET && query[at] !== CHECK_REVISION) || wordAt(query, at + 4) !== 0) return false;
    at += ITEM_HEADER_BYTES + (((wordAt(query, at) >>> 8) + 3) & ~3);
  }
  return true;
}
