/**
 * Gives kv commands and queries their names in traces. The names are those of the store's public methods, such as
 * `list` for a range query and `watch` for a history query.
 */

import {
  ATOMIC_HEADER_BYTES,
  IDEMPOTENT_HEADER_BYTES,
  ITEM_CLEAR,
  ITEM_DELETE,
  ITEM_GET,
  ITEM_HEADER_BYTES,
  ITEM_INCREMENT,
  ITEM_PUT,
  ITEM_TAKE,
  ITEM_TOUCH,
  KV_ATOMIC,
  KV_CHANGES,
  KV_HISTORY,
  KV_IDEMPOTENT,
  KV_ONCE,
  KV_PUTS,
  KV_RANGE,
  KV_UPGRADE,
  ONCE_HEADER_BYTES,
  SIDECAR_PREFIX_BYTES,
  sidecarPrefix,
} from './layout.ts';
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
  if (!isSidecar) return nameOf(payload);
  const isMarked = sidecarPrefix().every((byte, at) => payload[at] === byte);
  return isMarked ? nameOf(payload.subarray(SIDECAR_PREFIX_BYTES)) : undefined;
}

function nameOf(payload: Uint8Array): string | undefined {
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

const padded = (length: number): number => (length + 3) & ~3;
