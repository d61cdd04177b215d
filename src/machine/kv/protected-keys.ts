/**
 * Recognizes a kv command that may write Synod's own records: those of ids, runs, timers and messages. Callers may still
 * read them, and may write the other reserved keys, which hold leases, parked jobs and recipes.
 *
 * What it answers for a malformed command does not matter, since the kv machine refuses that.
 * @hot
 */

import { type CommandCursor, commandCursor, isSingleKey } from '../../wire/kv/cursor.ts';
import { isReadingKind } from '../../wire/kv/encode.ts';
import {
  ITEM_CLEAR,
  ITEM_COPY,
  ITEM_MOVE,
  RESERVED_BYTES,
  SIDECAR_PREFIX_BYTES,
  sidecarPrefix,
} from '../../wire/kv/layout.ts';
import { KV_REQUEST } from '../../wire/kv/request.ts';
import { reservedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_LEASE, RESERVED_PARKED } from '../../wire/kv/reserved-kinds.ts';
import { KV_OPCODES_END } from '../../wire/kv/sidecar-mark.ts';
import { KV_GET, kvCommandBytes } from '../../wire/kv/single-key.ts';

const MARK = sidecarPrefix();
/** The names of the recipes are text, so all kinds of records lie between these keys. */
const FIRST = reservedKey(0, 0);
const END = reservedKey(0x20, 0);
const PARKED_BYTES = RESERVED_BYTES + 4;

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
export function writesProtectedKey(bytes: Uint8Array, at: number, end: number): boolean {
  const op = bytes[at];
  // Most commands are a user's own, or have a single key that is not reserved.
  if (op >= KV_OPCODES_END || op === KV_REQUEST) return false;
  if (isSingleKey(op) && bytes[at + kvCommandBytes(op, 0, 0)] !== 0xff) return false;
  return commandCursor.walk(bytes, at, end, isInCommands);
}

function isInCommands(cursor: CommandCursor): boolean {
  while (cursor.nextCommand()) {
    const { bytes, op } = cursor;
    if (cursor.isMalformed || op === KV_GET) continue;
    if (isSingleKey(op) && isProtected(bytes, cursor.keyAt, cursor.keyLength)) return true;
    while (cursor.nextItem()) if (isInItem(cursor)) return true;
  }
  return false;
}

function isInItem(item: CommandCursor): boolean {
  const { bytes, kind, keyAt, keyLength, valueAt, valueLength } = item;
  if (kind === ITEM_CLEAR) {
    const endsLater = valueLength === 0 || compare(bytes, valueAt, valueLength, FIRST) > 0;
    return endsLater && compare(bytes, keyAt, keyLength, END) < 0;
  }
  if ((kind === ITEM_COPY || kind === ITEM_MOVE) && isProtected(bytes, valueAt, valueLength)) return true;
  return isProtected(bytes, keyAt, keyLength) && !isReadingKind(kind);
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
