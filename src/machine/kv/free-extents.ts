/**
 * Tracks free ranges of the kv store's memory (extents), from which blocks of any size can be cut. An extent stores its
 * size in its first word, and the address of the next extent of its free list in its second word. There are four free
 * lists for each power of two in size.
 *
 * @hot
 */
import { BLOCK_ALIGNMENT } from './block.ts';

/** Access to the memory that contains the free extents. */
export interface ExtentMemory {
  read(address: number): number;
  /** Writes the header of the free range at `address`: its size, and the address of the next range in its free list. */
  link(address: number, size: number, next: number): void;
}

/**
 * Returns the index of the free list for extents of `size` words. Each list covers the sizes from one size class up to
 * the next.
 */
function listOf(size: number): number {
  const power = 31 - Math.clz32(size);
  return 4 * power + ((size >>> (power - 2)) & 3);
}

export class FreeExtents {
  readonly #memory: ExtentMemory;
  /** The address of the first extent of each free list. */
  readonly heads: Int32Array;
  /** An upper bound on the index of the highest non-empty free list. */
  #top: number;

  constructor(memory: ExtentMemory, heads: Int32Array = new Int32Array(128)) {
    this.heads = heads;
    this.#top = Math.max(0, heads.findLastIndex(Boolean));
    this.#memory = memory;
  }

  clear(): void {
    this.heads.fill(0);
    this.#top = 0;
  }

  add(address: number, size: number): void {
    const list = listOf(size);
    this.#memory.link(address, size, this.heads[list]);
    this.heads[list] = address;
    if (list > this.#top) this.#top = list;
  }

  /**
   * Allocates `size` words from one of the smallest free ranges that are large enough, and returns the address. Returns
   * 0 if no range is large enough.
   */
  take(size: number): number {
    const first = listOf(size);
    for (let list = first; list <= this.#top; list++) {
      const address = this.heads[list];
      if (address === 0) continue;
      const rest = this.#memory.read(address) - size;
      this.heads[list] = this.#memory.read(address + 1);
      if (rest > 0) this.add(address + size, rest);
      return address;
    }
    if (this.#top >= first) this.#top = first - 1;
    return 0;
  }

  /**
   * Rebuilds the free lists from the current extents plus the words marked in the bitmap `free`. Adjacent free ranges
   * within a page are merged.
   */
  merge(free: Int32Array, pageWords: number): void {
    for (let list = 0; list <= this.#top; list++) {
      for (let at = this.heads[list]; at !== 0; at = this.#memory.read(at + 1))
        markFree(free, at, this.#memory.read(at));
    }
    this.clear();
    const page = pageWords / BLOCK_ALIGNMENT;
    for (let unit = 0; unit < 32 * free.length;) {
      const start = unit;
      const end = Math.min(start - (start % page) + page, 32 * free.length);
      while (unit < end && ((free[unit >> 5] >>> unit) & 1) !== 0)
        unit += (unit & 31) === 0 && free[unit >> 5] === -1 ? 32 : 1;
      if (unit > start) this.add(start * BLOCK_ALIGNMENT, (unit - start) * BLOCK_ALIGNMENT);
      else unit = free[unit >> 5] === 0 ? (unit | 31) + 1 : unit + 1;
    }
  }
}

/** Marks the `size` words at `address` as free in the bitmap `free`, which has one bit per BLOCK_ALIGNMENT words. */
export function markFree(free: Int32Array, address: number, size: number): void {
  const end = (address + size) / BLOCK_ALIGNMENT;
  for (let unit = address / BLOCK_ALIGNMENT; unit < end;) {
    const isWhole = (unit & 31) === 0 && unit + 32 <= end;
    free[unit >> 5] = isWhole ? -1 : free[unit >> 5] | (1 << unit);
    unit += isWhole ? 32 : 1;
  }
}
