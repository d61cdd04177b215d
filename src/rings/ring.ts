/**
 * A single-producer, single-consumer ring of records in one SharedArrayBuffer. The layout is RING_* in
 * rings/layout. Positions are byte counts that wrap at 32 bits, so their low bits are the offset in the ring,
 * and differences never overflow.
 *
 *        HEAD             TAIL          cursor
 *   ┄┄┄┄┄┄┼────────────────┼──────────────┼┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┐
 *   free  │ published      │ claimed, not │ free            │ a record that does not fit here is preceded by a
 *         │ records        │ yet visible  │                 │ padding record that fills the rest
 *   ┄┄┄┄┄┄┼────────────────┼──────────────┼┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┘
 *
 * Only the producer stores TAIL, and only the consumer stores HEAD. Each caches the other's word and reloads it only
 * when the ring looks full or empty. A padding record is published together with the record after it.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { align, assertPowerOfTwo } from '../base/bits.ts';
import {
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  RING_DATA_BYTES,
  RING_HEAD_WORD,
  RING_TAIL_WORD,
  TYPE_PADDING,
} from './layout.ts';

/** Records are aligned to 8 bytes, or to 64 if their payload must have the same alignment as in the WAL. */
export type RecordAlignment = 8 | 64;

/**
 * Handles one record at byte `offset`. `size` includes the header, and `words` and `bytes` are views of the same
 * memory.
 */
export type RecordHandler = (words: Int32Array, bytes: Uint8Array, offset: number, size: number) => void;

const CAPACITY_MIN = 128;
const CAPACITY_MAX = 2 ** 30;
/** A producer that wraps early uses about this much of its ring, for as long as the consumer keeps up. */
const EARLY_WRAP_BYTES = 1 << 19;
/** `RingConsumer.step` returns this value instead of an offset when it has skipped a padding record. */
const PADDING_PASSED = -2;

/** Allocates a ring. `capacity` must be a power of two. For `isShortLived`, see `ringMemory`. */
export function createRing(capacity: number, isShortLived = false): SharedArrayBuffer {
  assertPowerOfTwo(capacity);
  return ringMemory(RING_DATA_BYTES + capacity, isShortLived);
}

/**
 * Allocates the memory of a ring or lane. If buffers come and go, glibc recycles them and zeroes every page, so each
 * takes its whole size in RAM. A growable buffer bypasses `malloc`, and takes only the pages that are written. Give each
 * view on the hot path a length: V8 treats a view without one as growable, and accesses it more slowly.
 */
export function ringMemory(bytes: number, isShortLived: boolean): SharedArrayBuffer {
  return isShortLived ? new SharedArrayBuffer(bytes, { maxByteLength: bytes }) : new SharedArrayBuffer(bytes);
}

/**
 * Returns the number of bytes that a ring buffer has for records after its `controlBytes` of header, and asserts that
 * this capacity is valid.
 */
export function dataCapacity(memory: SharedArrayBuffer, controlBytes: number): number {
  const capacity = memory.byteLength - controlBytes;
  assertPowerOfTwo(capacity);
  assert(capacity >= CAPACITY_MIN, 'the ring must have at least the minimum capacity');
  assert(capacity <= CAPACITY_MAX, 'the ring must be small enough for its positions to wrap');
  return capacity;
}

/**
 * The writing end of a ring buffer. If the ring is already in use, a new producer continues after the last published
 * record.
 */
export class RingProducer {
  readonly words: Int32Array;
  readonly bytes: Uint8Array;
  readonly capacity: number;
  private readonly alignment: number;
  private readonly mask: number;
  private tail: number;
  private cursor: number;
  private headSeen: number;
  private wrapsEarly: boolean;

  /** With `wrapsEarly`, the pages at the end of a large ring use no memory until a large record or a backlog needs them. */
  constructor(ring: SharedArrayBuffer, alignment: RecordAlignment = RECORD_ALIGNMENT, wrapsEarly = false) {
    this.wrapsEarly = wrapsEarly;
    this.capacity = dataCapacity(ring, RING_DATA_BYTES);
    this.words = new Int32Array(ring, 0, ring.byteLength >> 2);
    this.bytes = new Uint8Array(ring, 0, ring.byteLength);
    this.alignment = alignment;
    this.mask = this.capacity - 1;
    this.tail = Atomics.load(this.words, RING_TAIL_WORD);
    this.cursor = this.tail;
    this.headSeen = Atomics.load(this.words, RING_HEAD_WORD);
    assert(
      (this.tail - this.headSeen) >>> 0 <= this.capacity,
      "the tail must be ahead of the head by at most the ring's capacity",
    );
    assert((this.tail & (alignment - 1)) === 0, 'the ring position must match the alignment');
  }

