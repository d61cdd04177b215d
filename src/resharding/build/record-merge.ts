/**
 * Merges sorted runs of kv records by key. A run is either a list of references to records in memory, or a part of a
 * scratch file (record-runs.ts). The layout of a record, in 32-bit words:
 *
 *   record   KEY_LENGTH | VALUE_LENGTH | expiry ×2 | revision ×2 | key | value
 */

import { doubled, fromWords } from '../../base/bits.ts';
import { compareKeys } from '../../machine/kv/block.ts';
import { IMAGE_RECORD_BYTES, ONCE_KEY, ROUTED_ID } from '../../wire/kv/layout.ts';
import { isLoggedId, LOGGED_TAG_AT } from '../../wire/kv/logged-ids.ts';
import { isIdKey, reservedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_PARTITION_ID } from '../../wire/kv/reserved-kinds.ts';

export const RECORD_EXPIRY = 2;
export const RECORD_REVISION = 4;
export const RECORD_KEY = IMAGE_RECORD_BYTES / 4;

export const recordWords = (words: Int32Array, at: number): number =>
  RECORD_KEY + ((words[at] + 3) >> 2) + ((words[at + 1] + 3) >> 2);

export const keyOfRecord = (words: Int32Array, at: number): Uint8Array =>
  new Uint8Array(words.buffer, words.byteOffset + 4 * (at + RECORD_KEY), words[at]);

export const expiryOf = (words: Int32Array, at: number): number =>
  fromWords(words[at + RECORD_EXPIRY], words[at + RECORD_EXPIRY + 1]);

export const revisionOf = (words: Int32Array, at: number): number =>
  fromWords(words[at + RECORD_REVISION], words[at + RECORD_REVISION + 1]);

/** False for a tombstone, and for a record that has been retired. */
export const isLive = (words: Int32Array, at: number): boolean =>
  (words[at + RECORD_REVISION] | words[at + RECORD_REVISION + 1]) !== 0;

/** Marks a record that its old shard has since changed or deleted. */
export function retire(words: Int32Array, at: number): void {
  words[at + RECORD_REVISION] = 0;
  words[at + RECORD_REVISION + 1] = 0;
}

/** True for the record that keeps the reply to a command with an id, outside partitions. */
export const isIdRecord = (words: Int32Array, at: number): boolean =>
  isIdKey(words, at + RECORD_KEY, words[at]) ||
  (words[at] === LOGGED_TAG_AT && isLoggedId(words, at + RECORD_KEY, words[at]));

const PARTITION_ID_PREFIX = new Int32Array(reservedKey(RESERVED_PARTITION_ID, 0).buffer);

/** Like `isIdRecord`, but also true for the ids of a partition, whose keys name their route. */
export const keepsReply = (words: Int32Array, at: number): boolean =>
  isIdRecord(words, at) ||
  isLoggedId(words, at + RECORD_KEY, words[at]) ||
  (words[at] > ONCE_KEY.length &&
    words[at + RECORD_KEY] === PARTITION_ID_PREFIX[0] &&
    words[at + RECORD_KEY + 1] === PARTITION_ID_PREFIX[1]);

/**
 * Returns the routing hash in the record of an id, or -1 if it has none. A request's record without one begins with a
 * fingerprint, which might equal ROUTED_ID, but the upper half of its third word is 0 (machine/hosting/request-records).
 */
export function routeOfId(words: Int32Array, at: number): number {
  const value = at + RECORD_KEY + ((words[at] + 3) >> 2);
  return words[at + 1] >= 12 && words[value] === ROUTED_ID && words[value + 2] >>> 16 !== 0
    ? words[value + 1] >>> 0
    : -1;
}

/**
 * A list of references to kv records. The references from one old shard are adjacent and sorted by key; such a sorted
 * stretch is called a run.
 */
export class RecordList {
  /**
   * Two numbers per kv record: the index of the snapshot chunk that contains the record, and the record's offset in
   * that chunk, in 32-bit words.
   */
  references = new Int32Array(8);
  count = 0;
  readonly runs: { source: number; first: number }[] = [];
  #source = -1;

