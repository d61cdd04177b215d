/**
 * Drops the keys of a partition at one point of the log, and frees them in steps. A drop stores the machine's revision in
 * a SWEEP record (wire/kv/partition-format). While that exists, the partition's values, timers and ids with no higher
 * revision count as expired. Snapshots, restores and resharding keep the revisions of keys, and so continue the sweep.
 *
 *   begin ─▶ hidden ─ sweep, before each batch: logged ids ─▶ values ─▶ earlier ids ─▶ timers ─▶ ids ─▶ the record is removed
 */

import { routeHashOf } from '../../api/routing.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { CHANGE_DELETE, PARKED_TIMER, RESERVED_BYTES } from '../../wire/kv/layout.ts';
import { LOGGED_TAG_AT } from '../../wire/kv/logged-ids.ts';
import { writeNumbers } from '../../wire/kv/message-format.ts';
import { hasPrefix, partitionKey, TAG_BYTES_MAX } from '../../wire/kv/partition-format.ts';
import { dueKey, isRecordKey, parkedKey, readRoutedKey, reservedKey } from '../../wire/kv/reserved-keys.ts';
import {
  RESERVED_DUE,
  RESERVED_ID,
  RESERVED_LEASE,
  RESERVED_LOGGED_ID,
  RESERVED_PARKED,
  RESERVED_PARTITION_ID,
  RESERVED_SWEEP,
  RESERVED_TIMER,
} from '../../wire/kv/reserved-kinds.ts';
import { type KvHashTable, keyAt } from './hash-table.ts';
import type { KvHistory } from './history.ts';
import { blockHasPrefix, blocksWith, keyOfBlock, valueOfBlock, wordsOfKey } from './key-walk.ts';
import { preloadPrefix, weightOf } from './preload.ts';

/** The keys that one step examines, which takes a few milliseconds. A replayed log must take the same steps. */
export const SWEPT_PER_STEP = 2000;
const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;
const DOUBLE_BYTES = 8;
const NOTHING = new Uint8Array(0);
const SWEEPS = reservedKey(RESERVED_SWEEP, 0);
/** Before DROPS_FROM, the record of an id has only the hash of its partition. */
const EARLIER_IDS = reservedKey(RESERVED_ID, 0);
const TIMERS = reservedKey(RESERVED_TIMER, 0);
const PARKED_TIMERS = parkedKey(PARKED_TIMER, NOTHING);
/** The offsets of the routing key in the keys of a timer (wire/kv/reserved-keys). */
const TIMER_ROUTE_AT = RESERVED_BYTES + 2;
const DUE_ROUTE_AT = dueKey(0, NOTHING, NOTHING).length;

const sweepKey = reservedKey(RESERVED_SWEEP, KEY_BYTES_MAX);
const sweepWords = new Int32Array(sweepKey.buffer);

/** The part of `KvRecords` that a drop uses. */
interface Records {
  readonly store: KvHashTable;
  readonly revision: Float64Array;
  readonly history: KvHistory | undefined;
  prepare(words: Int32Array, at: number, length: number, hash: number, valueLength: number): number;
  remove(block: number, hash: number, kind: number): void;
  forget(block: number, hash: number, kind: number): void;
  hashOf(block: number): number;
}

export class DroppedPartitions {
  /** The number of sweeps that are under way. */
  count = 0;
  /** True from ID_LOG_FROM on, when a sweep leaves out the earlier ids if none can be its own. It is set before each batch. */
  skipsIds = false;
  /** True from WEIGHED_SWEEPS_FROM on, and likewise set before each batch. */
  weighsValues = false;
  readonly #records: Records;
  readonly #store: KvHashTable;

  constructor(records: Records) {
    this.#records = records;
    this.#store = records.store;
  }

  /** Must be called when the store has been restored. */
  rebuild(): void {
    this.count = this.tags.length;
  }