  /**
   * Reserves a record of `size` bytes, including its header, and writes its size and type. Returns the header's offset
   * in `bytes`, or -1 if the ring is full. The consumer sees it only after `publish`.
   */
  claim(size: number, type: number): number {
    assert(size >= RECORD_HEADER_BYTES, 'a record must be at least as long as its header');
    assert(size <= this.capacity >>> 1, 'a record must not exceed half of its ring');
    assert(type > TYPE_PADDING, 'only the ring itself may write padding');
    const length = align(size, this.alignment);
    const gap = this.capacity - (this.cursor & this.mask);
    const padding = gap < length || this.mayWrapEarly(length) ? gap : 0;
    if (!this.fits(padding + length)) {
      // Padding occupies the ring until it is released, so a ring that is used in bursts needs its whole capacity.
      this.wrapsEarly = false;
      return -1;
    }
    if (padding > 0) {
      this.writeHeader(padding, TYPE_PADDING);
      this.cursor = (this.cursor + padding) | 0;
    }
    const offset = this.writeHeader(size, type);
    this.cursor = (this.cursor + length) | 0;
    return offset;
  }

  /** Shrinks the most recently reserved record, which starts at `offset`, to `size` bytes. */
  trim(offset: number, size: number): void {
    const word = offset >> 2;
    const claimed = this.words[word];
    assert(size >= RECORD_HEADER_BYTES && size <= claimed, 'a trimmed claim must hold its header and must not grow');
    assert(
      ((offset - RING_DATA_BYTES + align(claimed, this.alignment) - this.cursor) & this.mask) === 0,
      'only the last claim may be trimmed',
    );
    this.words[word] = size;
    this.cursor = (this.cursor - align(claimed, this.alignment) + align(size, this.alignment)) | 0;
  }

  /** Returns true if `claim(size)` would succeed now. */
  hasRoom(size: number): boolean {
    assert(size >= RECORD_HEADER_BYTES, 'a record must be at least as long as its header');
    assert(size <= this.capacity >>> 1, 'a record must not exceed half of its ring');
    const length = align(size, this.alignment);
    const gap = this.capacity - (this.cursor & this.mask);
    return this.fits(gap < length ? gap + length : length);
  }

  /** Makes all records reserved with `claim` visible to the consumer, in order. */
  publish(): void {
    if (this.cursor === this.tail) return;
    this.tail = this.cursor;
    Atomics.store(this.words, RING_TAIL_WORD, this.tail);
  }

  /** Keeps the claimed records, but leaves them invisible until a later record is published or `release` is called. */
  hold(): void {
    this.tail = this.cursor;
  }

  /** Makes the held records visible. */
  release(): void {
    Atomics.store(this.words, RING_TAIL_WORD, this.tail);
  }

  /** Discards the records that were reserved with `claim` since the last `publish`. */
  abandon(): void {
    this.cursor = this.tail;
  }

  /** True while records are claimed and not yet published. */
  hasClaims(): boolean {
    return this.cursor !== this.tail;
  }

  /** True if a record fits at the start of the ring, with ample room after it even before the padding is released. */
  private mayWrapEarly(length: number): boolean {
    if (!this.wrapsEarly || (this.cursor & this.mask) < EARLY_WRAP_BYTES + length) return false;
    this.headSeen = Atomics.load(this.words, RING_HEAD_WORD);
    return ((this.cursor - this.headSeen) | 0) <= EARLY_WRAP_BYTES / 4;
  }

  private fits(needed: number): boolean {
    if (this.capacity - ((this.cursor - this.headSeen) | 0) >= needed) return true;
    this.headSeen = Atomics.load(this.words, RING_HEAD_WORD);
    assert((this.tail - this.headSeen) >>> 0 <= this.capacity, 'the ring must not be released beyond its tail');
    return this.capacity - ((this.cursor - this.headSeen) | 0) >= needed;
  }

