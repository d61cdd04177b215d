/**
 * The entries of an index that may exceed the memory. They are the keys of two local stores, so the pager moves them as it
 * moves all records. The entries of values with an expiry are also in a tree, which stays in memory as those values do.
 *
 *   sorted   entry ─▶ nothing; its revision is the offset of the stored key
 *   byKey    stored key ─▶ the parts of its entry
 * @hot
 */
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { areEqual, copyWords, hashKey, swapBytes } from '../kv/block.ts';
import { KvHashTable, keyAt } from '../kv/hash-table.ts';
import type { ColdRecords } from '../kv/marks.ts';
import type { Paging, ResidencyWindow } from '../paging-port.ts';
import { EntryTree } from './entry-tree.ts';
import { IndexEntries } from './index-entries.ts';
import { dueTimeOf, entryLength, HEAD_WORDS, keyOffset, makeRecord, NEVER_DUE, unpackEntry } from './record.ts';
import type { ValueBatch } from './value-batch.ts';

const makeWords = (): Int32Array => new Int32Array(KEY_BYTES_MAX / 4 + 4);
/** An entry, its stored key, and that key's earlier entry, each padded with zeros. */
const entry = makeWords();
const key = makeWords();
const old = makeWords();
const entryView = new DataView(entry.buffer);
const oldView = new DataView(old.buffer);
const packed = makeRecord();

/** Returns the record of the entry at `words[at]`, without its hash. It is valid until the next call. */
function pack(words: Int32Array, at: number, length: number, keyFrom: number): Int32Array {
  packed[0] = length | (keyFrom << 16);
  for (let i = 0; 4 * i < length; i++) packed[HEAD_WORDS + i] = swapBytes(words[at + i]);
  return packed;
}

export class PagedEntries extends IndexEntries {
  readonly #sorted = new KvHashTable();
  readonly #byKey = new KvHashTable();
  readonly #expiring = new EntryTree();
  /** The part of `bytes` that the three above take. */
  #ownBytes = 0;

  constructor(pager: Paging<KvHashTable>) {
    super();
    // No other thread reads these stores, but their size changes with each record that arrives or leaves.
    const window: ResidencyWindow = { suspend: () => true, resume: () => this.#measure() };
    pager.adopt(this.#sorted, window);
    pager.adopt(this.#byKey, window);
  }

  override close(): void {
    this.#sorted.discard();
    this.#byKey.discard();
  }

  #measure(): void {
    const bytes = this.#sorted.count === 0 ? 0 : this.#sorted.bytes + this.#byKey.bytes + this.#expiring.bytes;
    this.bytes += bytes - this.#ownBytes;
    this.#ownBytes = bytes;
  }

  set(record: Int32Array): void {
    if (dueTimeOf(record, 0) !== NEVER_DUE) this.#expiring.set(record);
    else if (this.#expiring.count > 0) this.#expiring.delete(record);
    this.#change(record, true);
    this.#measure();
  }

  delete(record: Int32Array): void {
    if (this.#expiring.count > 0) this.#expiring.delete(record);
    this.#change(record, false);
    this.#measure();
  }

  #change(record: Int32Array, isSet: boolean): void {
    const sorted = this.#sorted;
    const byKey = this.#byKey;
    const length = entryLength(record, 0);
    const parts = keyOffset(record, 0);
    const keyLength = length - parts;
    unpackEntry(record, 0, entryView, length);
    entryView.setInt32(length, 0);
    for (let i = 0; i < keyLength; i += 4) key[i >> 2] = entryView.getInt32(parts + i, true);
    const hash = hashKey(key, 0, keyLength);
    const found = byKey.find(key, 0, keyLength, hash);
    if (found !== 0 && !this.#removeOld(found, keyLength, isSet ? parts : -1)) return;
    if (!isSet) {
      if (found !== 0) byKey.remove(found, hash);
      return;
    }
    this.onEntry?.(record, 0);
    const block = found === 0 ? byKey.insert(key, 0, keyLength, hash, parts) : byKey.resize(found, hash, parts);
    byKey.setRevision(block, 0);
    copyWords(entry, 0, (parts + 3) >> 2, byKey.page(block), byKey.valueAt(block));
    sorted.setRevision(sorted.insert(entry, 0, length, hashKey(entry, 0, length), 0), parts);
    this.count += 1;
  }

  /** Removes the sorted entry that a block of `#byKey` describes. Returns false if it has the first `parts` bytes of `entry`, and stays. */
  #removeOld(block: number, keyLength: number, parts: number): boolean {
    const byKey = this.#byKey;
    const oldParts = byKey.valueLength(block);
    const length = oldParts + keyLength;
    copyWords(byKey.page(block), byKey.valueAt(block), (oldParts + 3) >> 2, old, 0);
    for (let i = 0; i < keyLength; i += 4) oldView.setInt32(oldParts + i, key[i >> 2], true);
    oldView.setInt32(length, 0);
    this.onEntry?.(pack(old, 0, length, oldParts), 0);
    if (oldParts === parts && areEqual(old, 0, entry, 0, parts)) return false;
    const hash = hashKey(old, 0, length);
    this.#sorted.remove(this.#sorted.find(old, 0, length, hash), hash);
    this.count -= 1;
    return true;
  }

  /** Only `#change` needs blocks, and it does not use the cursor, so the views never have to end. */
  get #cursor(): KvHashTable['keys'] {
    (this.#sorted.keys.cold as ColdRecords).beginViews();
    return this.#sorted.keys;
  }

  rank(record: Int32Array): number {
    const keys = this.#cursor;
    unpackEntry(record, 0, entryView, entryLength(record, 0));
    keys.seek(entry, 0, entryLength(record, 0));
    return keys.rank;
  }

  hasDue(first: number, end: number, now: number): boolean {
    if (this.#expiring.count === 0 || first >= end) return false;
    return this.#expiring.hasDue(this.#countExpiring(first), this.#countExpiring(end), now);
  }

  /** Returns how many of the entries below this rank have an expiry. */
  #countExpiring(rank: number): number {
    if (rank === this.#sorted.count) return this.#expiring.count;
    this.seek(rank, false);
    return this.#expiring.rank(this.#recordOf(this.#sorted.keys.block));
  }

  #recordOf(block: number): Int32Array {
    const sorted = this.#sorted;
    return pack(sorted.page(block), keyAt(block), sorted.keyLength(block), sorted.revision(block));
  }

  seek(rank: number, isReverse: boolean): void {
    const keys = this.#cursor;
    keys.seekRank(rank);
    if (isReverse) keys.next();
  }

  read(batch: ValueBatch, count: number, isReverse: boolean): void {
    const { keys } = this.#sorted;
    for (let i = 0; i < count; i++) {
      batch.set(i, this.#recordOf(isReverse ? keys.previous() : keys.block), 0);
      if (!isReverse) keys.next();
    }
  }
}
