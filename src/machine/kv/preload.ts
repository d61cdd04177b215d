/**
 * Loads the cold records that a change of the store is about to need. A change cannot be interrupted, but this can, because
 * it changes no state. Whatever it misses is still loaded by the change, so it affects only how long that waits.
 * @hot
 */
import { wordAt } from '../../base/bits.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { type CommandCursor, commandCursor, isSingleKey } from '../../wire/kv/cursor.ts';
import {
  CHECK_EMPTY,
  CHECK_NOT,
  EXPIRIES_MAX,
  ITEM_CLEAR,
  ITEM_COPY,
  ITEM_FIRST,
  ITEM_GUARD,
  ITEM_LAST,
  ITEM_MOVE,
} from '../../wire/kv/layout.ts';
import { compareKeys } from './block.ts';
import { type KvHashTable, keyAt } from './hash-table.ts';
import { blocksWith } from './key-walk.ts';
import { LEAF_BLOCKS } from './ordered-index.ts';

const ITEM_OPERAND_AT = 8;
/** A replayed log must take the same steps. */
const WEIGHT_BYTES = 8192;
/** A bound of a range may be one byte longer than a key. */
const key = new Int32Array(KEY_BYTES_MAX / 4 + 1);
const keyBytes = new Uint8Array(key.buffer);
/** The entries that each leaf with a run will have after the writes so far. */
const counts = new Map<number, number>();

/** Copies a key to `key`. Returns false if it is too long, for which the machine refuses the command. */
function setKey(bytes: Uint8Array, at: number, length: number): boolean {
  if (length > KEY_BYTES_MAX + 1) return false;
  key[length >> 2] = 0;
  for (let i = 0; i < length; i++) keyBytes[i] = bytes[at + i];
  return true;
}

/** Must precede the keys of one change. */
export function beginPreload(): void {
  if (counts.size > 0) counts.clear();
}

/** Loads a key's record, or else its leaf if the new key may split that. */
export function preloadKey(store: KvHashTable, bytes: Uint8Array, at: number, length: number): void {
  const { keys } = store;
  keys.missedLeaf = 0;
  if (!setKey(bytes, at, length) || store.find(key, 0, length, store.hash(key, 0, length)) !== 0) return;
  if (keys.missedLeaf === 0 || keys.cold?.hasRun(keys.missedLeaf) !== true) return;
  const count = (counts.get(keys.missedLeaf) ?? keys.missedCount) + 1;
  counts.set(keys.missedLeaf, count);
  if (count === LEAF_BLOCKS) store.seekKey(key, 0, length);
}

/** Returns the number of keys as which an entry counts in a step that frees it. */
export const weightOf = (store: KvHashTable, block: number): number =>
  1 + Math.floor(store.valueLength(block) / WEIGHT_BYTES);

/** Loads the first entries with a prefix, up to a weight or to a size of their values. Returns their weight. */
export function preloadPrefix(
  store: KvHashTable,
  prefix: Uint8Array,
  first: Uint8Array,
  weightMax: number,
  bytesMax = Number.POSITIVE_INFINITY,
): number {
  let weight = 0;
  let bytes = 0;
  // reason: once per step of a drop or migration
  for (const block of blocksWith(store, prefix, first)) {
    bytes += store.valueLength(block);
    weight += weightOf(store, block);
    if (weight >= weightMax || bytes >= bytesMax) break;
  }
  return weight;
}

/** Loads the first `count` entries of the current item's range, and the one after them. */
function preloadRange(store: KvHashTable, item: CommandCursor, count: number): void {
  const { keys } = store;
  if (!setKey(item.bytes, item.keyAt, item.keyLength)) return;
  store.seekKey(key, 0, item.keyLength);
  if (!setKey(item.bytes, item.valueAt, item.valueLength)) return;
  for (let left = count, block = keys.block; left > 0 && block !== 0; left--, block = keys.block) {
    const order = compareKeys(key, 0, item.valueLength, store.page(block), keyAt(block), store.keyLength(block));
    if (item.valueLength > 0 && order <= 0) return;
    keys.next();
  }
}

function preloadItem(store: KvHashTable, item: CommandCursor): void {
  const { bytes, valueAt, valueLength } = item;
  const kind = item.kind & ~(ITEM_GUARD | CHECK_NOT);
  if (kind === ITEM_CLEAR) {
    const limit = wordAt(bytes, item.itemAt + ITEM_OPERAND_AT);
    preloadRange(store, item, limit > 0 && limit < EXPIRIES_MAX ? limit : EXPIRIES_MAX);
  } else if (kind === ITEM_FIRST || kind === CHECK_EMPTY) preloadRange(store, item, 0);
  else if (kind !== ITEM_LAST) preloadKey(store, bytes, item.keyAt, item.keyLength);
  else if (valueLength > 0 && setKey(bytes, valueAt, valueLength)) {
    store.seekKey(key, 0, valueLength);
    store.keys.previous();
  }
  if (kind === ITEM_COPY || kind === ITEM_MOVE) preloadKey(store, bytes, valueAt, valueLength);
}

/** The store of the running `preloadCommand`. A closure over it would be an allocation for each command. */
let target: KvHashTable | undefined;

function preloadItems(cursor: CommandCursor): void {
  const store = target as KvHashTable;
  target = undefined;
  while (cursor.nextCommand() && !cursor.isMalformed) {
    if (isSingleKey(cursor.op)) preloadKey(store, cursor.bytes, cursor.keyAt, cursor.keyLength);
    while (cursor.nextItem()) preloadItem(store, cursor);
  }
}

/** Loads what the kv command in `bytes[from, end)` names. It has no sidecar mark, and may be malformed. */
export function preloadCommand(store: KvHashTable, bytes: Uint8Array, from: number, end: number): void {
  target = store;
  commandCursor.walk(bytes, from, end, preloadItems);
}
