/**
 * The stored replies of one session, in a byte ring ordered by request number. They have the layout of a completion
 * run, so completing a run of commands takes one copy.
 *
 *   bytes   | reply n | reply n+1 | … | (gap to the end of the ring, SIZE 0) | reply m | …
 *
 * The oldest replies are evicted when the size or count limit is reached. Eviction depends only on the log, so it is
 * the same on every replica (S18).
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { align } from '../../base/bits.ts';
import { SESSION_INFLIGHT_MAX, SESSION_REPLY_BYTES_MAX } from '../../base/limits.ts';
import {
  RECORD_ALIGNMENT,
  REPLY_EVICTED,
  REPLY_HEADER_BYTES,
  REPLY_SIZE_WORD,
  REPLY_STATUS_WORD,
} from '../../rings/layout.ts';

/**
 * The initial size of a reply ring in bytes. It is small because a group may have thousands of sessions, most of which
 * store few replies.
 */
const CAPACITY_MIN = 1 << 12;

/**
 * Ranges longer than this many words are copied with `TypedArray.set` instead of a loop. That allocates a view, so the
 * short replies of a full group of commands must stay below it.
 */
const VIEW_WORDS_MIN = 1024;

/** The number of header words that precede the replies when a store is serialized for a snapshot. */
const IMAGE_HEADER_WORDS = 8;

/** Indices into `#numbers`, which holds doubles because request numbers exceed 2^31. */
const OLDEST = 0;
const NEXT = 1;
const CURSOR_NUMBER = 2;
/**
 * The index in `#numbers` that caches `owner.wantedNumber`, the lowest request number whose reply the client has not
 * received.
 */
const WANTED = 3;

/**
 * The object (a LaneServer) that delivers a session's replies to its client, or that would do so if this replica became
 * the leader.
 */
export interface ReplyOwner {
  /** The lowest request number whose reply the client has not received. */
  readonly wantedNumber: number;
  /** The applier adds the time that the session's commands take to element 0. */
  readonly workMs?: Float64Array;
  /**
   * Called before `store` evicts a reply that the client has not received, so that the reply can be copied and
   * delivered later.
   */
  keep(store: ReplyStore): void;
}

export class ReplyStore {
  /**
   * The object that delivers this session's replies to the client. It is given the chance to copy undelivered replies
   * before they are evicted. This field is not replicated.
   */
  owner: ReplyOwner | undefined;
  bytes = new Uint8Array(CAPACITY_MIN);
  words = new Int32Array(this.bytes.buffer);
  readonly #numbers = new Float64Array(4);
  /** The byte offsets of the oldest reply and of the next one to be written. */
  #head = 0;
  #tail = 0;
  /**
   * The byte offset of the reply whose request number is `#numbers[CURSOR_NUMBER]`. Sequential reads continue from this
   * offset instead of searching the ring.
   */
  #cursor = 0;
  #used = 0;

  /** Empties the store for a new session, whose first request number is 1. */
  reset(): void {
    this.owner = undefined;
    // Shrink the ring to its initial size. Which replies are evicted depends on the ring's size, and must be the same
    // on all replicas, including one that allocates a fresh store for this session because it started from a snapshot.
    this.bytes = new Uint8Array(CAPACITY_MIN);
    this.words = new Int32Array(this.bytes.buffer);
    this.#numbers[OLDEST] = 1;
    this.#numbers[NEXT] = 1;
    this.#numbers[CURSOR_NUMBER] = 1;
    this.#numbers[WANTED] = 1;
    this.#head = 0;
    this.#tail = 0;
    this.#cursor = 0;
    this.#used = 0;
  }