  /** The partitions that are being swept, in braces. */
  get tags(): Uint8Array[] {
    return Array.from(blocksWith(this.#store, SWEEPS), (block) => this.#tagOf(block));
  }

  #tagOf(record: number): Uint8Array {
    return keyOfBlock(this.#store, record).subarray(RESERVED_BYTES);
  }

  /** Returns the address of the sweep's record for the tag at `bytes[from]`, or 0. */
  find(bytes: Uint8Array, from: number, end: number): number {
    if (this.count === 0 || bytes[from] !== OPENING_BRACE) return 0;
    let length = RESERVED_BYTES;
    for (let at = from; at < end && at - from < TAG_BYTES_MAX; at++) {
      sweepKey[length++] = bytes[at];
      if (bytes[at] !== CLOSING_BRACE) continue;
      for (let padded = length; (padded & 3) > 0; padded++) sweepKey[padded] = 0;
      return this.#store.find(sweepWords, 0, length, this.#store.hash(sweepWords, 0, length));
    }
    return 0;
  }

  /** True if the entry belongs to a partition that has been dropped since it was written. */
  hides(block: number): boolean {
    const store = this.#store;
    const { bytes, words } = store.region(block);
    const length = store.keyLength(block);
    const from = 4 * keyAt(block);
    const record = this.find(bytes, from + tagOffsetOf(bytes, words, from, length), from + length);
    return record !== 0 && store.revision(block) <= this.#firstDouble(record);
  }

  /** If the entry is a value that a drop hides, returns the tag of its partition. */
  tagThatHides(block: number): Uint8Array | undefined {
    const from = 4 * keyAt(block);
    const record = this.find(this.#store.region(block).bytes, from, from + this.#store.keyLength(block));
    return record !== 0 && this.hides(block) ? this.#tagOf(record) : undefined;
  }

  /** The revision of the drop of a partition that is being swept. */
  revisionOf(tag: Uint8Array): number {
    return this.#firstDouble(this.find(tag, 0, tag.length));
  }

  /** The part of a step's SWEPT_PER_STEP that an entry takes. */
  weightOf(block: number): number {
    return this.weighsValues ? weightOf(this.#store, block) : 1;
  }

  /** Loads the cold values that `begin` will examine for this tag. */
  preloadBegin(tag: Uint8Array): void {
    preloadPrefix(this.#store, tag, tag, SWEPT_PER_STEP + 1);
  }

  /** The same for the next `sweep`. */
  preloadSweep(): void {
    let left = SWEPT_PER_STEP + 1;
    for (const tag of this.count === 0 ? [] : this.tags) {
      const next = valueOfBlock(this.#store, this.find(tag, 0, tag.length)).slice(DOUBLE_BYTES);
      if (left > 0 && hasPrefix(next, tag)) left -= preloadPrefix(this.#store, tag, next, left);
    }
  }

  /**
   * Must precede the removal of any entry during a sweep, and returns whether it is hidden. A timer's name takes its other
   * keys with it, because nothing else leads to them.
   */
  release(block: number): boolean {
    if (!this.hides(block)) return false;
    if (!blockHasPrefix(this.#store, block, TIMERS)) return true;
    const timer = readRoutedKey(keyOfBlock(this.#store, block));
    if (timer === undefined) return true;
    const due = dueKey(this.#firstDouble(block), timer.route, timer.name);
    for (const key of [parkedKey(PARKED_TIMER, due), due]) {
      const words = wordsOfKey(key);
      const hash = this.#store.hash(words, 0, key.length);
      const found = this.#store.find(words, 0, key.length, hash);
      if (found !== 0) this.#records.forget(found, hash, CHANGE_DELETE);
    }
    return true;
  }

  #firstDouble(block: number): number {
    return this.#store.region(block).view.getFloat64(4 * this.#store.valueAt(block), true);
  }

  /** True if the store has a value of the partition, even one that an earlier drop has yet to free. */
  hasValues(tag: Uint8Array): boolean {
    return blocksWith(this.#store, tag).next().done !== true;
  }

  /** Drops a partition, and takes the first step of its sweep. Returns the drop's revision, which no other drop has. */
  begin(tag: Uint8Array): number {
    const { revision, history } = this.#records;
    const dropped = ++revision[0];
    history?.redact((key) => hasPrefix(key, tag) || mayHoldMachineData(key));
    const isNew = this.find(tag, 0, tag.length) === 0;
    const record = this.#save(tag, dropped, tag);
    if (isNew) this.count += 1;
    this.#advance(record, SWEPT_PER_STEP);
    return dropped;
  }

  /** Takes one step. */
  sweep(): void {
    for (let left = SWEPT_PER_STEP; left > 0 && this.count > 0;) {
      const [record] = blocksWith(this.#store, SWEEPS);
      left = this.#advance(record, left - 1);
    }
  }

  #save(tag: Uint8Array, dropped: number, next: Uint8Array): number {
    const store = this.#store;
    const key = partitionKey(RESERVED_SWEEP, tag);
    const words = wordsOfKey(key);
    const length = DOUBLE_BYTES + next.length;
    this.#records.revision[0] += 1;
    const record = this.#records.prepare(words, 0, key.length, store.hash(words, 0, key.length), length);
    const region = store.region(record);
    const at = store.valueAt(record);
    region.words[at + ((length - 1) >> 2)] = 0;
    writeNumbers(region.bytes, 4 * at, [dropped]);
    region.bytes.set(next, 4 * at + DOUBLE_BYTES);
    return record;
  }

  /** Examines up to `budget` keys for the sweep with this record, and returns what is left of the budget. */
  #advance(record: number, budget: number): number {
    const store = this.#store;
    const [tag, dropped, valueAt] = [this.#tagOf(record), this.#firstDouble(record), 4 * store.valueAt(record)];
    const route = routeHashOf(readUtf8(tag));
    const doomed: number[] = [];
    const hasEarlierIds = !this.skipsIds || store.routedRequests > 0;
    let left = budget - store.ids.removePartition(tag, dropped, budget);
    const first = store.region(record).bytes.subarray(valueAt + DOUBLE_BYTES, valueAt + store.valueLength(record));
    let next: Uint8Array | undefined = new Uint8Array(first);
    for (; next !== undefined && left > 0; left--) {
      const prefix = prefixFrom(next, tag, hasEarlierIds);
      if (prefix === undefined) {
        next = undefined;
        break;
      }
      let rest = 0;
      for (const block of blocksWith(store, prefix, hasPrefix(next, prefix) ? next : prefix)) {
        if (left-- <= 0) {
          rest = block;
          break;
        }
        left -= this.weightOf(block) - 1;
        if (prefix === EARLIER_IDS ? this.#isRequestOf(block, route) : store.revision(block) <= dropped)
          doomed.push(block);
      }
      rest ||= store.keys.block;
      next = rest === 0 ? undefined : keyOfBlock(store, rest);
    }
    for (const block of doomed) this.#records.remove(block, this.#records.hashOf(block), CHANGE_DELETE);
    if (next !== undefined) this.#save(tag, dropped, next);
    else {
      store.remove(record, this.#records.hashOf(record));
      this.count -= 1;
    }
    return left;
  }

  #isRequestOf(block: number, route: number): boolean {
    const store = this.#store;
    return store.isRoutedRequest(block) && store.page(block)[store.valueAt(block) + 1] === route;
  }
}

/** Returns the offset in the key at `bytes[at]` at which it has a partition's tag, if a drop can hide the key at all. */
export function tagOffsetOf(bytes: Uint8Array, words: Int32Array, at: number, length: number): number {
  if (!isRecordKey(words, at >> 2, length)) return 0;
  const kind = bytes[at + RESERVED_BYTES - 1];
  if (kind === RESERVED_PARTITION_ID) return RESERVED_BYTES;
  if (kind === RESERVED_LOGGED_ID) return LOGGED_TAG_AT;
  if (kind === RESERVED_TIMER) return TIMER_ROUTE_AT;
  if (kind === RESERVED_DUE) return DUE_ROUTE_AT;
  return hasPrefix(bytes, PARKED_TIMERS, at) ? PARKED_TIMERS.length + DUE_ROUTE_AT : 0;
}

/** True for the keys of ids, timers and messages. No watch reads them, so their history need not be told apart by owner. */
function mayHoldMachineData(key: Uint8Array): boolean {
  if (key[0] !== EARLIER_IDS[0] || !isRecordKey(wordsOfKey(key), 0, key.length)) return false;
  const kind = key[RESERVED_BYTES - 1];
  return kind === RESERVED_PARKED ? hasPrefix(key, PARKED_TIMERS) : kind !== RESERVED_LEASE;
}

/**
 * Returns the first prefix at or after `key` under which the partition may have keys. Timers sort by the length of their
 * routing key first, so each length that occurs has a prefix of its own.
 */
function prefixFrom(key: Uint8Array, tag: Uint8Array, hasEarlierIds: boolean): Uint8Array | undefined {
  const length = hasPrefix(key, TIMERS) ? 256 * key[RESERVED_BYTES] + key[RESERVED_BYTES + 1] : 0;
  const timers = [length, length + 1].map((bytes) => Uint8Array.of(...TIMERS, bytes >> 8, bytes, ...tag));
  const prefixes = [tag, ...(hasEarlierIds ? [EARLIER_IDS] : []), ...timers, partitionKey(RESERVED_PARTITION_ID, tag)];
  return prefixes.find((prefix) => hasPrefix(key, prefix) || Buffer.compare(key, prefix) < 0);
}
