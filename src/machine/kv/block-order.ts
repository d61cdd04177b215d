/**
 * Compares and sorts the blocks of one ordered index. A block's sort key is its key. In an index by expiry, the expiry
 * precedes the key as eight big-endian bytes.
 * @hot
 */
import { highWord } from '../../base/bits.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { ARENA_PAGE_BITS, ARENA_PAGE_MASK } from './arena.ts';
import {
  BLOCK_HEADER_WORDS,
  compareKeys,
  expiryWord,
  KEY_MASK,
  KEY_SHIFT,
  lastWord,
  rankAt,
  SIZES_WORD,
  swapBytes,
} from './block.ts';

/** A leaf has 2^LEAF_CLASS words: the number of its addresses that are sorted, and then all its addresses. */
export const LEAF_CLASS = 7;
export const LEAF_WORDS = 1 << LEAF_CLASS;
/** The size class of the largest node that is sorted. */
export const SORTED_CLASS_MAX = 13;
export const TIME_WORDS = 2;
/** Up to this many new addresses of a leaf are inserted one by one, instead of sorting the leaf again. */
const INSERTED_MAX = 4;
const BUCKETED_MIN = 16;
const BUCKET_BITS_MAX = 10;
const LINE_WORDS = 16;
const SIGN = 1 << 31;

/** The sort key that is being searched for. All indexes of a thread share it, and the arrays below. */
export const sought = new Int32Array(TIME_WORDS + KEY_BYTES_MAX / 4 + 2);
const blocks = new Int32Array(1 << SORTED_CLASS_MAX);
const ranks = new Int32Array(1 << SORTED_CLASS_MAX);
const spareBlocks = new Int32Array(1 << SORTED_CLASS_MAX);
const spareRanks = new Int32Array(1 << SORTED_CLASS_MAX);
const buckets = new Int32Array((1 << BUCKET_BITS_MAX) + 1);

export class BlockOrder {
  readonly #pages: readonly Int32Array[];
  readonly #timeWords: number;

  constructor(pages: readonly Int32Array[], isByExpiry: boolean) {
    this.#pages = pages;
    this.#timeWords = isByExpiry ? TIME_WORDS : 0;
  }

  /** Writes a sort key to `sought`, and returns its length. */
  seek(words: Int32Array, at: number, length: number, expiry: number): number {
    const skipped = this.#timeWords;
    sought[0] = swapBytes(highWord(expiry) ^ SIGN);
    sought[1] = swapBytes(expiry | 0);
    for (let i = 0; 4 * i < length; i++)
      sought[skipped + i] = 4 * i + 4 > length ? lastWord(words[at + i], length & 3) : words[at + i];
    return 4 * skipped + length;
  }

  /** The same for the sort key of a block. */
  seekBlock(block: number): number {
    const page = this.#pages[block >>> ARENA_PAGE_BITS];
    const start = block & ARENA_PAGE_MASK;
    const sizes = page[start + SIZES_WORD];
    const length = Math.min((sizes >>> KEY_SHIFT) & KEY_MASK, KEY_BYTES_MAX);
    const skipped = this.#timeWords;
    if (skipped !== 0) {
      const at = start + expiryWord(sizes);
      sought[0] = swapBytes(page[at + 1] ^ SIGN);
      sought[1] = swapBytes(page[at]);
    }
    for (let i = 0; 4 * i < length; i++) sought[skipped + i] = page[start + BLOCK_HEADER_WORDS + i];
    return 4 * skipped + length;
  }

  /** The result is negative if the `length` bytes of `sought` come before the block. */
  compare(length: number, block: number): number {
    const page = this.#pages[block >>> ARENA_PAGE_BITS];
    const start = block & ARENA_PAGE_MASK;
    const sizes = page[start + SIZES_WORD];
    const skipped = this.#timeWords;
    if (skipped !== 0) {
      const at = start + expiryWord(sizes);
      const high = swapBytes(sought[0]) ^ SIGN;
      if (high !== page[at + 1]) return high < page[at + 1] ? -1 : 1;
      const low = swapBytes(sought[1]);
      if (low !== page[at]) return (low ^ SIGN) < (page[at] ^ SIGN) ? -1 : 1;
    }
    const own = (sizes >>> KEY_SHIFT) & KEY_MASK;
    return compareKeys(sought, skipped, length - 4 * skipped, page, start + BLOCK_HEADER_WORDS, own);
  }

