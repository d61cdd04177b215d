/**
 * Helpers that write and read the whole payload of a ring buffer record, so that the ring benchmarks include the cost
 * of moving the data.
 * @hot
 */
import { RECORD_HEADER_BYTES } from '../../../src/rings/layout.ts';
import type { RecordHandler } from '../../../src/rings/ring.ts';

/**
 * Fills the payload of the ring buffer record that was reserved at byte `offset`. `size` includes the record's header.
 */
export function writeRecord(words: Int32Array, offset: number, size: number, seed: number): void {
  const end = (offset + size) >> 2;
  for (let word = (offset + RECORD_HEADER_BYTES) >> 2; word < end; word++) words[word] = seed + word;
}

/** Reads the payload of each ring buffer record and folds it into a running hash. */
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
