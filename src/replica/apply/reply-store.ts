/**
 * The remembered replies of one session, in request-number order, in a byte ring. The same bytes as in a completion run,
 * so that completing a run of commands is one copy.
 *
 *   bytes   | reply n | reply n+1 | … | (gap to the end of the ring, SIZE 0) | reply m | …
 *
 * Oldest replies give way when bytes or count run out: by log contents only, so alike on every replica (S18).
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
} from '../../platform/memory/layout.ts';

/** A group may hold thousands of sessions, most of which remember little. */
const CAPACITY_MIN = 1 << 12;

/** Runs of replies from so many words on are copied by one call. */
const VIEW_WORDS_MIN = 256;

/** Words before the replies in an image. */
const IMAGE_HEADER_WORDS = 8;

/** Indices into `#numbers`: request numbers exceed 2^31. */
const OLDEST = 0;
const NEXT = 1;
const CURSOR_NUMBER = 2;
/** The lowest number that the keeper wanted when it was asked last. */
const WANTED = 3;

/** Whoever passes a session's replies on, or may have to when leadership passes to this replica. */
export interface ReplyKeeper {
  /** The lowest number whose reply the client has not got. */
  readonly wantedNumber: number;
  /** The oldest reply is about to be forgotten, and the client has not got it. */
  keep(store: ReplyStore): void;
}

export class ReplyStore {
  /** No part of the state that replicas share. */
  keeper: ReplyKeeper | undefined;
  bytes = new Uint8Array(CAPACITY_MIN);
  words = new Int32Array(this.bytes.buffer);
  readonly #numbers = new Float64Array(4);
  /** Byte offset of the oldest reply and of the next one. */
  #head = 0;
  #tail = 0;
  /** Where the reply of CURSOR_NUMBER stands: the sequential reader's bookmark. */
  #cursor = 0;
  #used = 0;

