/**
 * A page of an index's entries. It is sorted only when it is read or split, which spares a write most cache misses.
 *
 *   page   a slot for each entry ─▶   free   ◀─ records, in the order of their arrival
 *   slot   the high bits of the record's hash │ its position
 * @hot
 */
import type { Children } from './children.ts';
import { compareRecords, dueTimeOf, HASH_WORD, hasSameKey, NEVER_DUE, recordWords } from './record.ts';

/** A page holds at least three of the longest records. */
export const PAGE_WORDS = 1024;
const POSITION_MASK = PAGE_WORDS - 1;
const scratch = new Int32Array(PAGE_WORDS);

/** Consecutive leaves. `count` is the number of their entries, and `low` is that of the first leaf. */
export interface Branch {
  low: Int32Array;
  count: number;
  /** A lower bound of the leaves' `due`. */
  due: number;
  readonly leaves: Children<Leaf>;
}

export class Leaf {
  readonly words: Int32Array;
  readonly id: number;
  /** A record that follows all entries of earlier leaves, and none of this one. */
  readonly low: Int32Array;
  branch: Branch;
  previous: Leaf | undefined = undefined;
  next: Leaf | undefined = undefined;
  count = 0;
  /** The size of the slots and of their records. */
  usedWords = 0;
  /** A lower bound of the entries' due times. Only `hasDue` raises it, so that a removal need not visit the others. */
  due = NEVER_DUE;
  #recordsAt = PAGE_WORDS;
  /** This many leading slots are in order. */
  #sorted = 0;

  constructor(id: number, low: Int32Array, branch: Branch, words: Int32Array = new Int32Array(PAGE_WORDS)) {
    this.words = words;
    this.id = id;
    this.low = low;
    this.branch = branch;
  }

  positionOf(slot: number): number {
    return this.words[slot] & POSITION_MASK;
  }

  /** Sorts the slots, and returns the number of entries that precede `record`. */
  rank(record: Int32Array): number {
    this.sort();
    return this.#rankInSorted(record, 0);
  }

  sort(): void {
    const { words } = this;
    for (; this.#sorted < this.count; this.#sorted++) {
      const next = words[this.#sorted];
      const slot = this.#rankInSorted(words, next & POSITION_MASK);
      for (let i = this.#sorted; i > slot; i--) words[i] = words[i - 1];
      words[slot] = next;
    }
  }

  #rankInSorted(source: Int32Array, from: number): number {
    const { words } = this;
    let low = 0;
    for (let high = this.#sorted; low < high;) {
      const middle = (low + high) >> 1;
      if (compareRecords(words, words[middle] & POSITION_MASK, source, from) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Spares the next sort its work. The slots must be in order. */
  markSorted(): void {
    this.#sorted = this.count;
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

  /** Copies the record at `source[from]`, for which the page must have space. */
  add(source: Int32Array, from: number): void {
    const { words } = this;
    const size = recordWords(source, from);
    if (this.#recordsAt - size <= this.count) this.#compact();
    const at = this.#recordsAt - size;
    for (let i = 0; i < size; i++) words[at + i] = source[from + i];
    words[this.count] = (source[from + HASH_WORD] & ~POSITION_MASK) | at;
    this.#recordsAt = at;
    this.usedWords += size + 1;
    this.count += 1;
    this.branch.count += 1;
    this.noteDue(dueTimeOf(source, from));
  }

  /** Like `add`, for a sorted leaf that stays sorted. The record must follow the first `passed` slots. Returns its slot. */
  insert(source: Int32Array, from: number, passed: number): number {
    const { words, count } = this;
    let slot = passed;
    while (slot < count && compareRecords(words, this.positionOf(slot), source, from) < 0) slot++;
    this.add(source, from);
    const added = words[count];
    for (let i = count; i > slot; i--) words[i] = words[i - 1];
    words[slot] = added;
    this.markSorted();
    return slot;
  }

  noteDue(due: number): void {
    if (due >= this.due) return;
    this.due = due;
    if (due < this.branch.due) this.branch.due = due;
  }

  /** True if an entry with a rank in `[first, end)` is due at the time `now`. The ranks may lie outside the leaf. */
  hasDue(first: number, end: number, now: number): boolean {
    if (this.due > now || end <= 0 || first >= this.count) return false;
    if (first > 0 || end < this.count) this.sort();
    let least = NEVER_DUE;
    for (let slot = 0; slot < this.count; slot++) {
      const due = dueTimeOf(this.words, this.positionOf(slot));
      if (due <= now && slot >= first && slot < end) return true;
      if (due < least) least = due;
    }
    this.due = least;
    return false;
  }

  remove(slot: number): void {
    const { words } = this;
    const count = this.count - 1;
    this.usedWords -= recordWords(words, words[slot] & POSITION_MASK) + 1;
    words[slot] = words[count];
    if (slot < this.#sorted) this.#sorted = slot;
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
