/**
 * Fills the tree of an index with the entries of a scan. In the order of their keys, each would reach a leaf outside the
 * processor's caches, so they are sorted first.
 *
 *   scanned entry ─▶ sorter ─┬─ its key is unmarked ─▶ tree ◀─ changed entry, which marks its key
 *                            └─ its key is marked ───▶ the caller reads the key again
 *
 * The marks are a bitmap over the hashes of the keys. A false mark only costs a read, and no number of writes needs more
 * memory. The scan yields each key once, so an unmarked key has no entry in the tree.
 * @hot
 */
import type { KeyBuffer } from '../kv-port.ts';
import type { EntryTree } from './entry-tree.ts';
import { entryByte, entryLength, HASH_WORD, keyOffset, makeRecord, recordWords } from './record.ts';
import { RecordSorter } from './record-sorter.ts';

/** Loading this many entries takes about as long as indexing one value. */
const BATCH_RECORDS = 16;
const batch = new Int32Array(BATCH_RECORDS * makeRecord().length);
/** The bitmap has at least this many bits for each key of the scan, and less than twice as many. */
const BITS_PER_KEY = 2;
const MARK_WORDS_MAX = 1 << 24;
const COARSE_WORDS_MAX = 1 << 12;
/**
 * The memory of a word in the sorter, whose pages are at least two thirds full. A record thus counts less there than in
 * the tree, which leaves room for the outdated ones.
 */
const SORTED_WORD_BYTES = 6;

export class BulkLoad {
  readonly #tree: EntryTree;
  readonly #sorter = new RecordSorter();
  readonly #marks: Int32Array;
  /** The same marks in a bitmap that fits the processor's cache. While they are few, it spares most reads of the other. */
  readonly #coarseMarks: Int32Array;
  #hasScanned = false;

  /** `tree` must be empty. `keys` is the expected length of the scan. */
  constructor(tree: EntryTree, keys: number) {
    let words = 1;
    while (32 * words < BITS_PER_KEY * keys && words < MARK_WORDS_MAX) words *= 2;
    this.#tree = tree;
    this.#marks = new Int32Array(words);
    this.#coarseMarks = new Int32Array(Math.min(words, COARSE_WORDS_MAX));
  }

  /** The number of entries that wait for `load`. */
  get count(): number {
    return this.#sorter.count;
  }

  /** Keeps a scanned entry for `load`, or returns false if the caller must change the tree itself. */
  add(record: Int32Array): boolean {
    if (this.#hasScanned || this.#isMarked(record[HASH_WORD])) return false;
    this.#sorter.add(record);
    this.#tree.bytes += SORTED_WORD_BYTES * recordWords(record, 0);
    return true;
  }

  /** Must precede `load`. */
  endScan(): void {
    this.#hasScanned = true;
  }

  /** Must accompany each change of the tree that `load` does not make. */
  mark(record: Int32Array): void {
    setBit(this.#marks, record[HASH_WORD]);
    setBit(this.#coarseMarks, record[HASH_WORD]);
  }

  /** Moves a few entries to the tree. Returns true if it has instead dropped one, whose key it leaves in `outdated`. */
  load(outdated: KeyBuffer): boolean {
    const sorter = this.#sorter;
    let end = 0;
    let isOutdated = false;
    for (let i = 0; i < BATCH_RECORDS && sorter.count > 0 && !isOutdated; i++) {
      const next = sorter.take(batch, end);
      this.#tree.bytes -= SORTED_WORD_BYTES * (next - end);
      isOutdated = this.#isMarked(batch[end + HASH_WORD]);
      if (!isOutdated) end = next;
    }
    this.#tree.load(batch, end, sorter.spare, sorter.count);
    if (isOutdated) copyKey(batch, end, outdated);
    return isOutdated;
  }

  #isMarked(hash: number): boolean {
    return hasBit(this.#coarseMarks, hash) && hasBit(this.#marks, hash);
  }
}

function setBit(bitmap: Int32Array, hash: number): void {
  bitmap[(hash >>> 5) & (bitmap.length - 1)] |= 1 << hash;
}

function hasBit(bitmap: Int32Array, hash: number): boolean {
  return (bitmap[(hash >>> 5) & (bitmap.length - 1)] & (1 << hash)) !== 0;
}

function copyKey(words: Int32Array, at: number, key: KeyBuffer): void {
  const from = keyOffset(words, at);
  key.length = entryLength(words, at) - from;
  key.words[key.length >> 2] = 0;
  for (let i = 0; i < key.length; i++) key.bytes[i] = entryByte(words, at, from + i);
}
