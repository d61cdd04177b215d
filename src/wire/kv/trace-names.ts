/**
 * Gives kv commands and queries their names in traces. The names are those of the store's public methods, such as
 * `list` for a range query and `watch` for a history query.
 */

import { wordAt } from '../../base/bits.ts';
import { type CommandCursor, commandCursor } from './cursor.ts';
import {
  ITEM_CLEAR,
  ITEM_DELETE,
  ITEM_GET,
  ITEM_INCREMENT,
  ITEM_PUT,
  ITEM_TAKE,
  ITEM_TOUCH,
  KV_ATOMIC,
  KV_CHANGES,
  KV_HISTORY,
  KV_PUTS,
  KV_RANGE,
  KV_UPGRADE,
  SIDECAR_PREFIX_BYTES,
} from './layout.ts';
import { startsWithMark } from './sidecar-mark.ts';
import { KV_DELETE, KV_GET, KV_INCREMENT, KV_PUT, KV_SWAP } from './single-key.ts';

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

/**
 * Returns the name of a kv call for traces, or undefined if the payload is not a kv call. `isSidecar` means that the kv
 * machine runs beside a user's machine, so only payloads with the kv routing prefix are kv calls.
 */
export function nameOfKvCall(payload: Uint8Array, isSidecar: boolean): string | undefined {
  if (isSidecar && !startsWithMark(payload)) return undefined;
  return commandCursor.walk(payload, isSidecar ? SIDECAR_PREFIX_BYTES : 0, payload.length, nameOf);
}

/** A transaction with a single operation is named after that operation. */
function nameOf(cursor: CommandCursor): string | undefined {
  if (cursor.isInRun || !cursor.nextCommand()) return undefined;
  if (cursor.op !== KV_ATOMIC) return NAMES.get(cursor.op);
  const isOne = wordAt(cursor.bytes, cursor.at + 8) === 1 && wordAt(cursor.bytes, cursor.at + 12) === 0;
  while (isOne && cursor.nextItem()) if (!cursor.isCheck) return ITEM_NAMES.get(cursor.kind) ?? 'transaction';
  return 'transaction';
}
