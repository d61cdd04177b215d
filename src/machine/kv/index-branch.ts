/**
 * A branch of an ordered index, at the word `at` of a page of nodes. Child i holds the sort keys from separator i up to
 * separator i + 1, and separator 0 is unused. A separator is a node of its own, but a search seldom needs it, because the
 * branch has the bytes that all separators share, and the next 16 of each.
 *
 *   branch     | SIZE | SKIP | HEIGHT | shared bytes | count, child ×64 | head ×64 | 3 more words ×64 | separator ×64 |
 *   separator  | length | the sort key, padded with zeros |
 * @hot
 */
import { ARENA_PAGE_BITS, ARENA_PAGE_MASK } from './arena.ts';
import { byteAt, compareKeys, lastWord, rankAt, swapBytes } from './block.ts';

export const BRANCH_CLASS = 9;
export const CHILDREN = 64;
export const SIZE = 0;
/** The number of bytes that all separators share. */
export const SKIP = 1;
/** 1 if the children are leaves. */
export const HEIGHT = 2;
const PREFIX = 4;
const SKIP_MAX = 4 * (CHILDREN - PREFIX);
/** The number of entries below child i is at `COUNTS + 2 * i`, and the child's address at `CHILD + 2 * i`. */
export const COUNTS = CHILDREN;
export const CHILD = COUNTS + 1;
const HEADS = 3 * CHILDREN;
const TAILS = 4 * CHILDREN;
const TAIL_WORDS = 3;
export const SEPARATORS = 7 * CHILDREN;
const SIGN = 1 << 31;

/** Returns the index of the child whose range contains the zero-padded sort key at `words[key]`. Its first `shared` words
 * are known to be those of the separators. */
export function findChild(
  nodes: readonly Int32Array[],
  page: Int32Array,
  at: number,
  words: Int32Array,
  key: number,
  length: number,
  shared: number,
): number {
  const last = (page[at + SIZE] - 1) & (CHILDREN - 1);
  const skip = page[at + SKIP] & 0xff;
  if (last === 0) return 0;
  for (let i = shared; i << 2 < skip; i++) {
    const whole = i << 2 < length ? words[key + i] : 0;
    const word = i === skip >> 2 ? lastWord(whole, skip & 3) : whole;
    const own = page[at + PREFIX + i];
    if (word !== own) return (swapBytes(word) ^ SIGN) < (swapBytes(own) ^ SIGN) ? 0 : last;
  }
  const head = rankAt(words, key, length, skip);
  const low = countBelow(page, at + HEADS, head);
  if (low >= last || page[at + HEADS + low + 1] !== head) return low;
  return findAmongTies(nodes, page, at, low, words, key, length);
}

/**
 * Returns the number of heads after the first that are below `head`. Those after the last child are the highest number, so
 * the search needs no bound, and no branch to mispredict. The three loads of a step overlap.
 */
function countBelow(page: Int32Array, heads: number, head: number): number {
  let at = heads;
  for (let step = CHILDREN >> 2; step > 0; step >>= 2) {
    const below = Number(page[at + step] < head) + Number(page[at + 2 * step] < head);
    at += Math.imul(step, below + Number(page[at + 3 * step] < head));
  }
  return at - heads;
}

/** Continues `findChild` if the separator after the child `first` has the head of the key, as all ids have. */
function findAmongTies(
  nodes: readonly Int32Array[],
  page: Int32Array,
  at: number,
  first: number,
  words: Int32Array,
  key: number,
  length: number,
): number {
  const skip = page[at + SKIP] & 0xff;
  const head = page[at + HEADS + first + 1];
  const one = rankAt(words, key, length, skip + 4);
  const two = rankAt(words, key, length, skip + 8);
  const three = rankAt(words, key, length, skip + 12);
  let low = first;
  for (let count = ((page[at + SIZE] - 1) & (CHILDREN - 1)) - first + 1; count > 1; count -= count >> 1) {
    const middle = low + (count >> 1);
    const tail = at + TAILS + TAIL_WORDS * middle;
    // The sign is that of the first comparison that differs.
    let order =
      (compareRanks(one, page[tail]) << 2) +
      (compareRanks(two, page[tail + 1]) << 1) +
      compareRanks(three, page[tail + 2]) -
      (Number(page[at + HEADS + middle] !== head) << 3);
    if (order === 0) {
      const separator = page[at + SEPARATORS + middle];
      const own = nodes[separator >>> ARENA_PAGE_BITS];
      const start = separator & ARENA_PAGE_MASK;
      order = compareKeys(words, key, length, own, start + 1, own[start]);
    }
    low += (count >> 1) & ~(order >> 31);
  }
  return low;
}

