/**
 * Records which words of the kv store's arena are free, so that adjacent free blocks can be merged without following their
 * lists. With millions of blocks, that would take longer than an election.
 *
 * A merge drops all lists, and makes their memory *loose*. A page's loose ranges become extents only when a block fits
 * into one of them.
 *
 *   release ─▶ free, in a list ── loosen ──▶ free, loose ── link, page by page ──▶ free, in an extent ─▶ allocate
 * @hot
 */
import { CONTRACTS, ensures, requires } from '../../base/assert.ts';
import { BLOCK_ALIGNMENT } from './block.ts';
import type { FreeExtents } from './free-extents.ts';
import { allocateWords } from './region.ts';

/** Each bit stands for BLOCK_ALIGNMENT words. */
const WORDS_PER_MARK = 32 * BLOCK_ALIGNMENT;

/** Returns the marks for a segment of this many words, of which none is free. */
export function createMarks(words: number, isShared: boolean): Int32Array {
  return allocateWords(words / WORDS_PER_MARK, isShared);
}

/** Returns the first bit from `from` on that differs from those of `skipped`, which is 0 or -1, or the number of bits. */
function findBit(marks: Int32Array, from: number, skipped: number): number {
  let at = from >> 5;
  if (at === marks.length) return from;
  let bits = (marks[at] ^ skipped) & (-1 << from);
  while (bits === 0) {
    if (++at === marks.length) return 32 * at;
    bits = marks[at] ^ skipped;
  }
  return 32 * at + 31 - Math.clz32(bits & -bits);
}

export class FreeMap {
  readonly #pageBits: number;
  /** The marks of each page. */
  readonly #free: Int32Array[] = [];
  /** The marks of each page's loose words, and an upper bound on its longest range of them. */
  readonly #loose: (Int32Array | undefined)[] = [];
  readonly #longest: number[] = [];
  /** An upper bound on `#longest`. */
  #longestOfAll = 0;

  constructor(pageBits: number) {
    this.#pageBits = pageBits;
  }

  get hasLoose(): boolean {
    return this.#longestOfAll > 0;
  }

  /** Adds the pages of a segment. With `isFirst`, they replace all others, but a first page that has grown stays loose. */
  addSegment(marks: Int32Array, isFirst: boolean): void {
    const perPage = (1 << this.#pageBits) / WORDS_PER_MARK;
    if (isFirst) this.#free.length = 0;
    // reason: once per page
    for (let at = 0; at < marks.length; at += perPage) this.#free.push(marks.subarray(at, at + perPage));
  }

  /**
   * Marks the `size` words at `address`, which lie in one page, as free or as used.
   *
   * requires W23: each of them has the other mark, or else two blocks would share memory
   */
  set(address: number, size: number, isFree: boolean): void {
    const marks = this.#free[address >>> this.#pageBits];
    const first = (address & ((1 << this.#pageBits) - 1)) / BLOCK_ALIGNMENT;
    const last = first + size / BLOCK_ALIGNMENT - 1;
    let mask = -1 << first;
    for (let at = first >> 5; at <= last >> 5; at++) {
      if (at === last >> 5) mask &= -1 >>> (31 - (last & 31));
      if (CONTRACTS) requires((marks[at] & mask) === (isFree ? 0 : mask), 'W23: memory must be freed and used in turn');
      marks[at] = isFree ? marks[at] | mask : marks[at] & ~mask;
      mask = -1;
    }
  }

  /** Makes all free memory of the first `pages` pages loose. The caller must empty its lists. */
  loosen(pages: number): void {
    this.#loose.length = this.#longest.length = 0;
    this.#longestOfAll = pages === 0 ? 0 : 1 << this.#pageBits;
    for (let page = 0; page < pages; page++) {
      // reason: this happens at most once for each eighth of the arena that is freed
      this.#loose.push(this.#free[page].slice());
      this.#longest.push(this.#longestOfAll);
    }
  }

  /** Also makes the free memory of the page after the loose ones loose. */
  loosenNext(): void {
    this.#loose.push(this.#free[this.#loose.length].slice()); // reason: once per page
    this.#longest.push((this.#longestOfAll = 1 << this.#pageBits));
  }

  /** True if a page has fewer than `words` words that are not free. */
  usesLess(page: number, words: number): boolean {
    const marks = this.#free[page];
    let used = 0;
    for (let bit = findBit(marks, 0, -1); bit < 32 * marks.length && used < words; bit = findBit(marks, bit + 1, -1))
      used += BLOCK_ALIGNMENT;
    return used < words;
  }

  /** Turns the loose ranges of one page into extents, of which one has `size` words. Returns false if no page has such a range. */
  link(size: number, extents: FreeExtents): boolean {
    if (size > this.#longestOfAll) return false;
    for (let page = 0; page < this.#loose.length; page++) {
      if (this.#longest[page] < size) continue;
      this.#longest[page] = this.#visit(page, undefined);
      if (this.#longest[page] < size) continue;
      this.#visit(page, extents);
      this.#loose[page] = undefined;
      this.#longest[page] = 0;
      return true;
    }
    this.#longestOfAll = 0;
    for (let page = 0; page < this.#loose.length; page++)
      this.#longestOfAll = Math.max(this.#longestOfAll, this.#longest[page]);
    return false;
  }

  /**
   * Returns the length of a page's longest loose range, and adds all of them to `extents`, if given.
   *
   * ensures  W24: a loose range holds only free words
   */
  #visit(page: number, extents: FreeExtents | undefined): number {
    const marks = this.#loose[page] as Int32Array;
    let longest = 0;
    for (let start = findBit(marks, 0, 0); start < 32 * marks.length;) {
      const end = findBit(marks, start, -1);
      const size = (end - start) * BLOCK_ALIGNMENT;
      if (CONTRACTS) ensures(findBit(this.#free[page], start, -1) >= end, 'W24: a loose range must be free');
      extents?.add((page << this.#pageBits) + start * BLOCK_ALIGNMENT, size);
      if (size > longest) longest = size;
      start = findBit(marks, end, 0);
    }
    return longest;
  }
}
