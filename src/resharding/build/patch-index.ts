/**
 * The keys of a new shard that patches have changed since its base, in key order. Each patch merges its keys with those of
 * the last index into a new one, so that the shard's file needs only one sorted series of edits.
 */
import { doubled } from '../../base/bits.ts';
import { EditEncoder } from '../../storage/snapshot/edits.ts';
import type { Place } from './place-index.ts';
import { isLive, RecordList, recordWords, type SourceRecord } from './record-merge.ts';

/** The latest result for a key. */
export interface Patched {
  /** The key's place in the base. */
  base: Omit<Place, 'hash'>;
  /** The number of the patch that holds the record or its tombstone, and the offset there in words. */
  patch: number;
  at: number;
  /** 0 for a tombstone. */
  hash: number;
}

const WORDS = 6;
/** The `patch` of a record that has the same key as the one before. */
const REPEATED = -1;

export class PatchIndex {
  /** The old records of each key, of which the first has the result. Those of the base may be left out. */
  readonly records = new RecordList();
  #results = new Int32Array(WORDS);

  add({ chunk, at }: SourceRecord): void {
    this.records.add(0, chunk, at);
    this.#makeRoom();
    this.#results[WORDS * (this.records.count - 1)] = REPEATED;
  }

  /** Appends the records of an earlier index from `first` up to `end`, with their results. */
  copy(earlier: PatchIndex, first: number, end: number): void {
    const shift = WORDS * (this.records.count - first);
    this.records.copy(earlier.records, first, end);
    this.#makeRoom();
    for (let i = WORDS * first; i < WORDS * end; i++) this.#results[shift + i] = earlier.#results[i];
  }

  #makeRoom(): void {
    while (WORDS * this.records.count > this.#results.length) this.#results = doubled(this.#results);
  }

  /** Forgets the records from `index` on. */
  truncate(index: number): void {
    this.records.count = index;
  }

  setResult(index: number, { base, patch, at, hash }: Patched): void {
    const results = this.#results;
    const to = WORDS * index;
    results[to] = patch;
    results[to + 1] = at;
    results[to + 2] = hash;
    results[to + 3] = base.chunk;
    results[to + 4] = base.at;
    results[to + 5] = base.size;
  }

  resultOf(index: number): Patched {
    const results = this.#results;
    const from = WORDS * index;
    const base = { chunk: results[from + 3], at: results[from + 4], size: results[from + 5] };
    return { base, patch: results[from], at: results[from + 1], hash: results[from + 2] };
  }

  /** Yields the encoded edits of the base's keys, which begin in chunk `firstChunk`. */
  *edits(patches: readonly Int32Array[], firstChunk: number): Generator<Uint8Array> {
    const encoder = new EditEncoder();
    for (let index = 0; index < this.records.count; index++) {
      const { base, patch, at } = this.resultOf(index);
      if (patch === REPEATED) continue;
      if (encoder.isFull) yield encoder.take();
      const words = patches[patch];
      const length = isLive(words, at) ? 4 * recordWords(words, at) : 0;
      encoder.add(firstChunk + base.chunk, 4 * base.at, 4 * base.size, length, words, at);
    }
    if (this.records.count > 0) yield encoder.take();
  }
}