  private writeHeader(size: number, type: number): number {
    const offset = RING_DATA_BYTES + (this.cursor & this.mask);
    const word = offset >> 2;
    this.words[word] = size;
    this.words[word + 1] = type << RECORD_TYPE_SHIFT;
    return offset;
  }
}

/**
 * The reading end of a ring buffer. If the ring is already in use, a new consumer starts at the oldest unreleased
 * record, so it may read records that its predecessor had already read.
 */
export class RingConsumer {
  readonly words: Int32Array;
  readonly bytes: Uint8Array;
  readonly capacity: number;
  private readonly alignment: number;
  private readonly mask: number;
  private head: number;
  private cursor: number;
  private tailSeen: number;

  constructor(ring: SharedArrayBuffer, alignment: RecordAlignment = RECORD_ALIGNMENT) {
    this.capacity = dataCapacity(ring, RING_DATA_BYTES);
    this.words = new Int32Array(ring, 0, ring.byteLength >> 2);
    this.bytes = new Uint8Array(ring, 0, ring.byteLength);
    this.alignment = alignment;
    this.mask = this.capacity - 1;
    this.head = Atomics.load(this.words, RING_HEAD_WORD);
    this.cursor = this.head;
    this.tailSeen = this.head;
    assert((this.head & (alignment - 1)) === 0, 'the ring position must match the alignment');
  }

  /**
   * Passes at most `limit` records to `handler`, then frees their space all at once, and returns their number. A record
   * is valid only while `handler` runs for it. If the handler throws, no space is freed until the next `poll` or
   * `release`.
   */
  poll(handler: RecordHandler, limit: number): number {
    let count = 0;
    while (count < limit) {
      const offset = this.next();
      if (offset < 0) break;
      count += 1;
      handler(this.words, this.bytes, offset, this.words[offset >> 2]);
    }
    this.release();
    return count;
  }

  /** Returns the offset of the next record's header, or -1. The record stays valid until `release`. */
  next(): number {
    let record = this.step();
    // Padding only fills the end of the ring and is published together with the next record, so a real record must
    // follow.
    if (record === PADDING_PASSED) {
      record = this.step();
      assert(record !== PADDING_PASSED, 'a padding record must not follow another');
    }
    return record;
  }

  /** Lets the producer overwrite everything that `next` returned. */
  release(): void {
    if (this.cursor === this.head) return;
    this.head = this.cursor;
    Atomics.store(this.words, RING_HEAD_WORD, this.head);
  }

  /** Returns true if `next` would find no record. */
  isEmpty(): boolean {
    return this.cursor === this.tailSeen && this.cursor === Atomics.load(this.words, RING_TAIL_WORD);
  }

  /** Advances over one record and returns its offset, PADDING_PASSED for padding, or -1 if there is none. */
  private step(): number {
    if (this.cursor === this.tailSeen) {
      this.tailSeen = Atomics.load(this.words, RING_TAIL_WORD);
      if (this.cursor === this.tailSeen) return -1;
    }
    const available = (this.tailSeen - this.cursor) | 0;
    assert(
      available > 0 && available <= this.capacity,
      "the tail must be ahead of the reader by at most the ring's capacity",
    );
    const place = this.cursor & this.mask;
    const offset = RING_DATA_BYTES + place;
    const size = this.words[offset >> 2];
    assert(size >= RECORD_HEADER_BYTES, 'a record must be at least as long as its header');
    // Check the record's size before rounding it up to the alignment, because a corrupt size near 2^31 would overflow.
    assert(size <= available, 'a record must not extend beyond the published tail');
    const length = align(size, this.alignment);
    assert(length <= available, 'a record must not extend beyond the published tail');
    assert(place + length <= this.capacity, 'a record must not extend beyond the end of the ring');
    this.cursor = (this.cursor + length) | 0;
    if (this.words[(offset >> 2) + 1] >>> RECORD_TYPE_SHIFT !== TYPE_PADDING) return offset;
    assert(place + length === this.capacity, 'padding must end at the end of the ring');
    return PADDING_PASSED;
  }
}
