/**
 * Moves the records of one leaf to the disk. All of them are written as a new run, unless its present run has each one
 * unchanged. A leaf is split until its run is short, because a lookup reads a whole run.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { ARENA_PAGE_MASK } from '../kv/arena.ts';
import { areEqual, BLOCK_HEADER_WORDS, compareKeys, EXPIRES, KEY_MASK, KEY_SHIFT } from '../kv/block.ts';
import { LEAF_WORDS } from '../kv/block-order.ts';
import { type KvHashTable, keyAt } from '../kv/hash-table.ts';
import { markOf, staysInMemory } from '../kv/marks.ts';
import { copyPadded } from '../kv/region.ts';
import { type ColdLeaves, offsets, recordWords } from './cold-leaves.ts';
import { NO_ROOM, type RunFile } from './run-file.ts';
import { BYTES, CHECKSUM, NEWEST, OLDEST, UNIT } from './run-table.ts';

/** For each entry of the sorted leaf: its block, its size in a run or 0, and the number of its copy in the present run or -1. */
const blocks = new Int32Array(LEAF_WORDS);
const sizes = new Int32Array(LEAF_WORDS);
const copies = new Int32Array(LEAF_WORDS);
const marks = new Int32Array(LEAF_WORDS);

/** True if the entry at this address may move, to the disk or within the arena. Other indexes refer to one with an expiry. */
export function mayMove(store: KvHashTable, block: number): boolean {
  const page = store.page(block);
  return (page[block & ARENA_PAGE_MASK] & EXPIRES) === 0 && !staysInMemory(page, keyAt(block), store.keyLength(block));
}

export class LeafEviction {
  readonly #store: KvHashTable;
  readonly #cold: ColdLeaves;
  readonly #file: RunFile;
  #leaf = 0;
  #page: Int32Array = blocks;
  /** The position in `#page` of the leaf's first entry, and the number of its entries. */
  #first = 0;
  #count = 0;

  constructor(store: KvHashTable, cold: ColdLeaves, file: RunFile) {
    this.#store = store;
    this.#cold = cold;
    this.#file = file;
  }

