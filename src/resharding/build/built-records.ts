/** The records of a new shard as they are written: their buffer and their checksum. */

import { IMAGE_CHUNK_BYTES } from '../../wire/kv/layout.ts';
import { RECORD_EXPIRY, RECORD_KEY, recordWords } from './record-merge.ts';

/** From this many words on, a call of `set` is faster than a loop. */
const BULK_WORDS = 48;

/** Collects whole records in a buffer that is reused after each `take`. */
export class OutputChunk {
  words: Int32Array;
  size = 0;

  constructor(capacity = IMAGE_CHUNK_BYTES / 2) {
    this.words = new Int32Array(capacity);
  }

  /** Sets the size, and keeps the contents. */
  resize(size: number): void {
    if (size > this.words.length) {
      const larger = new Int32Array(Math.max(size, 2 * this.words.length));
      larger.set(this.words);
      this.words = larger;
    }
    this.size = size;
  }

  /** Empties the chunk, and gives up its buffer if a large record has made that much longer than its usual contents. */
  shrink(usualBytes: number): void {
    this.size = 0;
    if (this.words.byteLength > 4 * usualBytes) this.words = new Int32Array(0);
  }

  /** Appends `count` words, and returns the offset of the copy. */
  append(words: Int32Array, at: number, count = recordWords(words, at)): number {
    const to = this.size;
    this.resize(to + count);
    const own = this.words;
    if (count >= BULK_WORDS) own.set(words.subarray(at, at + count), to);
    else for (let i = 0; i < count; i++) own[to + i] = words[at + i];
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
