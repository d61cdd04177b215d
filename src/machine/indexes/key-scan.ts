/**
 * The keys in some ranges of the store, including those that have expired but are still stored. Reading a value with its
 * key is much cheaper than looking it up, so a page has its values if they all fit in one reply of the store. Otherwise
 * it has only keys, which bounds the copying of values that no index covers.
 * @hot
 */

import { encodeRange } from '../../wire/kv/encode.ts';
import {
  ENTRY_HEADER_BYTES,
  PAGE_HEADER_BYTES,
  RANGE_AFTER,
  RANGE_BYTES_MAX,
  RANGE_COUNT,
  RANGE_KEYS,
} from '../../wire/kv/layout.ts';
import type { KeyRange } from '../../wire/kv/message-format.ts';
import { KV_OK, KV_REPLY_BYTES } from '../../wire/kv/single-key.ts';
import { copyWords } from '../kv/block.ts';
import type { KeyBuffer, KvPort } from '../kv-port.ts';
import { COUNT_WORD, HAS_MORE_WORD, KEYS_PER_PAGE } from './key-sources.ts';

const ENTRY_WORDS = ENTRY_HEADER_BYTES / 4;

export class KeyScan {
  /** The number of keys at the beginning. */
  readonly total: number = 0;
  readonly #store: KvPort;
  readonly #ranges: KeyRange[];
  #taken = 0;
  /** A copy of the store's reply, and the number of its entries that have not been taken. */
  #page = new Int32Array(0);
  #left = 0;
  #hasValues = false;
  /** The positions in the page of the last key's entry, of its value and of the next entry. */
  #entryAt = 0;
  #valueAt = 0;
  #nextAt = 0;

  constructor(store: KvPort, ranges: readonly KeyRange[]) {
    this.#store = store;
    this.#ranges = [...ranges];
    for (const range of ranges) this.total += this.#ask(range, RANGE_COUNT);
  }

  /** The share of the keys that was taken. It keeps rising, and stays below 1, if keys are added meanwhile. */
  get progress(): number {
    return this.#taken / (Math.max(this.#taken, this.total) + 1);
  }

  /** Moves the next key to `key`, or returns false at the end. */
  take(key: KeyBuffer): boolean {
    while (this.#left === 0 && this.#ranges.length > 0) this.#readPage();
    if (this.#left === 0) {
      this.forgetValues();
      return false;
    }
    const page = this.#page;
    const at = this.#nextAt;
    const keyWords = (page[at] + 3) >> 2;
    key.length = page[at];
    copyWords(page, at + ENTRY_WORDS, keyWords, key.words, 0);
    this.#entryAt = at;
    this.#valueAt = at + ENTRY_WORDS + keyWords;
    this.#nextAt = this.#valueAt + ((page[at + 1] + 3) >> 2);
    this.#left -= 1;
    this.#taken += 1;
    if (this.#left === 0 && page[HAS_MORE_WORD] === 0) this.#ranges.shift();
    else if (this.#left === 0) this.#ranges[0] = { from: key.bytes.slice(0, key.length), to: this.#ranges[0].to };
    return true;
  }

  /** Like `KvPort.read`. Until the end of the scan, `key` must be the one that was taken last. */
  read(key: KeyBuffer): number {
    if (!this.#hasValues) return this.#store.read(key, 0);
    const size = this.#page[this.#entryAt + 1];
    copyWords(this.#page, this.#valueAt, (size + 3) >> 2, this.#store.buffers.reply.words, KV_REPLY_BYTES / 4);
    return size;
  }

  /** Must be called when a change is indexed, because an older value from the page must not replace its entry. */
  forgetValues(): void {
    this.#hasValues = false;
  }

  #readPage(): void {
    const { reply } = this.#store.buffers;
    this.#left = this.#ask(this.#ranges[0], RANGE_AFTER);
    // The keys of cold records cost as much as their values.
    const isPaged = this.#store.direct.pager?.hasCold === true;
    const isWhole = isPaged || this.#left === KEYS_PER_PAGE || reply.words[HAS_MORE_WORD] === 0;
    this.#hasValues = isWhole && reply.length <= RANGE_BYTES_MAX;
    if (!this.#hasValues)
      this.#left = this.#ask(this.#ranges[0], RANGE_AFTER | RANGE_KEYS, isPaged ? 1 : KEYS_PER_PAGE);
    this.#nextAt = PAGE_HEADER_BYTES / 4;
    if (this.#left === 0) this.#ranges.shift();
    const length = (reply.length + 3) >> 2;
    if (length > this.#page.length) this.#page = new Int32Array(length + (length >> 3));
    this.#page.set(reply.words.subarray(0, length)); // reason: once per page
  }

  #ask({ from, to }: KeyRange, flags: number, limit = KEYS_PER_PAGE): number {
    const { request, reply } = this.#store.buffers;
    request.logTimeMs = 0;
    this.#store.call('query', encodeRange(from, to, limit, flags));
    return reply.words[0] === KV_OK ? reply.words[COUNT_WORD] : 0;
  }
}
