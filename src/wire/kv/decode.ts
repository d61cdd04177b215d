/**
 * Decodes the replies to kv transactions, range queries and history queries (wire/kv/layout). The returned
 * keys and values are copies, so they stay valid when the reply buffer is reused.
 */

import { copyBytes } from '../../api/calls.ts';
import { align, fromWords, wordAt } from '../../base/bits.ts';
import { copyRange } from '../../base/copy-range.ts';
import { dateOf, endsAtDate, endsWithLease, leaseOf } from './expiry.ts';
import { ENTRY_HEADER_BYTES, ITEM_RESULT_BYTES, PAGE_HEADER_BYTES } from './layout.ts';
import { KV_CONFLICT, KV_OK, KV_REPLY_BYTES } from './single-key.ts';

/** The result of one operation. `status` is one of the KV_ statuses. */
export interface ItemResult {
  status: number;
  revision: number;
  value: Uint8Array;
}

export interface AtomicAnswer {
  /**
   * KV_OK, KV_CONFLICT if a check failed, KV_NOT_A_NUMBER, or KV_MALFORMED. A machine that has not been upgraded to kv
   * version 2 answers every transaction with KV_MALFORMED.
   */
  status: number;
  revision: number;
  /** The indexes of the failed checks. */
  failed: number[];
  results: ItemResult[];
}

export interface RangeEntry {
  key: Uint8Array;
  value: Uint8Array;
  revision: number;
}

export interface RangeAnswer {
  status: number;
  /** The shard's newest revision at the time of the query. */
  revision: number;
  count: number;
  hasMore: boolean;
  entries: RangeEntry[];
}

export interface HistoryChange extends RangeEntry {
  /** CHANGE_PUT, CHANGE_DELETE, CHANGE_EXPIRY or CHANGE_HELD. */
  kind: number;
}

export interface HistoryAnswer {
  /**
   * KV_OK, KV_NOT_FOUND if the requested changes were dropped from the history, or KV_MALFORMED if the machine has not
   * been upgraded to kv version 2.
   */
  status: number;
  revision: number;
  hasMore: boolean;
  changes: HistoryChange[];
}

/**
 * To speed up the decoding of short strings, this many bytes of a reply are decoded into one string, from which keys
 * and values are then sliced. The size is kept small because each slice keeps that whole string in memory.
 */
const STRETCH_BYTES = 1024;

/** The results of writes share this value, because an empty array takes some 200 bytes. */
const NO_VALUE = new Uint8Array();

class Words {
  readonly #bytes: Uint8Array;
  at: number;

  constructor(bytes: Uint8Array, at = 0) {
    this.#bytes = bytes;
    this.at = at;
  }

  get isAtEnd(): boolean {
    return this.at >= this.#bytes.length;
  }

