/**
 * A ring consumer that returns ranges of whole records, so that they can be sent without a copy and released later, in
 * order.
 *
 *        HEAD                 cursor              TAIL
 *   ┄┄┄┄┄┄┼─────────┬───────────┼──────┬────────────┼┄┄┄┄┄┄
 *         │ range 1 │ range 2   │ next │            │        ranges before the cursor are in flight
 *   ┄┄┄┄┄┄┼─────────┴───────────┼──────┴────────────┼┄┄┄┄┄┄
 *
 * A range never wraps and contains no padding. Padding is skipped, and released with the range before it.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { align } from '../base/bits.ts';
import {
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  RING_DATA_BYTES,
  RING_HEAD_WORD,
  RING_TAIL_WORD,
  TYPE_PADDING,
} from './layout.ts';
import { dataCapacity, type RecordAlignment } from './ring.ts';

export class RangeConsumer {
  /** A view of the whole ring buffer. `offset` is an index into this view. */
  readonly bytes: Uint8Array;
  /** The byte offset of the range that `next` last returned, and the number of records in that range. */
  offset = 0;
  records = 0;
  private readonly words: Int32Array;
  private readonly capacity: number;
  private readonly mask: number;
  private readonly alignment: number;
  private head: number;
  private cursor: number;

  /**
   * Starts at the ring's oldest unreleased record, so records that an earlier consumer read but did not release are
   * read again.
   */
  constructor(ring: SharedArrayBuffer, alignment: RecordAlignment) {
    this.capacity = dataCapacity(ring, RING_DATA_BYTES);
    this.mask = this.capacity - 1;
    this.words = new Int32Array(ring);
    this.bytes = new Uint8Array(ring);
    this.alignment = alignment;
    this.head = Atomics.load(this.words, RING_HEAD_WORD);
    this.cursor = this.head;
    assert((this.head & (alignment - 1)) === 0, 'the ring position must match the alignment');
  }

  /**
   * Reads the next contiguous range of records: as many as fit in `target` bytes, but at least one. Sets `offset` and
   * `records`, and returns the range's size in bytes, or 0 if the ring is empty.
   */
  next(target: number): number {
    assert(target > 0, 'the target size of a range must be positive');
    const tail = Atomics.load(this.words, RING_TAIL_WORD);
    if (this.cursor === tail) return 0;
    this.stepOverPadding(tail);
    const place = this.cursor & this.mask;
    this.offset = RING_DATA_BYTES + place;
    this.records = 0;
    let size = 0;
    while (((this.cursor + size) | 0) !== tail && place + size < this.capacity) {
      const length = this.lengthAt((this.cursor + size) | 0, tail);
      if (this.typeAt((this.cursor + size) | 0) === TYPE_PADDING) break;
      if (size > 0 && size + length > target) break;
      size += length;
      this.records += 1;
    }
    assert(size > 0, 'a range must contain at least one published record');
    this.cursor = (this.cursor + size) | 0;
    return size;
  }

  /** Lets the producer overwrite the oldest `size` bytes that `next` has returned and that are not yet released. */
  release(size: number): void {
    assert(size > 0, 'the size to release must be positive');
    this.head = this.overPadding(this.head, this.cursor);
    assert(size <= ((this.cursor - this.head) | 0), 'only bytes that were read may be released');
    this.head = this.overPadding((this.head + size) | 0, this.cursor);
    Atomics.store(this.words, RING_HEAD_WORD, this.head);
  }

  /**
   * Drops all records in the ring, including those that were read but not released. Returns the number of dropped
   * records that had not been read.
   */
  discard(): number {
    let discarded = 0;
    while (this.next(this.capacity) > 0) discarded += this.records;
    if (this.head !== this.cursor) {
      this.head = this.cursor;
      Atomics.store(this.words, RING_HEAD_WORD, this.head);
    }
    return discarded;
  }

  isEmpty(): boolean {
    return this.cursor === Atomics.load(this.words, RING_TAIL_WORD);
  }

  /** Returns the bytes that were read but not released, including padding. */
  inFlight(): number {
    return (this.cursor - this.head) | 0;
  }

  private stepOverPadding(tail: number): void {
    this.cursor = this.overPadding(this.cursor, tail);
    assert(this.cursor !== tail, 'padding must be published together with the record after it');
  }

  /** Skips the padding record at `position`, if there is one. */
  private overPadding(position: number, end: number): number {
    if (position === end || this.typeAt(position) !== TYPE_PADDING) return position;
    const length = this.lengthAt(position, end);
    assert((position & this.mask) + length === this.capacity, 'padding must end at the end of the ring');
    return (position + length) | 0;
  }

  private typeAt(position: number): number {
    return this.words[((RING_DATA_BYTES + (position & this.mask)) >> 2) + 1] >>> RECORD_TYPE_SHIFT;
  }

  /** Returns the aligned size of the record at `position`, and checks that it ends before `end`. */
  private lengthAt(position: number, end: number): number {
    const available = (end - position) | 0;
    const size = this.words[(RING_DATA_BYTES + (position & this.mask)) >> 2];
    assert(
      available > 0 && available <= this.capacity,
      "the tail must be ahead of the reader by at most the ring's capacity",
    );
    assert(size >= RECORD_HEADER_BYTES, 'a record must be at least as long as its header');
    assert(size <= available, 'a record must not extend beyond the published tail');
    const length = align(size, this.alignment);
    assert(length <= available, 'a record must not extend beyond the published tail');
    return length;
  }
}
