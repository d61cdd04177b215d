/**
 * Blocks in an order, for ranges and for what is due: a row of leaves with up to 256 blocks each. A search is a binary one over the leaves'
 * first blocks and then over one leaf; a new block moves what stands behind it in its leaf, a full leaf becomes two.
 *
 *   leaves   [a c d …] [k l …] [p r s …]          place = leaf and index, left where `seek` found it
 *
 * Rejected: a tree of several levels. With 10 million keys the row has 60,000 leaves, and moving that row once per 128 new keys is cheaper than
 * another level of searching for each.
 *
 * @hot
 */
import { assert } from '../../base/assert.ts';

/** Blocks of a leaf: half of it moves for a new one, in some 20 ns. */
export const LEAF_BLOCKS = 256;

/** What is sought, as it compares to a block; below 0 where it comes first. */
export interface Sought {
  compare(block: number): number;
}

export class OrderedIndex {
  #leaves: Int32Array[] = [new Int32Array(LEAF_BLOCKS)];
  #sizes: number[] = [0];
  #leaf = 0;
  #index = 0;
  count = 0;

  /** The first place whose block does not come before what is sought; true where they are equal. */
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

  /** Behind the last block. */
  last(): void {
    this.#leaf = this.#leaves.length - 1;
    this.#index = this.#sizes[this.#leaf];
  }

  /** The block at the place, or the next one where it stands behind a leaf; 0 behind the last. */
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

  /** Goes one block back and returns it; 0 where there is none before. */
  previous(): number {
    if (this.#index === 0) {
      if (this.#leaf === 0) return 0;
      this.#leaf -= 1;
      this.#index = this.#sizes[this.#leaf];
    }
    this.#index -= 1;
    return (this.#leaves[this.#leaf] as Int32Array)[this.#index];
  }

  /** How many blocks stand before the place. */
  get rank(): number {
    let rank = this.#index;
    for (let leaf = 0; leaf < this.#leaf; leaf++) rank += this.#sizes[leaf];
    return rank;
  }

  /** Puts a block at the place where `seek` did not find it. */
  add(block: number): void {
    if (this.#sizes[this.#leaf] === LEAF_BLOCKS) this.#split();
    const leaf = this.#leaves[this.#leaf] as Int32Array;
    const size = this.#sizes[this.#leaf];
    leaf.copyWithin(this.#index + 1, this.#index, size);
    leaf[this.#index] = block;
    this.#sizes[this.#leaf] = size + 1;
    this.count += 1;
  }

  /** The full leaf becomes two; where it is the last one and grows at its end it stays full, so that keys that come in order take half the memory. */
  #split(): void {
    const leaf = this.#leaves[this.#leaf] as Int32Array;
    const isEnd = this.#leaf === this.#leaves.length - 1 && this.#index === LEAF_BLOCKS;
    const kept = isEnd ? LEAF_BLOCKS : LEAF_BLOCKS / 2;
    const other = new Int32Array(LEAF_BLOCKS); // reason: a leaf for a hundred new keys
    for (let i = kept; i < LEAF_BLOCKS; i++) other[i - kept] = leaf[i];
    this.#leaves.splice(this.#leaf + 1, 0, other);
    this.#sizes.splice(this.#leaf + 1, 0, LEAF_BLOCKS - kept);
    this.#sizes[this.#leaf] = kept;
    if (this.#index < kept || (this.#index === kept && !isEnd)) return;
    this.#leaf += 1;
    this.#index -= kept;
  }

  /** Takes away the block at the place, which `seek` found. The place is then that of the next one. */
  drop(): void {
    const size = this.#sizes[this.#leaf];
    assert(this.#index < size, 'a block that is taken away was found');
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

  /** An almost empty leaf goes into a neighbour with room: what is left after many deletions takes no more memory than before. */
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

  /** Takes over the blocks of the next leaf. */
  #join(leaf: number): void {
    const own = this.#leaves[leaf] as Int32Array;
    const next = this.#leaves[leaf + 1] as Int32Array;
    const size = this.#sizes[leaf];
    for (let i = 0; i < this.#sizes[leaf + 1]; i++) own[size + i] = next[i];
    this.#sizes[leaf] = size + this.#sizes[leaf + 1];
    this.#leaves.splice(leaf + 1, 1);
    this.#sizes.splice(leaf + 1, 1);
  }

  /** The block at the place, which `seek` found, has moved. */
  replace(block: number): void {
    assert(this.#index < this.#sizes[this.#leaf], 'a block that has moved was found');
    (this.#leaves[this.#leaf] as Int32Array)[this.#index] = block;
  }

  clear(): void {
    this.#leaves = [new Int32Array(LEAF_BLOCKS)]; // reason: once per restored image
    this.#sizes = [0]; // reason: as above
    this.#leaf = 0;
    this.#index = 0;
    this.count = 0;
  }
}