  add(source: number, chunk: number, at: number): void {
    if (source !== this.#source) this.runs.push({ source, first: this.count });
    this.#source = source;
    if (2 * this.count === this.references.length) this.references = doubled(this.references);
    this.references[2 * this.count] = chunk;
    this.references[2 * this.count + 1] = at;
    this.count += 1;
  }

  /** In a list of one run, appends the references of another from `first` up to `end`. */
  copy({ references }: RecordList, first: number, end: number): void {
    for (let i = first; i < end; i++) this.add(0, references[2 * i], references[2 * i + 1]);
  }

  /** Lets the next reference begin a run, even if it is from the same shard. */
  endRun(): void {
    this.#source = -1;
  }

  forEach(visit: (chunk: number, at: number, index: number) => void): void {
    for (let i = 0; i < this.count; i++) visit(this.references[2 * i], this.references[2 * i + 1], i);
  }

  /** Compares the key of the record at `index` with that of another record. The end of the list sorts last. */
  compare(chunks: readonly Int32Array[], index: number, words: Int32Array, at: number): number {
    if (index >= this.count) return 1;
    const own = chunks[this.references[2 * index]];
    const ownAt = this.references[2 * index + 1];
    return compareKeys(own, ownAt + RECORD_KEY, own[ownAt], words, at + RECORD_KEY, words[at]);
  }

  /** True if a list of one run has the key of a record. */
  has(chunks: readonly Int32Array[], words: Int32Array, at: number): boolean {
    return this.compare(chunks, this.seek(chunks, 0, words, at), words, at) === 0;
  }

  /** In a list of one run, returns the first index from `low` on whose key is not below that of a record. */
  seek(chunks: readonly Int32Array[], low: number, words: Int32Array, at: number): number {
    let high = low;
    for (let step = 1; this.compare(chunks, high, words, at) < 0; step *= 2) {
      low = high + 1;
      high += step;
    }
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.compare(chunks, middle, words, at) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** Stands for the chunk of a record that was read from a scratch file. */
export const SPILLED = -1;

/** A record, and the old shard that it comes from. */
export interface SourceRecord {
  source: number;
  /** The index of `words` among all chunks, or SPILLED. */
  chunk: number;
  words: Int32Array;
  at: number;
}

/** The current record of a sorted run. */
export interface RecordCursor extends SourceRecord {
  /** Returns false at the end of the run. The words of the record before stay valid until the next call. */
  advance(): boolean;
}

class ListCursor implements RecordCursor {
  readonly source: number;
  chunk = 0;
  words: Int32Array = new Int32Array(0);
  at = 0;
  readonly #chunks: readonly Int32Array[];
  readonly #references: Int32Array;
  readonly #end: number;
  #next: number;

  constructor(chunks: readonly Int32Array[], { runs, references, count }: RecordList, run: number) {
    this.source = runs[run].source;
    this.#chunks = chunks;
    this.#references = references;
    this.#next = runs[run].first;
    this.#end = runs[run + 1]?.first ?? count;
    this.advance();
  }

  advance(): boolean {
    if (this.#next === this.#end) return false;
    this.chunk = this.#references[2 * this.#next];
    this.words = this.#chunks[this.chunk];
    this.at = this.#references[2 * this.#next + 1];
    this.#next += 1;
    return true;
  }
}

export const compareRecords = (one: SourceRecord, other: SourceRecord): number =>
  compareKeys(
    one.words,
    one.at + RECORD_KEY,
    one.words[one.at],
    other.words,
    other.at + RECORD_KEY,
    other.words[other.at],
  );

/** Visits the records of several lists and spilled runs in key order, using a binary heap with one cursor per sorted run of records. */
export class RecordMerge {
  readonly #heap: RecordCursor[];

  constructor(chunks: readonly Int32Array[], lists: readonly RecordList[], spilled: readonly RecordCursor[] = []) {
    const listed = lists.flatMap((list) => list.runs.map((_, run) => new ListCursor(chunks, list, run)));
    this.#heap = [...listed, ...spilled];
    // Sorting the cursors is enough to initialize the heap, because a sorted array is a valid min-heap.
    this.#heap.sort(compareRecords);
  }

  /** The record with the lowest key, or undefined at the end. It is valid until `advance`. */
  get current(): SourceRecord | undefined {
    return this.#heap[0];
  }

  advance(): void {
    const heap = this.#heap;
    let cursor = heap[0];
    if (!cursor.advance()) cursor = heap.pop() as RecordCursor;
    let at = 0;
    for (let child = 1; child < heap.length; child = 2 * at + 1) {
      if (child + 1 < heap.length && compareRecords(heap[child + 1], heap[child]) < 0) child += 1;
      if (compareRecords(cursor, heap[child]) <= 0) break;
      heap[at] = heap[child];
      at = child;
    }
    if (heap.length > 0) heap[at] = cursor;
  }
}
