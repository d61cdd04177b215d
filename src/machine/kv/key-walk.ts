/** Walks a store's keys as bytes, for the work on whole partitions. It allocates, and moves the cursor of the key index. */

import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { hasPrefix } from '../../wire/kv/partition-format.ts';
import { type KvHashTable, keyAt } from './hash-table.ts';
import type { ColdRecords } from './marks.ts';

/** The keys that one query measures, which takes about a millisecond. */
const MEASURED_KEYS_MAX = 8192;
const FETCHED_BLOCKS = 16;
const VIEWS_PER_STEP = 16;
const scratch = new Int32Array(KEY_BYTES_MAX / 4 + 1);
const scratchBytes = new Uint8Array(scratch.buffer);

/** The part of `KvRecords` that `reserveKey` uses. */
interface Records {
  readonly store: KvHashTable;
  readonly revision: Float64Array;
  prepare(
    words: Int32Array,
    at: number,
    length: number,
    hash: number,
    valueLength: number,
    willExpire: boolean,
  ): number;
}

/** Returns a key as padded words, which are valid until the next call. */
export function wordsOfKey(key: Uint8Array): Int32Array {
  scratch[key.length >> 2] = 0;
  scratchBytes.set(key);
  return scratch;
}

export function keyOfBlock(store: KvHashTable, block: number): Uint8Array {
  const at = 4 * keyAt(block);
  return new Uint8Array(store.region(block).bytes.subarray(at, at + store.keyLength(block)));
}

/** Returns a view of an entry's value. */
export function valueOfBlock(store: KvHashTable, block: number): Uint8Array {
  const at = 4 * store.valueAt(block);
  return store.region(block).bytes.subarray(at, at + store.valueLength(block));
}

/** Returns the address of a key's entry, even if it has expired, or 0. */
export function findKey(store: KvHashTable, key: Uint8Array): number {
  if (key.length > KEY_BYTES_MAX) return 0;
  const words = wordsOfKey(key);
  return store.find(words, 0, key.length, store.hash(words, 0, key.length));
}

/** Stores a value of zeros under one of the engine's own keys, which the history does not show. Returns its address. */
export function reserveKey(records: Records, key: Uint8Array, length: number, expiry = 0): number {
  const { store } = records;
  const words = wordsOfKey(key);
  const hash = store.hash(words, 0, key.length);
  records.revision[0] += 1;
  const block = store.setExpiry(records.prepare(words, 0, key.length, hash, length, expiry !== 0), hash, expiry);
  store.page(block).fill(0, store.valueAt(block), store.valueAt(block) + ((length + 3) >> 2));
  return block;
}

export function blockHasPrefix(store: KvHashTable, block: number, prefix: Uint8Array): boolean {
  const at = 4 * keyAt(block);
  return hasPrefix(store.region(block).bytes, prefix, at, at + store.keyLength(block));
}

/** Yields the addresses of the entries with this prefix, from the key `first` on. The store must not change meanwhile. */
export function* blocksWith(store: KvHashTable, prefix: Uint8Array, first = prefix): Generator<number> {
  const { keys } = store;
  store.seekKey(wordsOfKey(first), 0, first.length);
  for (let block = keys.block; block !== 0 && blockHasPrefix(store, block, prefix); block = keys.block) {
    keys.fetch(FETCHED_BLOCKS);
    keys.next();
    yield block;
  }
}

/** Returns the number of entries with this prefix, whose last byte must be below 0xff. */
export function countWith(store: KvHashTable, prefix: Uint8Array): number {
  return rankOf(store, prefix.with(-1, prefix[prefix.length - 1] + 1)) - rankOf(store, prefix);
}

/** Returns the number of entries before this key. */
export function rankOf(store: KvHashTable, key: Uint8Array): number {
  store.seekKey(wordsOfKey(key), 0, key.length);
  return store.keys.rank;
}

/** One step of a scan that its caller continues. It views cold records, so that it displaces nothing from the memory. */
export class PassingScan implements Disposable {
  readonly #cold: ColdRecords | undefined;
  readonly #firstView: number;

  constructor(store: KvHashTable) {
    this.#cold = store.keys.cold;
    this.#firstView = this.#cold?.views ?? 0;
    this.#cold?.beginViews(Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY, true);
  }

  /** True if the step has read so much that it should end. It needs two runs to be sure of passing a key. */
  get isLong(): boolean {
    const views = (this.#cold?.views ?? 0) - this.#firstView;
    return views > VIEWS_PER_STEP || (views > 2 && this.#cold?.isOverdue === true);
  }

  [Symbol.dispose](): void {
    this.#cold?.endViews();
  }
}

/** Counts some of the live keys with this prefix, and the bytes of the keys and values. `next` is the first one left. */
export function measureKeys(
  records: { store: KvHashTable; isExpired(block: number, logTimeMs: number): boolean },
  prefix: Uint8Array,
  first: Uint8Array,
  logTimeMs: number,
): { count: number; bytes: number; next?: Uint8Array } {
  const { store } = records;
  let [seen, count, bytes] = [0, 0, 0];
  using scan = new PassingScan(store);
  for (const block of blocksWith(store, prefix, first)) {
    if (seen++ === MEASURED_KEYS_MAX || scan.isLong) return { count, bytes, next: keyOfBlock(store, block) };
    if (records.isExpired(block, logTimeMs)) continue;
    count += 1;
    bytes += store.keyLength(block) + store.valueLength(block);
  }
  return { count, bytes };
}
