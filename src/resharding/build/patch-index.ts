/**
 * The keys of a new shard that patches have changed since its base, in key order. Each patch merges its keys with those of
 * the last index into a new one, so that the shard's file needs only one sorted series of edits.
 */
import { doubled } from '../../base/bits.ts';
import { EditEncoder } from '../../storage/snapshot/edits.ts';
import type { BuiltIndex } from './built-records.ts';
import { isLive, RecordList, recordWords, type SourceRecord } from './record-merge.ts';

/** The latest result for a key. */
export interface Patched {
  /** The key's position in the index of the base, or the complement of the position at which it would be. */
  base: number;
  /** The number of the patch that holds the record or its tombstone, and the offset there in words. */
  patch: number;
  at: number;
  /** 0 for a tombstone. */
  hash: number;
}

const WORDS = 4;
/** The `patch` of a record that has the same key as the one before. */
const REPEATED = -1;

export class PatchIndex {
  /** The old records of each key, of which the first has the result. Those of the base may be left out. */
  readonly records = new RecordList();
  #results = new Int32Array(WORDS);

  add({ chunk, at }: SourceRecord): void {
    this.records.add(0, chunk, at);
    this.#makeRoom();
    this.#results[WORDS * (this.records.count - 1) + 1] = REPEATED;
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

  setResult(index: number, { base, patch, at, hash }: Patched): void {
    const results = this.#results;
    results[WORDS * index] = base;
    results[WORDS * index + 1] = patch;
    results[WORDS * index + 2] = at;
    results[WORDS * index + 3] = hash;
  }

  resultOf(index: number): Patched {
    const results = this.#results;
    const from = WORDS * index;
    return { base: results[from], patch: results[from + 1], at: results[from + 2], hash: results[from + 3] };
  }

  /** Yields the encoded edits of the base's keys, which begin in chunk `firstChunk`. */
  *edits(built: BuiltIndex, patches: readonly Int32Array[], firstChunk: number): Generator<Uint8Array> {
    const encoder = new EditEncoder();
    for (let index = 0; index < this.records.count; index++) {
      const { base, patch, at } = this.resultOf(index);
      if (patch === REPEATED) continue;
      if (encoder.isFull) yield encoder.take();
      const words = patches[patch];
      const place = built.placeOf(base < 0 ? ~base : base);
      const length = isLive(words, at) ? 4 * recordWords(words, at) : 0;
      encoder.add(firstChunk + place.chunk, 4 * place.at, base < 0 ? 0 : 4 * place.size, length, words, at);
    }
    if (this.records.count > 0) yield encoder.take();
  }
}