  /**
   * Stores the reply to the next request: `length` bytes at word `from` of `source`. Old replies are evicted as needed.
   */
  append(source: Int32Array, length: number, status: number, from = 0): void {
    const size = align(REPLY_HEADER_BYTES + length, RECORD_ALIGNMENT);
    assert(size <= SESSION_REPLY_BYTES_MAX, "a reply must fit in its session's reply store");
    if (this.#numbers[NEXT] - this.#numbers[OLDEST] >= SESSION_INFLIGHT_MAX) this.#evict();
    if (!this.#fits(size)) this.#makeRoom(size);
    if (this.bytes.length - this.#tail < size) this.#skipToStart();
    const word = this.#tail >> 2;
    const words = this.words;
    words[word + REPLY_SIZE_WORD] = REPLY_HEADER_BYTES + length;
    words[word + REPLY_STATUS_WORD] = status;
    const payload = word + REPLY_HEADER_BYTES / 4;
    const count = (size - REPLY_HEADER_BYTES) >> 2;
    for (let i = 0; i < count; i++) words[payload + i] = source[from + i];
    this.#tail += size;
    if (this.#tail === this.bytes.length) this.#tail = 0;
    this.#used += size;
    this.#numbers[NEXT] = this.#numbers[NEXT] + 1;
  }

  /**
   * Stores the replies to the next `count` requests. They occupy `length` words at index `word` of `source`, and
   * already have the store's layout. The result is the same as appending each reply separately.
   */
  appendRun(source: Int32Array, word: number, length: number, count: number): void {
    const size = 4 * length;
    const end = this.#used > 0 && this.#tail <= this.#head ? this.#head : this.bytes.length;
    if (end - this.#tail <= size || count > SESSION_INFLIGHT_MAX) {
      this.#appendEach(source, word, count);
      return;
    }
    const surplus = this.#numbers[NEXT] + count - this.#numbers[OLDEST] - SESSION_INFLIGHT_MAX;
    if (surplus > 0) this.#evictMany(surplus);
    copyWords(source, word, this.words, this.#tail >> 2, length);
    this.#tail += size;
    this.#used += size;
    this.#numbers[NEXT] = this.#numbers[NEXT] + count;
  }

  #appendEach(source: Int32Array, word: number, count: number): void {
    let at = word;
    for (let i = 0; i < count; i++) {
      const length = source[at + REPLY_SIZE_WORD] - REPLY_HEADER_BYTES;
      this.append(source, length, source[at + REPLY_STATUS_WORD], at + REPLY_HEADER_BYTES / 4);
      at += align(REPLY_HEADER_BYTES + length, RECORD_ALIGNMENT) >> 2;
    }
  }

  /**
   * True if `size` contiguous bytes are free at the tail or, after a gap, at the start. The tail must never reach the
   * head: a full ring would look empty, and the oldest replies would be overwritten.
   */
  #fits(size: number): boolean {
    const toEnd = this.bytes.length - this.#tail;
    if (this.#used === 0) return size < this.bytes.length;
    if (this.#tail < this.#head) return this.#head - this.#tail > size;
    return toEnd > size || (toEnd === size && this.#head > 0) || this.#head > size;
  }

  /** Makes space for `size` bytes by growing the ring up to its limit, and then by evicting the oldest replies. */
  #makeRoom(size: number): void {
    while (!this.#fits(size) && this.bytes.length < SESSION_REPLY_BYTES_MAX) this.#grow();
    while (!this.#fits(size)) this.#evict();
    if (this.#used === 0) {
      this.#head = 0;
      this.#tail = 0;
      this.#cursor = 0;
    }
  }

  /** Doubles the ring and moves the replies to offset 0. */
  #grow(): void {
    const old = this.bytes;
    const oldWords = this.words;
    const bytes = new Uint8Array(old.length * 2);
    const words = new Int32Array(bytes.buffer);
    let from = this.#head;
    let to = 0;
    for (let n = this.#numbers[OLDEST]; n < this.#numbers[NEXT]; n++) {
      if (from === old.length || oldWords[from >> 2] === 0) from = 0;
      if (n === this.#numbers[CURSOR_NUMBER]) this.#cursor = to;
      const size = align(oldWords[(from >> 2) + REPLY_SIZE_WORD], RECORD_ALIGNMENT);
      copyWords(oldWords, from >> 2, words, to >> 2, size >> 2);
      from += size;
      to += size;
    }
    if (this.#numbers[CURSOR_NUMBER] >= this.#numbers[NEXT]) this.#cursor = to;
    this.bytes = bytes;
    this.words = words;
    this.#head = 0;
    this.#tail = to;
    this.#used = to;
  }

  /** The lowest request number whose reply is stored. */
  get oldestNumber(): number {
    return this.#numbers[OLDEST];
  }

  /** True if the client is still missing the reply to some request whose number is below `end`. */
  #isWanted(end: number): boolean {
    const { owner } = this;
    if (owner === undefined || this.#numbers[WANTED] >= end) return false;
    this.#numbers[WANTED] = owner.wantedNumber;
    return this.#numbers[WANTED] < end;
  }

  #evict(): void {
    assert(this.#numbers[OLDEST] < this.#numbers[NEXT], 'there must be a reply to evict');
    const oldest = this.#numbers[OLDEST];
    if (this.#isWanted(oldest + 1)) this.owner?.keep(this);
    const size = this.#sizeAt(this.#head);
    this.#head = this.#after(this.#head);
    this.#used -= size;
    this.#numbers[OLDEST] = oldest + 1;
    if (this.#numbers[CURSOR_NUMBER] <= oldest) {
      this.#numbers[CURSOR_NUMBER] = oldest + 1;
      this.#cursor = this.#head;
    }
  }

  /**
   * Evicts the oldest `count` replies. If the client has not received all of them, they are evicted one by one, so that
   * the undelivered ones can be saved first.
   */
  #evictMany(count: number): void {
    const numbers = this.#numbers;
    const oldest = numbers[OLDEST] + count;
    if (this.#isWanted(oldest)) {
      for (let i = 0; i < count; i++) this.#evict();
      return;
    }
    assert(oldest <= numbers[NEXT], 'only stored replies may be evicted');
    const words = this.words;
    const tail = this.#tail;
    const end = this.bytes.length;
    let head = this.#head;
    let size = 0;
    for (let i = 0; i < count; i++) {
      const bytes = align(words[head >> 2], RECORD_ALIGNMENT);
      size += bytes;
      head += bytes;
      if (head === end || (head !== tail && words[head >> 2] === 0)) head = 0;
    }
    this.#head = head;
    this.#used -= size;
    numbers[OLDEST] = oldest;
    if (numbers[CURSOR_NUMBER] >= oldest) return;
    numbers[CURSOR_NUMBER] = oldest;
    this.#cursor = head;
  }

  #skipToStart(): void {
    const gap = this.bytes.length - this.#tail;
    if (gap > 0) this.words[this.#tail >> 2] = 0;
    assert(this.#head !== this.#tail, 'the reply ring must not be empty when it wraps');
    if (this.#cursor === this.#tail) this.#cursor = 0;
    this.#tail = 0;
  }

  #sizeAt(offset: number): number {
    return align(this.words[(offset >> 2) + REPLY_SIZE_WORD], RECORD_ALIGNMENT);
  }

  /** Returns the offset of the reply after the one at `offset`, skipping the gap at the end of the ring. */
  #after(offset: number): number {
    const next = offset + this.#sizeAt(offset);
    if (next === this.bytes.length) return 0;
    return next !== this.#tail && this.words[next >> 2] === 0 ? 0 : next;
  }

  /**
   * Returns the size in bytes of the contiguous replies that start at request number `first`. The size is at most
   * `bytesMax`, except that it always covers at least one reply.
   */
  measure(first: number, bytesMax: number): number {
    if (first < this.#numbers[OLDEST]) return REPLY_HEADER_BYTES;
    this.#seek(first);
    return this.#contiguous(this.#cursor, bytesMax);
  }

  /**
   * Returns the total size of the replies that are stored contiguously from byte `offset`. The size is at most
   * `bytesMax`, except that it always covers at least one reply.
   */
  #contiguous(offset: number, bytesMax: number): number {
    const end = this.#tail > offset ? this.#tail : this.bytes.length;
    if (end === this.#tail && end - offset <= bytesMax) return end - offset;
    let at = offset;
    while (at < end && this.words[at >> 2] !== 0) {
      const size = this.#sizeAt(at);
      if (at > offset && at + size - offset > bytesMax) break;
      at += size;
    }
    return at - offset;
  }

  /**
   * Copies `bytes` bytes of replies, from request number `first` on, to `target`, and returns the number of replies.
   * `bytes` must be the result of `measure`. If the reply to request `first` was evicted, a single reply with the
   * status REPLY_EVICTED is written instead.
   */
  copy(first: number, target: Uint8Array, targetWords: Int32Array, offset: number, bytes: number): number {
    if (first < this.#numbers[OLDEST]) {
      targetWords[(offset >> 2) + REPLY_SIZE_WORD] = REPLY_HEADER_BYTES;
      targetWords[(offset >> 2) + REPLY_STATUS_WORD] = REPLY_EVICTED;
      return 1;
    }
    this.#seek(first);
    const start = this.#cursor;
    const from = start >> 2;
    const to = offset >> 2;
    const words = this.words;
    copyWords(words, from, targetWords, to, bytes >> 2);
    const count = start + bytes === this.#tail ? this.#numbers[NEXT] - first : this.#countIn(start, bytes);
    assert(target.length >= offset + bytes, 'the run of replies must fit in the target buffer');
    this.#numbers[CURSOR_NUMBER] = first + count;
    // If the copied replies end at the unused gap at the end of the ring, wrap the read cursor to offset 0. A cursor
    // left in the gap would be mistaken for the write position once writing reaches the same offset.
    const next = start + bytes;
    const isBehindGap = next === this.bytes.length || (next !== this.#tail && this.words[next >> 2] === 0);
    this.#cursor = isBehindGap ? 0 : next;
    return count;
  }

  /** Counts the replies in the `bytes` bytes from `start`. */
  #countIn(start: number, bytes: number): number {
    let count = 0;
    for (let at = start; at < start + bytes; at += this.#sizeAt(at)) count += 1;
    return count;
  }

  /**
   * Serializes the store for a snapshot: a header, and then the ring's used bytes. The ring's size and offsets are
   * preserved, because they determine which replies are evicted, and that must be the same on every replica (rule S18).
   *
   *   | CAPACITY | HEAD | TAIL | USED | OLDEST (2) | NEXT (2) | the used bytes from the head, wrapping around |
   */
  image(): Int32Array {
    const wraps = this.#used > 0 && this.#tail <= this.#head;
    const first = wraps ? this.bytes.length - this.#head : this.#tail - this.#head;
    const second = wraps ? this.#tail : 0;
    const image = new Int32Array(IMAGE_HEADER_WORDS + (first + second) / 4);
    image.set([this.bytes.length, this.#head, this.#tail, this.#used]);
    const numbers = new Float64Array(image.buffer, 16, 2);
    numbers.set([this.#numbers[OLDEST], this.#numbers[NEXT]]);
    // reason: allocating is acceptable, because snapshots are not on the hot path
    image.set(this.words.subarray(this.#head >> 2, (this.#head + first) >> 2), IMAGE_HEADER_WORDS);
    // reason: allocating is acceptable, because snapshots are not on the hot path
    image.set(this.words.subarray(0, second >> 2), IMAGE_HEADER_WORDS + first / 4);
    return image;
  }

  /** Restores the store from its serialized form in a snapshot, as `image()` produced it. */
  restore(image: Int32Array): void {
    const [capacity, head, tail, used] = image as unknown as [number, number, number, number];
    assert(
      capacity <= SESSION_REPLY_BYTES_MAX && head <= capacity && tail <= capacity,
      'a restored reply store must have a valid capacity, head and tail',
    );
    this.bytes = new Uint8Array(capacity);
    this.words = new Int32Array(this.bytes.buffer);
    const numbers = new Float64Array(image.slice(4, IMAGE_HEADER_WORDS).buffer);
    this.#numbers[OLDEST] = numbers[0];
    this.#numbers[NEXT] = numbers[1];
    this.#numbers[CURSOR_NUMBER] = numbers[0];
    this.#numbers[WANTED] = 0;
    this.#head = head;
    this.#tail = tail;
    this.#cursor = head;
    this.#used = used;
    // reason: allocating is acceptable, because snapshots are not on the hot path
    const held = image.subarray(IMAGE_HEADER_WORDS);
    const first = Math.min(held.length, (capacity - head) >> 2);
    // reason: allocating is acceptable, because snapshots are not on the hot path
    this.words.set(held.subarray(0, first), head >> 2);
    // reason: allocating is acceptable, because snapshots are not on the hot path
    this.words.set(held.subarray(first), 0);
  }

  /** Moves the read cursor to the reply to request `number`. That reply must still be in the store. */
  #seek(number: number): void {
    assert(number < this.#numbers[NEXT], 'a reply may be looked up only for an applied command');
    if (number < this.#numbers[CURSOR_NUMBER]) {
      this.#numbers[CURSOR_NUMBER] = this.#numbers[OLDEST];
      this.#cursor = this.#head;
    }
    while (this.#numbers[CURSOR_NUMBER] < number) {
      this.#cursor = this.#after(this.#cursor);
      this.#numbers[CURSOR_NUMBER] = this.#numbers[CURSOR_NUMBER] + 1;
    }
  }
}

function copyWords(source: Int32Array, from: number, target: Int32Array, to: number, count: number): void {
  // reason: allocating a subarray is cheaper than the loop for a long range
  if (count > VIEW_WORDS_MIN) target.set(source.subarray(from, from + count), to);
  else for (let i = 0; i < count; i++) target[to + i] = source[from + i];
}