  /** Returns the index of the first of the sorted addresses in `leaf[from, to)` that does not come before `sought`. */
  lowerBound(leaf: Int32Array, from: number, to: number, length: number): number {
    let low = from;
    for (let high = to; low < high;) {
      const middle = (low + high) >> 1;
      if (this.compare(length, leaf[middle]) <= 0) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  /** Loads the first two cache lines of the blocks in `leaf[from, to)`. The loads are independent, so their misses overlap. */
  load(leaf: Int32Array, from: number, to: number): void {
    const pages = this.#pages;
    let sum = 0;
    for (let at = from; at < to; at++) {
      const page = pages[leaf[at] >>> ARENA_PAGE_BITS];
      const start = leaf[at] & ARENA_PAGE_MASK;
      sum ^= page[start] ^ page[(start + LINE_WORDS) & (page.length - 1)];
    }
    buckets[0] = sum;
  }

  /**
   * Sorts the addresses in `leaf[from, to)`, of which the first `sorted` are in order. Returns true if all of them were.
   * Their sort keys are known to share `shared` words. It overwrites `sought`.
   */
  sort(leaf: Int32Array, from: number, to: number, sorted: number, shared: number): boolean {
    let at = from + Math.max(1, sorted);
    const isFew = to - at <= INSERTED_MAX;
    if (!isFew) this.load(leaf, from, to);
    while (at < to && this.compare(this.seekBlock(leaf[at]), leaf[at - 1]) > 0) at++;
    if (at >= to) return true;
    if (isFew) {
      for (; at < to; at++) {
        const block = leaf[at];
        const place = this.lowerBound(leaf, from, at, this.seekBlock(block));
        for (let i = at; i > place; i--) leaf[i] = leaf[i - 1];
        leaf[place] = block;
      }
      return false;
    }
    for (let i = 0; i < to - from; i++) blocks[i] = leaf[from + i];
    this.#sortRange(0, to - from, shared - this.#timeWords);
    for (let i = 0; i < to - from; i++) leaf[from + i] = blocks[i];
    return false;
  }

  /**
   * Sorts blocks whose keys share `depth` words by the first bytes that differ, and then each group of ties. The two
   * words of an expiry have the depths -2 and -1.
   */
  #sortRange(from: number, to: number, depth: number): void {
    if (depth < 0) this.#rankByTime(from, to, depth);
    const word = depth < 0 ? depth : this.#rankByKey(from, to, depth);
    sortByRanks(from, to);
    for (let first = from, end = from + 1; first < to; first = end++) {
      while (end < to && ranks[end] === ranks[first]) end++;
      if (end - first > 1) this.#sortRange(first, end, word + 1);
    }
  }

  #rankByTime(from: number, to: number, depth: number): void {
    for (let i = from; i < to; i++) {
      const page = this.#pages[blocks[i] >>> ARENA_PAGE_BITS];
      const start = blocks[i] & ARENA_PAGE_MASK;
      const at = start + expiryWord(page[start + SIZES_WORD]);
      ranks[i] = depth === -TIME_WORDS ? page[at + 1] : page[at] ^ SIGN;
    }
  }

