/**
 * Reads the cold records of one store (machine/kv/marks). A run holds its records in key order and in the form of blocks.
 * It outlasts their loading, so that a record which was only read can leave again without a write.
 *
 *   a lookup, or a cursor that may write ─▶ the record becomes an ordinary block again
 *   a cursor that only views             ─▶ the run is copied to a buffer in the arena, and nothing else changes
 * @hot
 */
import { CONTRACTS, ensures } from '../../base/assert.ts';
import { ARENA_PAGE_MASK } from '../kv/arena.ts';
import { blockWords, classOf, KEY_MASK, KEY_SHIFT, VALUE_LENGTH_WORD } from '../kv/block.ts';
import { LEAF_WORDS } from '../kv/block-order.ts';
import type { KvHashTable } from '../kv/hash-table.ts';
import { type ColdRecords, markOf, NUMBER_MASK } from '../kv/marks.ts';
import { copyPadded, type Region } from '../kv/region.ts';
import type { ResidencyWindow } from '../paging-port.ts';
import type { Attempts } from './attempts.ts';
import type { RunFile } from './run-file.ts';
import { BYTES, CHECKSUM, HOLD, MARKED_BYTES, NEWEST, OLDEST, RunTable, UNIT, VIEWS } from './run-table.ts';

/** A leaf is loaded at this view. A listing views a leaf a few times at most, so only a popular range gets that far. */
export const LOADED_AT_VIEW = 8;

/** The position of each record in the run that was read last. */
export const offsets = new Int32Array(LEAF_WORDS);

/** Returns the words that the header, the key and the value of the block at `words[at]` take. */
export const recordWords = (words: Int32Array, at: number): number =>
  blockWords((words[at] >>> KEY_SHIFT) & KEY_MASK, words[at + VALUE_LENGTH_WORD]);

export class ColdLeaves implements ColdRecords {
  count = 0;
  bytes = 0;
  /** The size of all runs, including the records that have since been loaded, changed or deleted. */
  storedBytes = 0;
  /** The number of records in the run that was read last. */
  recordsRead = 0;
  views = 0;
  isClosed = false;
  readonly blocks = new Int32Array(LEAF_WORDS);
  readonly runs = new RunTable();
  readonly window: ResidencyWindow | undefined;
  readonly #store: KvHashTable;
  readonly #file: RunFile;
  readonly #attempts: Attempts;
  #isViewing = false;
  #isPassing = false;
  /** The revisions that a viewing cursor needs: those above the first, up to the second. */
  readonly #wanted = new Float64Array(2);
  /** The arena's buffer for one run. */
  #buffer = 0;
  #bufferWords = 0;

  constructor(store: KvHashTable, file: RunFile, attempts: Attempts, window: ResidencyWindow | undefined) {
    this.#store = store;
    this.#file = file;
    this.#attempts = attempts;
    this.window = window;
  }

  get tableBytes(): number {
    return this.runs.bytes;
  }

  close(): void {
    this.isClosed = true;
    for (let leaf = 0; leaf < this.runs.end; leaf += LEAF_WORDS) this.drop(leaf);
  }

  hasRun(leaf: number): boolean {
    return this.runs.get(leaf, BYTES) > 0;
  }

  drop(leaf: number): void {
    if (!this.hasRun(leaf)) return;
    this.#file.release(this.runs.get(leaf, UNIT), this.runs.get(leaf, BYTES));
    this.storedBytes -= this.runs.get(leaf, BYTES);
    this.runs.set(leaf, BYTES, 0);
  }

  /** Returns the run of a leaf, and fills `offsets`. If it throws, nothing has changed. */
  read(leaf: number): Region {
    const { runs } = this;
    const bytes = runs.get(leaf, BYTES);
    this.#attempts.read(runs.get(leaf, UNIT), bytes, runs.get(leaf, CHECKSUM));
    const { input } = this.#file;
    let count = 0;
    for (let at = 0; 4 * at < bytes; at += recordWords(input.words, at)) offsets[count++] = at;
    this.recordsRead = count;
    return input;
  }

  promote(leaf: number, page: Int32Array, markAt: number): number {
    this.#admit(leaf, page, markAt, markAt + 1);
    return page[markAt];
  }

  load(leaf: number, page: Int32Array, at: number): void {
    if (hasMark(page, at)) this.#admit(leaf, page, at + 1, at + 1 + page[at]);
  }