  /** Evicts the leaf that `seekLeaf` has found. Returns false if it has split the leaf instead. */
  evict(runBytes: number): boolean {
    const { keys } = this.#store;
    this.#leaf = keys.leaf;
    this.#page = keys.leafPage;
    this.#first = (keys.leaf & ARENA_PAGE_MASK) + 1;
    this.#count = keys.leafCount;
    if (!this.#hasEvictable()) return true;
    this.#sort();
    const isChanged = this.#findCopies();
    const kept = isChanged ? this.#countKept(runBytes / 4) : this.#count;
    // A split loads the leaf, and on a full disk it would then stay in memory.
    if (kept < this.#count && !(this.#file.isFull && this.#cold.hasRun(this.#leaf))) {
      keys.splitLeaf(kept);
      return false;
    }
    if (!isChanged || kept < this.#count || !this.#write()) this.#expelCopies();
    return true;
  }

  #hasEvictable(): boolean {
    const page = this.#page;
    for (let at = this.#first; at < this.#first + this.#count; at++)
      if (page[at] > 0 && mayMove(this.#store, page[at])) return true;
    return false;
  }

  /** Sorts the leaf, and fills `blocks` and `sizes`. The marks keep their order among themselves. */
  #sort(): void {
    const store = this.#store;
    const page = this.#page;
    const first = this.#first;
    this.#cold.beginViews(Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY, true);
    try {
      store.keys.copyLeaf(blocks);
    } finally {
      this.#cold.endViews();
    }
    for (let i = 0, n = 0; i < this.#count; i++) if (page[first + i] < 0) marks[n++] = page[first + i];
    for (let i = 0, n = 0; i < this.#count; i++) {
      const block = blocks[i];
      page[first + i] = this.#cold.isViewed(block) ? marks[n++] : block;
      sizes[i] = mayMove(store, block) ? recordWords(store.page(block), block & ARENA_PAGE_MASK) : 0;
    }
    page[first - 1] = this.#count;
  }

  /** Fills `copies`, and returns true if some record that can leave has none. It compares the contents, and trusts no revision. */
  #findCopies(): boolean {
    copies.fill(-1);
    if (!this.#cold.hasRun(this.#leaf)) return true;
    const store = this.#store;
    const run = this.#cold.read(this.#leaf).words;
    const records = this.#cold.recordsRead;
    let isChanged = false;
    for (let i = 0, n = 0; i < this.#count; i++) {
      if (sizes[i] === 0 || this.#page[this.#first + i] < 0) continue;
      const page = store.page(blocks[i]);
      const key = keyAt(blocks[i]);
      const length = store.keyLength(blocks[i]);
      let order = 1;
      for (; n < records; n++) {
        order = compareKeys(page, key, length, run, offsets[n] + BLOCK_HEADER_WORDS, run[offsets[n]] >>> KEY_SHIFT);
        if (order <= 0) break;
      }
      const isCopy =
        order === 0 && areEqual(page, key - BLOCK_HEADER_WORDS + 1, run, offsets[n] + 1, 4 * (sizes[i] - 1));
      if (isCopy) copies[i] = n;
      isChanged ||= !isCopy;
    }
    return isChanged;
  }

  #expelCopies(): void {
    for (let i = 0; i < this.#count; i++)
      if (copies[i] >= 0) this.#cold.expel(this.#leaf, this.#page, this.#first + i, copies[i]);
  }

  /** Returns how many entries belong to the first of the equal parts that fit a run. A single record always fits. */
  #countKept(runWords: number): number {
    let total = 0;
    let last = 0;
    for (let i = 0; i < this.#count; i++) {
      total += sizes[i];
      if (sizes[i] > 0) last = i;
    }
    if (total <= runWords || total === sizes[last]) return this.#count;
    const part = total / Math.ceil(total / runWords);
    let kept = 0;
    for (let sum = 0; kept < last && (sum === 0 || sum + sizes[kept] <= part); kept++) sum += sizes[kept];
    return kept;
  }

  /** Gives the leaf a new run, and evicts its records. Returns false, and changes nothing, if there is no room. */
  #write(): boolean {
    const store = this.#store;
    const { runs } = this.#cold;
    const leaf = this.#leaf;
    let words = 0;
    for (let i = 0; i < this.#count; i++) words += sizes[i];
    const output = this.#file.reserve(4 * words);
    let oldest = Number.POSITIVE_INFINITY;
    let newest = 0;
    for (let i = 0, to = 0; i < this.#count; to += sizes[i++]) {
      if (sizes[i] === 0) continue;
      copyPadded(store.region(blocks[i]), 4 * (blocks[i] & ARENA_PAGE_MASK), output, 4 * to, 4 * sizes[i]);
      output.words[to] &= KEY_MASK << KEY_SHIFT;
      oldest = Math.min(oldest, store.revision(blocks[i]));
      newest = Math.max(newest, store.revision(blocks[i]));
    }
    const unit = this.#file.write(4 * words);
    if (unit === NO_ROOM) return false;
    this.#cold.drop(leaf);
    runs.set(leaf, UNIT, unit);
    runs.set(leaf, BYTES, 4 * words);
    runs.set(leaf, CHECKSUM, this.#file.checksum);
    this.#renumber();
    runs.setRevision(leaf, OLDEST, oldest);
    runs.setRevision(leaf, NEWEST, newest);
    this.#cold.storedBytes += 4 * words;
    return true;
  }

  /** Gives each record of the new run its mark. */
  #renumber(): void {
    const page = this.#page;
    let number = 0;
    for (let i = 0, at = this.#first; i < this.#count; i++, at++) {
      assert(page[at] > 0 || sizes[i] > 0, 'a cold record must be in the new run of its leaf');
      if (page[at] < 0) page[at] = markOf(page[at]) | number++;
      else if (sizes[i] > 0) this.#cold.expel(this.#leaf, page, at, number++);
    }
  }
}