  /** Fills `ranks` from the first word at or after `depth` that may differ, and returns that word's index. */
  #rankByKey(from: number, to: number, depth: number): number {
    const pages = this.#pages;
    const first = pages[blocks[from] >>> ARENA_PAGE_BITS];
    const key = (blocks[from] & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS;
    let longest = (first[key - BLOCK_HEADER_WORDS] >>> KEY_SHIFT) & KEY_MASK;
    let common = Math.max(depth, (longest + 3) >> 2);
    for (let i = from + 1; i < to; i++) {
      const page = pages[blocks[i] >>> ARENA_PAGE_BITS];
      const start = blocks[i] & ARENA_PAGE_MASK;
      const length = (page[start + SIZES_WORD] >>> KEY_SHIFT) & KEY_MASK;
      let k = depth;
      while (k < common && 4 * k < length && page[start + BLOCK_HEADER_WORDS + k] === first[key + k]) k++;
      common = k;
      longest = Math.max(longest, length);
    }
    let differences = 1;
    for (let i = from; i < to; i++) {
      const page = pages[blocks[i] >>> ARENA_PAGE_BITS];
      const start = blocks[i] & ARENA_PAGE_MASK;
      const length = (page[start + SIZES_WORD] >>> KEY_SHIFT) & KEY_MASK;
      // Keys that differ only in their trailing zeros sort by length.
      ranks[i] = 4 * common < longest ? rankAt(page, start + BLOCK_HEADER_WORDS, length, 4 * common) : length;
      spareRanks[i] = rankAt(page, start + BLOCK_HEADER_WORDS, length, 4 * common + 4) ^ SIGN;
      differences |= ranks[i] ^ ranks[from];
    }
    // The bits that all share make room for those of the next word, which leaves fewer ties.
    const shared = Math.clz32(differences);
    for (let i = from; shared > 0 && i < to; i++)
      ranks[i] = ((ranks[i] << shared) | (spareRanks[i] >>> (32 - shared))) ^ SIGN;
    return common;
  }
}

/** Sorts `blocks[from, to)` by their `ranks`. Many are first distributed to buckets, which leaves little to compare. */
function sortByRanks(from: number, to: number): void {
  let least = ranks[from];
  let most = least;
  for (let i = from + 1; i < to; i++) {
    least = Math.min(least, ranks[i]);
    most = Math.max(most, ranks[i]);
  }
  if (least === most) return;
  if (to - from < BUCKETED_MIN) {
    sortByInsertion(from, to);
    return;
  }
  const bits = Math.min(BUCKET_BITS_MAX, 32 - Math.clz32(to - from));
  const shift = Math.max(0, 32 - bits - Math.clz32(most - least));
  if (distribute(from, to, least, shift, 1 << bits) >= BUCKETED_MIN) {
    for (let first = from, end = from + 1; first < to; first = end++) {
      const bucket = (ranks[first] - least) >>> shift;
      while (end < to && (ranks[end] - least) >>> shift === bucket) end++;
      if (end - first > 1) sortByRanks(first, end);
    }
  } else sortByInsertion(from, to);
}

function sortByInsertion(from: number, to: number): void {
  for (let i = from + 1; i < to; i++) {
    const rank = ranks[i];
    const block = blocks[i];
    let place = i;
    for (; place > from && ranks[place - 1] > rank; place--) {
      ranks[place] = ranks[place - 1];
      blocks[place] = blocks[place - 1];
    }
    ranks[place] = rank;
    blocks[place] = block;
  }
}

/** Returns the size of the largest of the `count` buckets. */
function distribute(from: number, to: number, least: number, shift: number, count: number): number {
  let largest = 0;
  for (let i = 0; i <= count; i++) buckets[i] = 0;
  for (let i = from; i < to; i++) {
    spareRanks[i] = ranks[i];
    spareBlocks[i] = blocks[i];
    buckets[1 + ((ranks[i] - least) >>> shift)] += 1;
  }
  for (let i = 1, sum = 0; i <= count; i++) {
    largest = Math.max(largest, buckets[i]);
    buckets[i] = sum += buckets[i];
  }
  for (let i = from; i < to; i++) {
    const place = from + buckets[(spareRanks[i] - least) >>> shift]++;
    ranks[place] = spareRanks[i];
    blocks[place] = spareBlocks[i];
  }
  return largest;
}