  /**
   * Replaces the marks in `page[from, to)` with the addresses of new blocks.
   *
   * ensures  W40: the block has the key that its mark stood for
   */
  #admit(leaf: number, page: Int32Array, from: number, to: number): void {
    const run = this.read(leaf);
    const store = this.#store;
    const wasShown = this.window?.suspend();
    for (let at = from; at < to; at++) {
      const mark = page[at];
      if (mark > 0) continue;
      page[at] = store.admit(run, offsets[mark & NUMBER_MASK]);
      if (CONTRACTS) ensures(markOf(store.hashOf(page[at])) === markOf(mark), 'W40: a mark must lead to its record');
      this.#countMark(leaf, -1, recordWords(run.words, offsets[mark & NUMBER_MASK]));
    }
    if (wasShown === true) this.window?.resume();
    this.runs.set(leaf, VIEWS, 0);
    if (this.#attempts.isRepeated) this.runs.set(leaf, HOLD, this.#attempts.hold);
  }

  /** Frees the block at `page[at]`, whose record has this number in the leaf's run, and leaves a mark in its place. */
  expel(leaf: number, page: Int32Array, at: number, number: number): void {
    const block = page[at];
    this.#countMark(leaf, 1, recordWords(this.#store.page(block), block & ARENA_PAGE_MASK));
    page[at] = markOf(this.#store.expel(block)) | number;
  }

  #countMark(leaf: number, change: number, words: number): void {
    this.count += change;
    this.bytes += 4 * change * words;
    this.runs.set(leaf, MARKED_BYTES, this.runs.get(leaf, MARKED_BYTES) + 4 * change * words);
  }

  get isOverdue(): boolean {
    return this.#attempts.isOverdue;
  }

  beginViews(after = Number.NEGATIVE_INFINITY, upTo = Number.POSITIVE_INFINITY, isPassing = false): void {
    this.#isViewing = true;
    this.#isPassing = isPassing;
    if (isPassing) this.#attempts.forbid();
    this.#wanted[0] = after;
    this.#wanted[1] = upTo;
  }

  endViews(): void {
    this.#isViewing = false;
  }

  enter(leaf: number, page: Int32Array, at: number, count: number): number {
    if (!hasMark(page, at)) return -1;
    const { runs } = this;
    if (
      this.#isViewing &&
      (runs.revision(leaf, NEWEST) <= this.#wanted[0] || runs.revision(leaf, OLDEST) > this.#wanted[1])
    )
      return this.#resolve(page, at, count, false);
    if (!this.#isViewing || (!this.#isPassing && this.#noteView(leaf))) {
      this.load(leaf, page, at);
      return -1;
    }
    const run = this.read(leaf);
    this.views += 1;
    this.#reserveBuffer(runs.get(leaf, BYTES) / 4);
    copyPadded(run, 0, this.#store.region(this.#buffer), 4 * (this.#buffer & ARENA_PAGE_MASK), runs.get(leaf, BYTES));
    return this.#resolve(page, at, count, true);
  }

  /** Returns true if the leaf is worth loading. A repeated call would otherwise wait for the same runs at each attempt. */
  #noteView(leaf: number): boolean {
    this.runs.set(leaf, VIEWS, this.runs.get(leaf, VIEWS) + 1);
    return this.#attempts.isRepeated || this.runs.get(leaf, VIEWS) >= LOADED_AT_VIEW;
  }

  /** Copies a leaf's entries to `blocks`, with an address in the buffer for each mark or without the marks. */
  #resolve(page: Int32Array, at: number, count: number, hasCold: boolean): number {
    let size = 0;
    for (let i = at + 1; i <= at + count; i++) {
      if (page[i] > 0) this.blocks[size++] = page[i];
      else if (hasCold) this.blocks[size++] = this.#buffer + offsets[page[i] & NUMBER_MASK];
    }
    return size;
  }

  #reserveBuffer(words: number): void {
    if (words <= this.#bufferWords) return;
    this.releaseBuffer();
    this.#bufferWords = 2 ** (32 - Math.clz32(Math.max(words, LEAF_WORDS) - 1));
    this.#buffer = this.#store.arena.allocate(classOf(this.#bufferWords));
  }

  /** Ends all views. */
  releaseBuffer(): void {
    if (this.#buffer !== 0) this.#store.arena.release(this.#buffer, classOf(this.#bufferWords));
    this.#buffer = this.#bufferWords = 0;
  }

  isViewed(block: number): boolean {
    return block >= this.#buffer && block < this.#buffer + this.#bufferWords;
  }
}

function hasMark(page: Int32Array, at: number): boolean {
  for (let i = at + page[at]; i > at; i--) if (page[i] < 0) return true;
  return false;
}
