/**
 * Recognizes a kv command that may write Synod's own records: those of ids, runs, timers and messages. Callers may still
 * read them, and may write the other reserved keys, which hold leases, parked jobs and recipes.
 *
 * It reads bytes, because a caller's payload need not be aligned. What it answers for a malformed command does not
 * matter, since the kv machine refuses that.
 * @hot
 */
import { isReadingKind } from './encode.ts';
import {
  ATOMIC_HEADER_BYTES,
  IDEMPOTENT_HEADER_BYTES,
  ITEM_CLEAR,
  ITEM_COPY,
  ITEM_DELETE,
  ITEM_HEADER_BYTES,
  ITEM_MOVE,
  ITEM_PUT,
  ITEM_TOUCH,
  KV_ATOMIC,
  KV_IDEMPOTENT,
  KV_ONCE,
  KV_PUTS,
  KV_RUN,
  ONCE_HEADER_BYTES,
  ONCE_ID_BYTES,
  PUTS_HEADER_BYTES,
  PUTS_KEY_BITS,
  PUTS_MAX,
  RESERVED_BYTES,
  RESERVED_LEASE,
  RESERVED_PARKED,
  RUN_HEADER_BYTES,
  SIDECAR_PREFIX_BYTES,
  sidecarPrefix,
} from './layout.ts';
import { reservedKey } from './reserved-keys.ts';
import { hasOperand, KV_GET, KV_HEADER_BYTES, KV_INCREMENT, KV_OPERAND_BYTES } from './single-key.ts';

const MARK = sidecarPrefix();
/** The names of the recipes are text, so all kinds of records lie between these keys. */
const FIRST = reservedKey(0, 0);
const END = reservedKey(0x20, 0);
const PARKED_BYTES = RESERVED_BYTES + 4;
/** A run may hold a command with an id. Any deeper command is malformed. */
const WRAPPERS_MAX = 2;
/** The shortest time to live that a remote session of any release gives to the record of an id. */
const RECORD_TTL_MS_MIN = 120_000;
const ITEM_TTL_BYTE = 16;

const padded = (length: number): number => (length + 3) & ~3;
const wordAt = (bytes: Uint8Array, at: number): number =>
  bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24);

/** Returns the offset after the sidecar marks at `from`. The sidecar and its kv machine each skip one. */
export function afterMarks(bytes: Uint8Array, from: number, end: number): number {
  let at = from;
  while (
    end - at >= SIDECAR_PREFIX_BYTES &&
    bytes[at] === MARK[0] &&
    compare(bytes, at, SIDECAR_PREFIX_BYTES, MARK) === 0
  )
    at += SIDECAR_PREFIX_BYTES;
  return at;
}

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
