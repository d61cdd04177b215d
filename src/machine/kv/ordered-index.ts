/**
 * A sorted index of kv entries, each identified by the address of its memory block. It is used for range queries and
 * expiries. It is an array of leaves with up to 256 addresses each. A search is a binary search over the leaves' first
 * entries and then within one leaf. An insertion shifts the later entries of its leaf, and a full leaf splits.
 *
 *   leaves   [a c d …] [k l …] [p r s …]          the cursor is a leaf and an index, set by `seek`
 *
 * A deeper tree would be slower: 10 million keys need 60,000 leaves, and shifting that array once per 128 insertions
 * costs less than another level in every search.
 * @hot
 */
import { assert } from '../../base/assert.ts';

/**
 * The number of entries that one leaf of the index holds. An insertion shifts half a leaf on average, which takes about
 * 20 ns.
 */
export const LEAF_BLOCKS = 256;

/**
 * A key to search for in the index. `compare` returns a negative number if this key sorts before the entry at address
 * `block`.
 */
export interface Sought {
  compare(block: number): number;
}

export class OrderedIndex {
  #leaves: Int32Array[] = [new Int32Array(LEAF_BLOCKS)];
  #sizes: number[] = [0];
  #leaf = 0;
  #index = 0;
  count = 0;

  /** Moves the cursor to the first entry at or after `sought`. Returns true on an exact match. */
  seek(sought: Sought): boolean {
    let low = 0;
    let high = this.#leaves.length;
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if (sought.compare((this.#leaves[middle] as Int32Array)[0]) < 0) high = middle;
      else low = middle;
    }
    const leaf = this.#leaves[low] as Int32Array;
    this.#leaf = low;
    low = 0;
    high = this.#sizes[this.#leaf];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const sign = sought.compare(leaf[middle]);
      if (sign === 0) {
        this.#index = middle;
        return true;
      }
      if (sign < 0) high = middle;
      else low = middle + 1;
    }
    this.#index = low;
    return false;
  }

  first(): void {
    this.#leaf = 0;
    this.#index = 0;
  }

  /** Moves the cursor past the last entry of the index. */
  last(): void {
    this.#leaf = this.#leaves.length - 1;
    this.#index = this.#sizes[this.#leaf];
  }

  /**
   * The address of the entry at the cursor, or 0 at the end of the index. If the cursor is past the end of a leaf, it
   * first advances to the next leaf.
   */
  get block(): number {
    if (this.#index < this.#sizes[this.#leaf]) return (this.#leaves[this.#leaf] as Int32Array)[this.#index];
    if (this.#leaf + 1 >= this.#leaves.length) return 0;
    this.#leaf += 1;
    this.#index = 0;
    return (this.#leaves[this.#leaf] as Int32Array)[0];
  }

  next(): void {
    this.#index += 1;
  }

  /**
   * Moves the cursor back by one entry and returns that entry's address. Returns 0 if the cursor is already at the
   * start.
   */
  previous(): number {
    if (this.#index === 0) {
      if (this.#leaf === 0) return 0;
      this.#leaf -= 1;
      this.#index = this.#sizes[this.#leaf];
    }
    this.#index -= 1;
    return (this.#leaves[this.#leaf] as Int32Array)[this.#index];
  }

  /** The number of index entries before the cursor. */
  get rank(): number {
    let rank = this.#index;
    for (let leaf = 0; leaf < this.#leaf; leaf++) rank += this.#sizes[leaf];
    return rank;
  }

  /**
   * Inserts the entry with address `block` at the cursor. The cursor must have been set by a `seek` that found no
   * match.
   */
  add(block: number): void {
    if (this.#sizes[this.#leaf] === LEAF_BLOCKS) this.#split();
    const leaf = this.#leaves[this.#leaf] as Int32Array;
    const size = this.#sizes[this.#leaf];
    leaf.copyWithin(this.#index + 1, this.#index, size);
    leaf[this.#index] = block;
    this.#sizes[this.#leaf] = size + 1;
    this.count += 1;
  }

  /**
   * Splits a full leaf in half. If the new entry goes at the very end of the index, the full leaf is kept and an empty
   * leaf is added instead. Keys inserted in ascending order then fill their leaves completely, which halves the memory
   * used.
   */
  #split(): void {
    const leaf = this.#leaves[this.#leaf] as Int32Array;
    const isEnd = this.#leaf === this.#leaves.length - 1 && this.#index === LEAF_BLOCKS;
    const kept = isEnd ? LEAF_BLOCKS : LEAF_BLOCKS / 2;
    const other = new Int32Array(LEAF_BLOCKS); // reason: one leaf is allocated per hundred or so new keys
    for (let i = kept; i < LEAF_BLOCKS; i++) other[i - kept] = leaf[i];
    this.#leaves.splice(this.#leaf + 1, 0, other);
    this.#sizes.splice(this.#leaf + 1, 0, LEAF_BLOCKS - kept);
    this.#sizes[this.#leaf] = kept;
    if (this.#index < kept || (this.#index === kept && !isEnd)) return;
    this.#leaf += 1;
    this.#index -= kept;
  }

  /** Removes the entry that `seek` found, and leaves the cursor on the following entry. */
  drop(): void {
    const size = this.#sizes[this.#leaf];
    assert(this.#index < size, 'a block must be found before it is removed');
    this.count -= 1;
    if (size === 1 && this.#leaves.length > 1) {
      this.#leaves.splice(this.#leaf, 1);
      this.#sizes.splice(this.#leaf, 1);
      this.#index = 0;
      if (this.#leaf < this.#leaves.length) return;
      this.last();
      return;
    }
    (this.#leaves[this.#leaf] as Int32Array).copyWithin(this.#index, this.#index + 1, size);
    this.#sizes[this.#leaf] = size - 1;
    if (size <= LEAF_BLOCKS / 4) this.#merge();
  }

  /** Merges a nearly empty leaf with a neighbour, so that the index shrinks after deletions. */
  #merge(): void {
    const leaf = this.#leaf;
    const size = this.#sizes[leaf];
    if (leaf + 1 < this.#leaves.length && size + this.#sizes[leaf + 1] <= LEAF_BLOCKS / 2) this.#join(leaf);
    else if (leaf > 0 && this.#sizes[leaf - 1] + size <= LEAF_BLOCKS / 2) {
      this.#index += this.#sizes[leaf - 1];
      this.#leaf = leaf - 1;
      this.#join(leaf - 1);
    }
  }

  /** Moves the entries of leaf number `leaf + 1` to the end of leaf number `leaf`, and removes the emptied leaf. */
  #join(leaf: number): void {
    const own = this.#leaves[leaf] as Int32Array;
    const next = this.#leaves[leaf + 1] as Int32Array;
    const size = this.#sizes[leaf];
    for (let i = 0; i < this.#sizes[leaf + 1]; i++) own[size + i] = next[i];
    this.#sizes[leaf] = size + this.#sizes[leaf + 1];
    this.#leaves.splice(leaf + 1, 1);
    this.#sizes.splice(leaf + 1, 1);
  }

  /** Replaces the address of the entry that `seek` found, after that entry has moved in memory. */
  replace(block: number): void {
    assert(this.#index < this.#sizes[this.#leaf], 'a block must be found before it is replaced');
    (this.#leaves[this.#leaf] as Int32Array)[this.#index] = block;
  }

  clear(): void {
    this.#leaves = [new Int32Array(LEAF_BLOCKS)]; // reason: runs only when a snapshot is restored
    this.#sizes = [0]; // reason: snapshots are not on the hot path
    this.#leaf = 0;
    this.#index = 0;
    this.count = 0;
  }
}
