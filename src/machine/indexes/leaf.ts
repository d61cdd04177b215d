/**
 * A page of an index's entries, in order. Entries are packed into big-endian words, so they compare a word at a time.
 *
 *   page     a slot for each entry, in order ─▶   free   ◀─ records, in the order of their arrival
 *   slot     the high bits of the record's hash │ its position
 *   record   length in bytes │ offset of the stored key << 16,  hash of the stored key,  the entry padded with zeros
 * @hot
 */
import { KEY_BYTES_MAX } from '../../base/limits.ts';

/** A page holds at least three of the longest records. */
export const PAGE_WORDS = 1024;
const POSITION_MASK = PAGE_WORDS - 1;
export const HASH_WORD = 1;
const HEAD_WORDS = 2;

export const makeRecord = (): Int32Array => new Int32Array(HEAD_WORDS + KEY_BYTES_MAX / 4);
export const entryLength = (words: Int32Array, at: number): number => words[at] & 0xffff;
export const keyOffset = (words: Int32Array, at: number): number => words[at] >> 16;
export const recordWords = (words: Int32Array, at: number): number => HEAD_WORDS + ((entryLength(words, at) + 3) >> 2);

export function entryByte(words: Int32Array, at: number, offset: number): number {
  return (words[at + HEAD_WORDS + (offset >> 2)] >> (24 - 8 * (offset & 3))) & 0xff;
}

/** Writes the record of the entry `bytes[0, length)`, whose stored key begins at `keyAt`. */
export function packRecord(record: Int32Array, bytes: Uint8Array, keyAt: number, length: number): void {
  let hash = 0x811c9dc5 | 0;
  for (let i = keyAt; i < length; i++) hash = Math.imul(hash ^ bytes[i], 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  record[0] = length | (keyAt << 16);
  record[HASH_WORD] = hash ^ (hash >>> 13);
  let at = HEAD_WORDS;
  let i = 0;
  for (; i + 4 <= length; i += 4)
    record[at++] = (bytes[i] << 24) | (bytes[i + 1] << 16) | (bytes[i + 2] << 8) | bytes[i + 3];
  if (i < length) record[at] = 0;
  for (; i < length; i++) record[at] |= bytes[i] << (24 - 8 * (i & 3));
}

/** The result is negative if the entry at `words[at]` precedes that of `record`, and 0 if they are equal. */
export function compareRecords(words: Int32Array, at: number, record: Int32Array): number {
  const length = words[at] & 0xffff;
  const other = record[0] & 0xffff;
  const end = HEAD_WORDS + (((length < other ? length : other) + 3) >> 2);
  for (let i = HEAD_WORDS; i < end; i++)
    if (words[at + i] !== record[i]) return words[at + i] >>> 0 < record[i] >>> 0 ? -1 : 1;
  return length - other;
}

function hasSameKey(words: Int32Array, at: number, record: Int32Array): boolean {
  const from = keyOffset(words, at);
  const other = keyOffset(record, 0);
  const length = entryLength(words, at) - from;
  if (length !== entryLength(record, 0) - other) return false;
  for (let i = 0; i < length; i++) if (entryByte(words, at, from + i) !== entryByte(record, 0, other + i)) return false;
  return true;
}

const scratch = new Int32Array(PAGE_WORDS);

/** Consecutive leaves. `count` is the number of their entries, and `low` is that of the first leaf. */
export interface Branch {
  low: Int32Array;
  count: number;
  readonly leaves: Leaf[];
}

export class Leaf {
  readonly words = new Int32Array(PAGE_WORDS);
  readonly id: number;
  /** A record that follows all entries of earlier leaves, and none of this one. */
  readonly low: Int32Array;
  branch: Branch;
  previous: Leaf | undefined = undefined;
  next: Leaf | undefined = undefined;
  count = 0;
  /** The size of the slots and of their records. */
  usedWords = 0;
  #recordsAt = PAGE_WORDS;

  constructor(id: number, low: Int32Array, branch: Branch) {
    this.id = id;
    this.low = low;
    this.branch = branch;
  }

  positionOf(slot: number): number {
    return this.words[slot] & POSITION_MASK;
  }

  /** Returns the number of entries that precede `record`. */
  rank(record: Int32Array): number {
    const { words } = this;
    let low = 0;
    for (let high = this.count; low < high; ) {
      const middle = (low + high) >> 1;
      if (compareRecords(words, words[middle] & POSITION_MASK, record) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Returns the slot of the entry that has the stored key of `record`, or -1. */
  findKey(record: Int32Array): number {
    const { words, count } = this;
    const hash = record[HASH_WORD];
    for (let slot = 0; slot < count; slot++)
      if (((words[slot] ^ hash) & ~POSITION_MASK) === 0 && hasSameKey(words, words[slot] & POSITION_MASK, record))
        return slot;
    return -1;
  }

  /** Copies the record at `source[from]`, for which the page must have room. */
  insert(slot: number, source: Int32Array, from: number): void {
    const { words } = this;
    const size = recordWords(source, from);
    if (this.#recordsAt - size <= this.count) this.#compact();
    const at = this.#recordsAt - size;
    for (let i = 0; i < size; i++) words[at + i] = source[from + i];
    for (let i = this.count; i > slot; i--) words[i] = words[i - 1];
    words[slot] = (source[from + HASH_WORD] & ~POSITION_MASK) | at;
    this.#recordsAt = at;
    this.usedWords += size + 1;
    this.count += 1;
    this.branch.count += 1;
  }

  remove(slot: number): void {
    const { words } = this;
    const count = this.count - 1;
    this.usedWords -= recordWords(words, words[slot] & POSITION_MASK) + 1;
    for (let i = slot; i < count; i++) words[i] = words[i + 1];
    this.count = count;
    this.branch.count -= 1;
  }

  /** Closes the gaps that removed records have left. */
  #compact(): void {
    const { words } = this;
    scratch.set(words);
    let at = PAGE_WORDS;
    for (let slot = 0; slot < this.count; slot++) {
      const from = words[slot] & POSITION_MASK;
      const size = recordWords(scratch, from);
      at -= size;
      for (let i = 0; i < size; i++) words[at + i] = scratch[from + i];
      words[slot] = (words[slot] & ~POSITION_MASK) | at;
    }
    this.#recordsAt = at;
  }
}