const compareRanks = (one: number, other: number): number => Number(one > other) - Number(one < other);

export function setChild(
  page: Int32Array,
  at: number,
  place: number,
  child: number,
  count: number,
  separator: number,
): void {
  page[at + COUNTS + 2 * place] = count;
  page[at + CHILD + 2 * place] = child;
  page[at + SEPARATORS + place] = separator;
}

/** Copies `count` children to the index `to` of the same or another branch. `resize` must follow. */
export function moveChildren(
  page: Int32Array,
  at: number,
  from: number,
  count: number,
  target: Int32Array,
  targetAt: number,
  to: number,
): void {
  for (let n = 0; n < count; n++) {
    const i = to > from ? count - 1 - n : n;
    const source = from + i;
    const cell = at + COUNTS + 2 * source;
    setChild(target, targetAt, to + i, page[cell + 1], page[cell], page[at + SEPARATORS + source]);
    target[targetAt + HEADS + to + i] = page[at + HEADS + source];
    for (let k = 0; k < TAIL_WORDS; k++)
      target[targetAt + TAILS + TAIL_WORDS * (to + i) + k] = page[at + TAILS + TAIL_WORDS * source + k];
  }
}

/** Sets the number of children. Those from `from` up to `to` are new to this branch. */
export function resize(
  nodes: readonly Int32Array[],
  page: Int32Array,
  at: number,
  size: number,
  from: number,
  to: number,
): void {
  const before = page[at + SKIP];
  const skip = size < 2 ? 0 : copyPrefix(nodes, page, at, size);
  page[at + SIZE] = size;
  page[at + SKIP] = skip;
  for (let i = skip === before ? Math.max(1, from) : 1; i < (skip === before ? to : size); i++) {
    const separator = page[at + SEPARATORS + i];
    const own = nodes[separator >>> ARENA_PAGE_BITS];
    const start = separator & ARENA_PAGE_MASK;
    page[at + HEADS + i] = rankAt(own, start + 1, own[start], skip);
    for (let k = 0; k < TAIL_WORDS; k++)
      page[at + TAILS + TAIL_WORDS * i + k] = rankAt(own, start + 1, own[start], skip + 4 * k + 4);
  }
  for (let i = size; i < CHILDREN; i++) page[at + HEADS + i] = ~SIGN;
}

/** Stores the bytes that the first and the last separator share, and returns their number. */
function copyPrefix(nodes: readonly Int32Array[], page: Int32Array, at: number, size: number): number {
  const first = nodes[page[at + SEPARATORS + 1] >>> ARENA_PAGE_BITS];
  const last = nodes[page[at + SEPARATORS + size - 1] >>> ARENA_PAGE_BITS];
  const firstAt = (page[at + SEPARATORS + 1] & ARENA_PAGE_MASK) + 1;
  const lastAt = (page[at + SEPARATORS + size - 1] & ARENA_PAGE_MASK) + 1;
  const most = Math.min(first[firstAt - 1], last[lastAt - 1], SKIP_MAX);
  let skip = 0;
  while (skip < most && byteAt(first, firstAt, skip) === byteAt(last, lastAt, skip)) skip++;
  for (let i = 0; 4 * i < skip; i++)
    page[at + PREFIX + i] = 4 * i + 4 > skip ? lastWord(first[firstAt + i], skip & 3) : first[firstAt + i];
  return skip;
}