  /** Empties the store for a new session whose first number is 1. */
  reset(): void {
    this.keeper = undefined;
    // Eviction depends on the layout, which an image of a table without this session does not tell.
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

  /** Remembers the next number's reply: `length` bytes from `from` in `source`. What cannot be kept any longer is evicted. */
  append(source: Int32Array, length: number, status: number, from = 0): void {
    const size = align(REPLY_HEADER_BYTES + length, RECORD_ALIGNMENT);
    assert(size <= SESSION_REPLY_BYTES_MAX, 'a reply fits its session');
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
   * Remembers the next `count` numbers' replies, which stand in `source` as they do here: `length` words from `word` on. What is kept and where is
   * as if each had been appended alone.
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
   * True where `size` contiguous bytes are free at the tail or, behind a gap, at the start. The tail never reaches the head: a
   * full ring would look like an empty one, and the oldest replies would be written over.
   */
  #fits(size: number): boolean {
    const toEnd = this.bytes.length - this.#tail;
    if (this.#used === 0) return size < this.bytes.length;
    if (this.#tail < this.#head) return this.#head - this.#tail > size;
    return toEnd > size || (toEnd === size && this.#head > 0) || this.#head > size;
  }

  /** Grows while that is allowed, else evicts. */
  #makeRoom(size: number): void {
    while (!this.#fits(size) && this.bytes.length < SESSION_REPLY_BYTES_MAX) this.#grow();
    while (!this.#fits(size)) this.#evict();
    if (this.#used === 0) {
      this.#head = 0;
      this.#tail = 0;
      this.#cursor = 0;
    }
  }

  /** Doubles the ring; replies are laid out anew from offset 0. */
  #grow(): void {
    const old = this.bytes;
    const oldWords = this.words;
    const bytes = new Uint8Array(old.length * 2);
    let from = this.#head;
    let to = 0;
    for (let n = this.#numbers[OLDEST]; n < this.#numbers[NEXT]; n++) {
      if (from === old.length || oldWords[from >> 2] === 0) from = 0;
      if (n === this.#numbers[CURSOR_NUMBER]) this.#cursor = to;
      const size = align(oldWords[(from >> 2) + REPLY_SIZE_WORD], RECORD_ALIGNMENT);
      for (let i = 0; i < size; i++) bytes[to + i] = old[from + i];
      from += size;
      to += size;
    }
    if (this.#numbers[CURSOR_NUMBER] >= this.#numbers[NEXT]) this.#cursor = to;
    this.bytes = bytes;
    this.words = new Int32Array(bytes.buffer);
    this.#head = 0;
    this.#tail = to;
    this.#used = to;
  }

  /** Lowest number whose reply is remembered. */
  get oldestNumber(): number {
    return this.#numbers[OLDEST];
  }

  /** True where the client has not got all replies below `end`. */
  #isWanted(end: number): boolean {
    const { keeper } = this;
    if (keeper === undefined || this.#numbers[WANTED] >= end) return false;
    this.#numbers[WANTED] = keeper.wantedNumber;
    return this.#numbers[WANTED] < end;
  }

  /** Forgets the oldest reply. */
  #evict(): void {
    assert(this.#numbers[OLDEST] < this.#numbers[NEXT], 'there is a reply to evict');
    const oldest = this.#numbers[OLDEST];
    if (this.#isWanted(oldest + 1)) this.keeper?.keep(this);
    const size = this.#sizeAt(this.#head);
    this.#head = this.#after(this.#head);
    this.#used -= size;
    this.#numbers[OLDEST] = oldest + 1;
    if (this.#numbers[CURSOR_NUMBER] <= oldest) {
      this.#numbers[CURSOR_NUMBER] = oldest + 1;
      this.#cursor = this.#head;
    }
  }

  /** The same as often, in one go where nobody waits for one of them. */
  #evictMany(count: number): void {
    const numbers = this.#numbers;
    const oldest = numbers[OLDEST] + count;
    if (this.#isWanted(oldest)) {
      for (let i = 0; i < count; i++) this.#evict();
      return;
    }
    assert(oldest <= numbers[NEXT], 'there are replies to evict');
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
    assert(this.#head !== this.#tail, 'an empty ring begins at its start');
    if (this.#cursor === this.#tail) this.#cursor = 0;
    this.#tail = 0;
  }

  #sizeAt(offset: number): number {
    return align(this.words[(offset >> 2) + REPLY_SIZE_WORD], RECORD_ALIGNMENT);
  }

  /** Offset of the reply behind the one at `offset`, over the gap at the end of the ring. */
  #after(offset: number): number {
    const next = offset + this.#sizeAt(offset);
    if (next === this.bytes.length) return 0;
    return next !== this.#tail && this.words[next >> 2] === 0 ? 0 : next;
  }

  /** Bytes of the replies from `first` on that one run of at most `bytesMax` bytes takes (at least one reply). */
  measure(first: number, bytesMax: number): number {
    if (first < this.#numbers[OLDEST]) return REPLY_HEADER_BYTES;
    this.#seek(first);
    return this.#contiguous(this.#cursor, bytesMax);
  }

  /** Whole replies that stand contiguously from `offset` on, in bytes. */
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
   * Copies the run that `measure` measured; returns how many replies it holds. A number that is no longer remembered gives one
   * reply that says so.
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
    assert(target.length >= offset + bytes, 'the run fits its target');
    this.#numbers[CURSOR_NUMBER] = first + count;
    // A bookmark on the gap would be taken for the tail once the tail comes round to it.
    const next = start + bytes;
    const isBehindGap = next === this.bytes.length || (next !== this.#tail && this.words[next >> 2] === 0);
    this.#cursor = isBehindGap ? 0 : next;
    return count;
  }

  /** Replies that take the `bytes` from `start` on. */
  #countIn(start: number, bytes: number): number {
    let count = 0;
    for (let at = start; at < start + bytes; at += this.#sizeAt(at)) count += 1;
    return count;
  }

  /**
   * The whole store as words: numbers and places, then the ring's used bytes. Eviction depends on the layout, so it is kept as it is (S18).
   *
   *   | CAPACITY | HEAD | TAIL | USED | OLDEST (2) | NEXT (2) | head … end of the used bytes, over the end of the ring |
   */
  image(): Int32Array {
    const wraps = this.#used > 0 && this.#tail <= this.#head;
    const first = wraps ? this.bytes.length - this.#head : this.#tail - this.#head;
    const second = wraps ? this.#tail : 0;
    const image = new Int32Array(IMAGE_HEADER_WORDS + (first + second) / 4);
    image.set([this.bytes.length, this.#head, this.#tail, this.#used]);
    const numbers = new Float64Array(image.buffer, 16, 2);
    numbers.set([this.#numbers[OLDEST], this.#numbers[NEXT]]);
    image.set(this.words.subarray(this.#head >> 2, (this.#head + first) >> 2), IMAGE_HEADER_WORDS); // reason: snapshots are not on the hot path
    image.set(this.words.subarray(0, second >> 2), IMAGE_HEADER_WORDS + first / 4); // reason: snapshots are not on the hot path
    return image;
  }

  /** Becomes what `image` gave. */
  restore(image: Int32Array): void {
    const [capacity, head, tail, used] = image as unknown as [number, number, number, number];
    assert(capacity <= SESSION_REPLY_BYTES_MAX && head <= capacity && tail <= capacity, 'a reply store has bounds');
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
    const held = image.subarray(IMAGE_HEADER_WORDS); // reason: snapshots are not on the hot path
    const first = Math.min(held.length, (capacity - head) >> 2);
    this.words.set(held.subarray(0, first), head >> 2); // reason: snapshots are not on the hot path
    this.words.set(held.subarray(first), 0); // reason: snapshots are not on the hot path
  }

  /** Moves the bookmark to the reply of `number`, which is remembered. */
  #seek(number: number): void {
    assert(number < this.#numbers[NEXT], 'only what was applied has a reply');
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
  // reason: the call pays for its view from some dozen replies on
  if (count > VIEW_WORDS_MIN) target.set(source.subarray(from, from + count), to);
  else for (let i = 0; i < count; i++) target[to + i] = source[from + i];
}
