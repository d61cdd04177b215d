/**
 * Tracks free ranges of the kv store's memory (extents), from which blocks of any size can be cut. An extent stores its
 * size in its first word, and the address of the next extent of its free list in its second word. There are four free
 * lists for each power of two in size.
 *
 * @hot
 */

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
}
