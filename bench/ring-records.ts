/**
 * Writes and reads every word of a record's payload, so that the ring cases really move its bytes.
 * @hot
 */
import { RECORD_HEADER_BYTES } from '../src/platform/memory/layout.ts';
import type { RecordHandler } from '../src/platform/memory/ring.ts';

/** Fills the payload of a claimed record of `size` bytes. */
export function writeRecord(words: Int32Array, offset: number, size: number, seed: number): void {
  const end = (offset + size) >> 2;
  for (let word = (offset + RECORD_HEADER_BYTES) >> 2; word < end; word++) words[word] = seed + word;
}

/** Reads records into one running hash. */
export class RecordReader {
  hash = 0;
  readonly onRecord: RecordHandler;

  constructor() {
    this.onRecord = (words, _bytes, offset, size) => this.read(words, offset, size);
  }

  private read(words: Int32Array, offset: number, size: number): void {
    const end = (offset + size) >> 2;
    let sum = this.hash;
    for (let word = (offset + RECORD_HEADER_BYTES) >> 2; word < end; word++) sum = (sum + words[word]) | 0;
    this.hash = Math.imul(sum, 31);
  }
}
