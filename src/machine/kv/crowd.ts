/**
 * A crowd holds the addresses of entries that expire in the same millisecond. It is a hash set, so adding or removing one
 * reads no entry and compares no key. It is sorted by key only once it is due. Its node is laid out like an entry without
 * a key, so that an ordered index can hold it.
 *
 *   crowd  | SIZES | COUNT | NEXT | unused | slots | EXPIRY ×2 |
 *
 * NEXT is 0 until the crowd is sorted. From then on, it is the word at which the COUNT addresses begin.
 * @hot
 */
import { highWord } from '../../base/bits.ts';
import { BLOCK_HEADER_WORDS, CLASS_MASK, EXPIRES, EXPIRY_WORDS, SIZES_WORD } from './block.ts';

export const CROWD_CLASS_MIN = 5;
export const COUNT = 1;
export const NEXT = 2;
export const SLOTS = BLOCK_HEADER_WORDS;

export const classOfCrowd = (page: Int32Array, at: number): number => page[at + SIZES_WORD] & CLASS_MASK;
export const slotsIn = (sizeClass: number): number => (1 << sizeClass) - SLOTS - EXPIRY_WORDS;

/** Returns the slot at which the probe for an address begins. */
const homeOf = (block: number, slots: number): number => Math.imul(Math.imul(block, 0x9e3779b1) >>> 16, slots) >>> 16;

export function initCrowd(page: Int32Array, at: number, sizeClass: number, expiry: number): void {
  const end = at + SLOTS + slotsIn(sizeClass);
  for (let word = at; word < end; word++) page[word] = 0;
  page[at + SIZES_WORD] = sizeClass | EXPIRES;
  page[end] = expiry;
  page[end + 1] = highWord(expiry);
}

/** The crowd must be unsorted, and must keep a free slot. */
export function joinCrowd(page: Int32Array, at: number, block: number): void {
  const slots = slotsIn(classOfCrowd(page, at));
  let slot = homeOf(block, slots);
  while (page[at + SLOTS + slot] !== 0) slot = slot + 1 === slots ? 0 : slot + 1;
  page[at + SLOTS + slot] = block;
  page[at + COUNT] += 1;
}

/** Returns false if the address is not in the crowd. */
export function leaveCrowd(page: Int32Array, at: number, block: number): boolean {
  const hasLeft = page[at + NEXT] === 0 ? leaveSet(page, at, block) : leaveList(page, at, block);
  if (hasLeft) page[at + COUNT] -= 1;
  return hasLeft;
}

function leaveSet(page: Int32Array, at: number, block: number): boolean {
  const slots = slotsIn(classOfCrowd(page, at));
  const first = at + SLOTS;
  let gap = homeOf(block, slots);
  for (; page[first + gap] !== block; gap = gap + 1 === slots ? 0 : gap + 1) if (page[first + gap] === 0) return false;
  for (let slot = gap + 1 === slots ? 0 : gap + 1; page[first + slot] !== 0; slot = slot + 1 === slots ? 0 : slot + 1) {
    // An address may fill the gap unless its probe begins after the gap.
    const home = homeOf(page[first + slot], slots);
    if (gap < slot ? home > gap && home <= slot : home > gap || home <= slot) continue;
    page[first + gap] = page[first + slot];
    gap = slot;
  }
  page[first + gap] = 0;
  return true;
}

/** The address is nearly always the first. */
function leaveList(page: Int32Array, at: number, block: number): boolean {
  const first = at + page[at + NEXT];
  let word = first;
  for (; page[word] !== block; word++) if (word + 1 === first + page[at + COUNT]) return false;
  for (; word > first; word--) page[word] = page[word - 1];
  page[at + NEXT] += 1;
  return true;
}

/** Moves the addresses of an unsorted crowd to its first slots, in any order. It is no set afterwards. */
export function packCrowd(page: Int32Array, at: number): void {
  const end = at + SLOTS + slotsIn(classOfCrowd(page, at));
  for (let from = at + SLOTS, to = from; from < end; from++) {
    const block = page[from];
    page[to] = block;
    to += Number(block !== 0);
  }
  page[at + NEXT] = SLOTS;
}
