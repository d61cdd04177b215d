/**
 * The search key for the ordered indexes: a key, optionally preceded by an expiry. One instance serves all searches, so
 * that they allocate nothing.
 * @hot
 */
import { fromWords } from '../../base/bits.ts';
import { ARENA_PAGE_BITS, ARENA_PAGE_MASK } from './arena.ts';
import { BLOCK_HEADER_WORDS, compareKeys, expiryWord, KEY_MASK, KEY_SHIFT, SIZES_WORD } from './block.ts';
import type { Sought } from './ordered-index.ts';

export class SearchKey implements Sought {
  readonly #pages: readonly Int32Array[];
  #words: Int32Array = new Int32Array(0);
  #at = 0;
  #length = 0;
  #expiry = 0;

  constructor(pages: readonly Int32Array[]) {
    this.#pages = pages;
  }

  /** Sets the search key to the `length` bytes at `words[at]`, which need not be in the arena. */
  key(words: Int32Array, at: number, length: number): this {
    this.#words = words;
    this.#at = at;
    this.#length = length;
    this.#expiry = 0;
    return this;
  }

  /** Sets the search key to the key of the entry at address `block`. */
  block(block: number): this {
    const own = this.#pages[block >>> ARENA_PAGE_BITS] as Int32Array;
    const start = block & ARENA_PAGE_MASK;
    return this.key(own, start + BLOCK_HEADER_WORDS, (own[start + SIZES_WORD] >>> KEY_SHIFT) & KEY_MASK);
  }

  /**
   * Sets the search key to the pair of `expiry` and the key of the entry at address `block`, for a search in an index
   * that is ordered by expiry.
   */
  expiring(block: number, expiry: number): this {
    this.block(block);
    this.#expiry = expiry;
    return this;
  }

  /** Sets the search key to sort before all keys with this expiry. */
  beforeExpiry(expiry: number): this {
    this.#length = 0;
    this.#expiry = expiry;
    return this;
  }

  compare(block: number): number {
    const own = this.#pages[block >>> ARENA_PAGE_BITS] as Int32Array;
    const start = block & ARENA_PAGE_MASK;
    const sizes = own[start + SIZES_WORD];
    if (this.#expiry !== 0) {
      const at = start + expiryWord(sizes);
      const difference = this.#expiry - fromWords(own[at], own[at + 1]);
      if (difference !== 0) return difference;
    }
    const length = (sizes >>> KEY_SHIFT) & KEY_MASK;
    return compareKeys(this.#words, this.#at, this.#length, own, start + BLOCK_HEADER_WORDS, length);
  }
}