  word(): number {
    if (this.at + 4 > this.#bytes.length) throw new RangeError('The reply is too short for a kv machine.');
    this.at += 4;
    return wordAt(this.#bytes, this.at - 4);
  }

  number(): number {
    const low = this.word();
    return fromWords(low, this.word());
  }

  bytes(length: number): Uint8Array {
    const at = this.at;
    this.at += align(length, 4);
    return copyBytes(this.#bytes, at, Math.min(length, this.#bytes.length - at));
  }
}

/** Decodes the reply to a transaction, which is in `reply[offset, offset + size)`. */
export function readAtomic(reply: Uint8Array, offset = 0, size = reply.length): AtomicAnswer {
  const words = new Words(reply, offset);
  const status = words.word();
  const count = words.word();
  const revision = words.number();
  const failed: number[] = [];
  while (failed.length < count) failed.push(words.word());
  const results: ItemResult[] = [];
  if (status !== KV_OK && status !== KV_CONFLICT) return { status, revision, failed: [], results };
  while (words.at + ITEM_RESULT_BYTES <= offset + size) {
    const one = words.word();
    const length = words.word();
    results.push({ status: one, revision: words.number(), value: length === 0 ? NO_VALUE : words.bytes(length) });
  }
  return { status, revision, failed, results };
}

export function readRange(reply: Uint8Array, offset = 0, size = reply.length): RangeAnswer {
  const words = new Words(reply, offset);
  const status = words.word();
  const count = words.word();
  const revision = words.number();
  if (size <= KV_REPLY_BYTES) return { status, revision, count: 0, hasMore: false, entries: [] };
  const hasMore = words.word() !== 0;
  words.at = offset + PAGE_HEADER_BYTES;
  const entries: RangeEntry[] = [];
  while (words.at + ENTRY_HEADER_BYTES <= offset + size) {
    const [keyLength, length] = [words.word(), words.word()];
    entries.push({ revision: words.number(), key: words.bytes(keyLength), value: words.bytes(length) });
  }
  return { status, revision, count, hasMore, entries };
}

/** Copies a reply for a `RangePage`. Users get only copies of its bytes, so it may come from the pool of small buffers. */
export function copyPage(bytes: Uint8Array, offset: number, length: number): Uint8Array {
  const copy = Buffer.allocUnsafe(length);
  copyRange(bytes, offset, copy, 0, length);
  return copy;
}

/** The views through which pages read their bytes. Creating them costs more than reading a short page. */
class PageMemory {
  readonly bytes: Uint8Array;
  readonly buffer: Buffer;
  readonly view: DataView;

  constructor({ buffer, byteOffset, length }: Uint8Array) {
    this.bytes = new Uint8Array(buffer, byteOffset, length);
    this.buffer = Buffer.from(buffer, byteOffset, length);
    this.view = new DataView(buffer, byteOffset, length);
  }
}

/** Short pages are copied one after the other into blocks of this size. */
const BLOCK_BYTES = 16_384;
let block = new PageMemory(new Uint8Array(0));
let blockUsed = 0;

/** Returns a page with a copy of the reply `bytes[offset, offset + length)`. */
export function readPage(bytes: Uint8Array, offset: number, length: number): RangePage {
  if (length > BLOCK_BYTES / 4) return new RangePage(copyPage(bytes, offset, length));
  if (blockUsed + length > block.bytes.length) {
    block = new PageMemory(Buffer.allocUnsafe(BLOCK_BYTES));
    blockUsed = 0;
  }
  const from = blockUsed;
  blockUsed = align(from + length, 8);
  copyRange(bytes, offset, block.bytes, from, length);
  return new RangePage(block, from, from + length);
}

/** @internal The offsets of an entry's key and value in the bytes of its page. */
export interface PageEntry {
  readonly bytes: Uint8Array;
  readonly keyAt: number;
  readonly keyEnd: number;
  readonly valueAt: number;
  readonly valueEnd: number;
}

/**
 * A cursor over the entries in the reply to a range query, starting at the first entry. It decodes strings directly
 * from the reply, without an intermediate copy.
 */
export class RangePage {
  readonly status: number;
  readonly hasMore: boolean;
  readonly #bytes: Uint8Array;
  readonly #reply: Buffer;
  readonly #view: DataView;
  readonly #from: number;
  readonly #to: number;
  #at: number;
  #valueAt = 0;
  #end = 0;
  #stretch = '';
  #stretchAt = 0;

  /** The page is `reply`, or its part [from, to), which begins at a multiple of four. */
  constructor(reply: Uint8Array | PageMemory, from = 0, to = (reply as Uint8Array).length) {
    const { bytes, buffer, view } = reply instanceof PageMemory ? reply : new PageMemory(reply);
    this.#bytes = bytes;
    this.#reply = buffer;
    this.#view = view;
    this.#from = from;
    this.#to = to;
    this.#at = from + PAGE_HEADER_BYTES;
    this.status = view.getInt32(from, true);
    this.hasMore = to - from > KV_REPLY_BYTES && view.getInt32(from + KV_REPLY_BYTES, true) !== 0;
    this.#measure();
  }

  /** True if the cursor is past the last entry. */
  get isAtEnd(): boolean {
    return this.#at >= this.#to;
  }

  get isLast(): boolean {
    return align(this.#end, 4) >= this.#to;
  }

  next(): void {
    this.#at = align(this.#end, 4);
    this.#measure();
  }

  #measure(): void {
    if (this.isAtEnd) return;
    this.#valueAt = align(this.#keyEnd, 4);
    this.#end = this.#valueAt + this.#view.getInt32(this.#at + 4, true);
  }

  get #keyEnd(): number {
    return this.#at + ENTRY_HEADER_BYTES + this.#view.getInt32(this.#at, true);
  }

  get revision(): number {
    return fromWords(this.#view.getInt32(this.#at + 8, true), this.#view.getInt32(this.#at + 12, true));
  }

  /** The shard's newest revision at the time of the query. */
  get shardRevision(): number {
    return fromWords(this.#view.getInt32(this.#from + 8, true), this.#view.getInt32(this.#from + 12, true));
  }

  get key(): Uint8Array {
    return this.#bytes.slice(this.#at + ENTRY_HEADER_BYTES, this.#keyEnd);
  }

  get value(): Uint8Array {
    return this.#bytes.slice(this.#valueAt, this.#end);
  }

  /** @internal Unlike `key` and `value`, this copies nothing, so its bytes must not reach a user. */
  get entry(): PageEntry {
    const keyAt = this.#at + ENTRY_HEADER_BYTES;
    return { bytes: this.#bytes, keyAt, keyEnd: this.#keyEnd, valueAt: this.#valueAt, valueEnd: this.#end };
  }

  get keyText(): string {
    return this.#textOf(this.#at + ENTRY_HEADER_BYTES, this.#keyEnd);
  }

  get valueText(): string {
    return this.#textOf(this.#valueAt, this.#end);
  }

  /**
   * Decodes the bytes [from, to) of the reply. The fixed cost of a decoder call exceeds the work for a short string, so
   * short ASCII strings are sliced from a longer section that is decoded once.
   */
  #textOf(from: number, to: number): string {
    if (to - from > STRETCH_BYTES / 4 || !this.#isAscii(from, to)) return this.#reply.toString('utf8', from, to);
    if (from < this.#stretchAt || to > this.#stretchAt + this.#stretch.length) {
      this.#stretch = this.#reply.toString('latin1', from, Math.min(from + STRETCH_BYTES, this.#to));
      this.#stretchAt = from;
    }
    return this.#stretch.slice(from - this.#stretchAt, to - this.#stretchAt);
  }

  /**
   * Returns true if the reply's bytes [from, to) are all ASCII. It tests four bytes at a time and may read past `to`,
   * which is safe because keys and values are padded with zeros to a multiple of four bytes.
   */
  #isAscii(from: number, to: number): boolean {
    let bits = 0;
    for (let at = from; at < to; at += 4) bits |= this.#view.getInt32(at, true);
    return (bits & 0x80808080) === 0;
  }

  /**
   * Compares the key at this cursor with the key at the cursor `other`. The sign is as for `Buffer.compare`. Keys are
   * padded with zeros, so whole words can be compared.
   */
  compare(other: RangePage): number {
    const length = this.#view.getInt32(this.#at, true);
    const otherLength = other.#view.getInt32(other.#at, true);
    const end = ENTRY_HEADER_BYTES + Math.min(length, otherLength);
    for (let at = ENTRY_HEADER_BYTES; at < end; at += 4) {
      const word = this.#view.getUint32(this.#at + at);
      const otherWord = other.#view.getUint32(other.#at + at);
      if (word !== otherWord) return word < otherWord ? -1 : 1;
    }
    return length - otherLength;
  }
}

export function readHistory(reply: Uint8Array): HistoryAnswer {
  const words = new Words(reply);
  const status = words.word();
  words.word();
  const revision = words.number();
  if (reply.length <= KV_REPLY_BYTES) return { status, revision, hasMore: false, changes: [] };
  const hasMore = words.word() !== 0;
  words.at = PAGE_HEADER_BYTES;
  const changes: HistoryChange[] = [];
  while (!words.isAtEnd) {
    const [kind, length] = [words.word(), words.word()];
    const own = words.number();
    changes.push({ kind: kind & 0xff, revision: own, key: words.bytes(kind >>> 8), value: words.bytes(length) });
  }
  return { status, revision, hasMore, changes };
}

export interface FilteredChange extends HistoryChange {
  /** The position of this change among all changes with the same revision, including those that were filtered out. */
  index: number;
  /** True if this is the last change of its revision. */
  isLast: boolean;
}

export interface ChangesAnswer extends HistoryAnswer {
  changes: FilteredChange[];
  /**
   * The `after` and `skip` arguments with which the next query continues where this reply ended. They are valid only if
   * the status is KV_OK.
   */
  next: { after: number; skip: number };
}

export function readChanges(reply: Uint8Array): ChangesAnswer {
  const words = new Words(reply);
  const status = words.word();
  words.word();
  const revision = words.number();
  const hasMore = !words.isAtEnd && words.word() !== 0;
  words.at = PAGE_HEADER_BYTES;
  const changes: FilteredChange[] = [];
  while (!words.isAtEnd) {
    const [kind, length, own, place] = [words.word(), words.word(), words.number(), words.word()];
    const [key, value] = [words.bytes(kind >>> 8), words.bytes(length)];
    changes.push({ kind: kind & 0xff, revision: own, key, value, index: place >>> 1, isLast: (place & 1) !== 0 });
  }
  const last = hasMore ? changes.at(-1) : undefined;
  const next =
    last?.isLast === false
      ? { after: last.revision - 1, skip: last.index + 1 }
      : { after: last?.revision ?? revision, skip: 0 };
  return { status, revision, hasMore, changes, next };
}

/**
 * Decodes the reply to an INFO query. The version is 0 if the node does not support the query or the shard's kv machine
 * was never upgraded.
 */
export function readInfo(reply: Uint8Array): { version: number; revision: number; logTimeMs: number } {
  const words = new Words(reply);
  if (words.word() !== KV_OK) return { version: 0, revision: 0, logTimeMs: 0 };
  return { version: words.word(), revision: words.number(), logTimeMs: words.number() };
}

/**
 * Decodes the successful result of a `first`, `last` or `claim` operation, whose layout is KEY_LENGTH | key | value.
 */
export function readEntry({ value, revision }: ItemResult): RangeEntry {
  const words = new Words(value);
  const key = words.bytes(words.word());
  return { key, value: value.slice(words.at), revision };
}

export interface Inspection {
  /**
   * The key's expiry in the machine's internal encoding. Pass it to `item.expiryIs` to check that the expiry has not
   * changed.
   */
  expiry: number;
  /** The milliseconds until the key expires, or -1 if it never expires. */
  remainingMs: number;
  length: number;
  lease?: number;
  /**
   * The Unix time in milliseconds at which the key expires. Present only if the expiry was set as a date rather than as
   * a TTL.
   */
  expiresAt?: number;
}

/**
 * Decodes the successful result of an `inspect` operation, which reports a key's expiry and the length of its value.
 */
export function readInspection({ value }: ItemResult): Inspection {
  const words = new Words(value);
  const found = { expiry: words.number(), remainingMs: words.number(), length: words.word() };
  if (endsAtDate(found.expiry)) return { ...found, expiresAt: dateOf(found.expiry) };
  return endsWithLease(found.expiry) ? { ...found, lease: leaseOf(found.expiry) } : found;
}

/** Reads a successful result of `splice`: the new length of the value. */
export const readLength = ({ value }: ItemResult): number => new Words(value).word();
