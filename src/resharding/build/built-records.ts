/** The records of a new shard as they are written: their buffer, their checksum, and their places in the image. */

import { doubled } from '../../base/bits.ts';
import { IMAGE_CHUNK_BYTES } from '../../wire/kv/layout.ts';
import { RECORD_EXPIRY, RECORD_KEY, RecordList, recordWords, type SourceRecord } from './record-merge.ts';

/** Collects whole records in a buffer that is reused after each `take`. */
export class OutputChunk {
  words = new Int32Array(IMAGE_CHUNK_BYTES / 2);
  size = 0;

  /** Appends `count` words, and returns the offset of the copy. */
  append(words: Int32Array, at: number, count = recordWords(words, at)): number {
    const to = this.size;
    while (to + count > this.words.length) this.words = doubled(this.words);
    const own = this.words;
    for (let i = 0; i < count; i++) own[to + i] = words[at + i];
    this.size = to + count;
    return to;
  }

  /** Appends the tombstone of a record's key (machine/kv/image). */
  appendTombstone(words: Int32Array, at: number): void {
    const to = this.append(words, at, RECORD_KEY + ((words[at] + 3) >> 2));
    this.words.fill(0, to + 1, to + RECORD_KEY);
  }

  take(): Uint8Array {
    const bytes = new Uint8Array(this.words.buffer, 0, 4 * this.size);
    this.size = 0;
    return bytes;
  }
}

/** A shard's checksum is the sum of these hashes, so replacing a record needs no pass over the others. */
export function hashRecord(words: Int32Array, at: number, withValue: boolean): number {
  const length = withValue ? words[at + 1] : 0;
  const end = at + RECORD_KEY + ((words[at] + 3) >> 2) + ((length + 3) >> 2);
  let hash = Math.imul(words[at] ^ (length << 11), 0x85ebca6b);
  for (let i = at + RECORD_EXPIRY; i < end; i++) {
    hash = Math.imul(hash ^ words[i], 0x9e3779b1);
    hash ^= hash >>> 15;
  }
  return hash;
}

/** The place of a record among the chunks of keys, in words. */
export interface Place {
  chunk: number;
  at: number;
  size: number;
  hash: number;
}

const PLACE_WORDS = 4;

/**
 * Remembers, in key order, the old records from which a new shard was built. If several have the same key, the first
 * has the place of the record that was written.
 */
export class BuiltIndex {
  readonly records = new RecordList();
  /** The last place is the empty one after all records. */
  readonly #places: Int32Array;

  constructor(count: number) {
    this.records.references = new Int32Array(2 * count);
    this.#places = new Int32Array(PLACE_WORDS * (count + 1));
  }

  add({ chunk, at }: SourceRecord): void {
    this.records.add(0, chunk, at);
  }

  setPlace(index: number, chunk: number, at: number, size: number, hash: number): void {
    const places = this.#places;
    places[PLACE_WORDS * index] = chunk;
    places[PLACE_WORDS * index + 1] = at;
    places[PLACE_WORDS * index + 2] = size;
    places[PLACE_WORDS * index + 3] = hash;
  }

  placeOf(index: number): Place {
    const places = this.#places;
    const from = PLACE_WORDS * index;
    return { chunk: places[from], at: places[from + 1], size: places[from + 2], hash: places[from + 3] };
  }
}
