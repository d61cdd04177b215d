/**
 * Recognizes the calls that reach a partition whose restore is being unpacked (machine/kv/restored-partitions). Those of the
 * machine wait as they do for overdue timers (catch-up.ts).
 */

import { align, wordAt } from '../../base/bits.ts';
import { type CommandCursor, commandCursor, isSingleKey } from '../../wire/kv/cursor.ts';
import {
  CHECK_EMPTY,
  CHECK_UNIFORM,
  ITEM_CLEAR,
  ITEM_COPY,
  ITEM_FIRST,
  ITEM_LAST,
  ITEM_MOVE,
  KV_RANGE,
} from '../../wire/kv/layout.ts';
import { OPERATION_BYTES, operationOf } from '../../wire/kv/message-commands.ts';
import { hasPrefix, meetsRange, OP_MEASURE } from '../../wire/kv/partition-format.ts';
import { afterMarks } from '../kv/protected-keys.ts';
import { type Call, routeOf } from './catch-up.ts';

const RANGE_HEADER_BYTES = 16;
const KIND_MASK = 0x3f;
const RANGE_KINDS: readonly number[] = [ITEM_CLEAR, ITEM_FIRST, ITEM_LAST, CHECK_EMPTY];

/** A query throws this if its reply has no way to make the caller wait. */
export class PartitionUnpacking extends Error {}

/** Tests a command or query of the machine. */
export const isOfPartition = (call: Call, tag: Uint8Array): boolean =>
  operationOf(call.bytes, call.offset, call.length) === 0 && hasPrefix(routeOf(call, true), tag);

export const measuresPartition = ({ bytes, offset, length }: Call, tag: Uint8Array): boolean =>
  operationOf(bytes, offset, length) === OP_MEASURE &&
  hasPrefix(bytes, tag, offset + OPERATION_BYTES + Float64Array.BYTES_PER_ELEMENT, offset + length);

/** True if a kv command or query may read or write a key that begins with `tag`. */
export function reachesPartition({ bytes, offset, length }: Call, tag: Uint8Array): boolean {
  return commandCursor.walk(bytes, afterMarks(bytes, offset, offset + length), offset + length, (cursor) => {
    while (cursor.nextCommand()) {
      if (cursor.op === KV_RANGE && isInRange(cursor, tag)) return true;
      if (isSingleKey(cursor.op) && hasPrefix(bytes, tag, cursor.keyAt, cursor.keyAt + cursor.keyLength)) return true;
      while (cursor.nextItem()) if (isInItem(cursor, tag)) return true;
    }
    return false;
  });
}

function isInRange({ bytes, at, end }: CommandCursor, tag: Uint8Array): boolean {
  const [fromLength, toLength] = [wordAt(bytes, at + 8), wordAt(bytes, at + 12)];
  const [fromAt, toAt] = [at + RANGE_HEADER_BYTES, at + RANGE_HEADER_BYTES + align(fromLength, 4)];
  if (fromAt > end || fromLength < 0 || toLength < 0 || toAt < fromAt || toAt + toLength > end) return false;
  return meetsRange(tag, bytes.subarray(fromAt, fromAt + fromLength), bytes.subarray(toAt, toAt + toLength));
}

function isInItem({ bytes, kind, keyAt, keyLength, valueAt, valueLength }: CommandCursor, tag: Uint8Array): boolean {
  const [key, value] = [bytes.subarray(keyAt, keyAt + keyLength), bytes.subarray(valueAt, valueAt + valueLength)];
  const plain = kind & KIND_MASK;
  if (RANGE_KINDS.includes(plain)) return meetsRange(tag, key, value);
  if (plain === CHECK_UNIFORM && hasPrefix(tag, key)) return true;
  return hasPrefix(key, tag) || ((plain === ITEM_COPY || plain === ITEM_MOVE) && hasPrefix(value, tag));
}
