/**
 * Finds and hides the jobs of a queue for the CLAIM operation. A job is available while it has a `wait/` key. To hide
 * (park) the job, that key is renamed to a reserved key with an expiry, and is renamed back when it expires. All keys
 * of a job share the queue's prefix and a suffix that gives the job's position in the queue; store/recipes/queue
 * describes them.
 * @hot
 */

import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { PARKED_DELAYED, PARKED_TAKEN } from '../../wire/kv/layout.ts';
import { areEqual, byteAt, copyWords, setByte } from './block.ts';
import { DECIMAL_WORDS, writeDecimal } from './decimal.ts';
import { keyAt } from './hash-table.ts';
import { type KvRecords, PARKED_PREFIX, PARKED_WORDS } from './records.ts';

const WAIT = 'wait/';
const TAKEN = 'taken/';
export const LATER = 'later/';
export const PAYLOAD = 'job/';
const ZERO = 48;
const ATTEMPT_DIGITS_MAX = 15;

export class JobScan {
  readonly #records: KvRecords;
  /**
   * A buffer with a reserved prefix followed by the current job's `wait/` key. The whole buffer is the key under which
   * the job is hidden once claimed or delayed. The `wait/` part also serves as the scan's position.
   */
  readonly #parked = new Int32Array(PARKED_WORDS + KEY_BYTES_MAX / 4 + 2);
  readonly #sibling = new Int32Array(KEY_BYTES_MAX / 4 + 2);
  readonly #decimal = new Int32Array(DECIMAL_WORDS);
  #prefixLength = 0;
  #keyLength = 0;
  #logTimeMs = 0;

  constructor(records: KvRecords) {
    this.#records = records;
    copyWords(PARKED_PREFIX, 0, 2, this.#parked, 0);
  }

  /** Starts a scan at the first job of a queue. The queue's key prefix is the `length` bytes at `words[at]`. */
  open(words: Int32Array, at: number, length: number, logTimeMs: number): void {
    copyWords(words, at, (length + 3) >> 2, this.#parked, PARKED_WORDS);
    for (let i = 0; i < WAIT.length; i++) setByte(this.#parked, PARKED_WORDS, length + i, WAIT.charCodeAt(i));
    this.#prefixLength = length;
    this.#keyLength = length + WAIT.length;
    this.#logTimeMs = logTimeMs;
  }

  /**
   * Advances to the next job that is not already claimed (has no `taken/` key). Returns the address of the job's
   * `wait/` entry, or 0 if no job is left.
   */
  next(): number {
    const { store } = this.#records;
    const start = this.#prefixLength + WAIT.length;
    store.seekKey(this.#parked, PARKED_WORDS, this.#keyLength);
    for (let block = store.keys.block; block !== 0; block = store.keys.block) {
      const length = store.keyLength(block);
      if (length < start || !areEqual(store.page(block), keyAt(block), this.#parked, PARKED_WORDS, start)) break;
      if (4 * PARKED_WORDS + length <= KEY_BYTES_MAX) {
        copyWords(store.page(block), keyAt(block), (length + 3) >> 2, this.#parked, PARKED_WORDS);
        this.#keyLength = length;
        if (this.find(TAKEN) === 0) return block;
      }
      store.keys.next();
    }
    return 0;
  }

  /**
   * Looks up another key of the current job, in which `kind` (such as `taken/`) replaces `wait/`. Returns the entry's
   * address, or 0 if that key is missing or has expired.
   */
  find(kind: string): number {
    const { store } = this.#records;
    const key = this.#sibling;
    let length = this.#prefixLength;
    copyWords(this.#parked, PARKED_WORDS, (length + 3) >> 2, key, 0);
    for (let i = 0; i < kind.length; i++) setByte(key, 0, length++, kind.charCodeAt(i));
    for (let i = this.#prefixLength + WAIT.length; i < this.#keyLength; i++)
      setByte(key, 0, length++, byteAt(this.#parked, PARKED_WORDS, i));
    const block = store.find(key, 0, length, store.hash(key, 0, length));
    return block !== 0 && this.#records.isExpired(block, this.#logTimeMs) ? 0 : block;
  }

  /**
   * Copies the current job's `wait/` entry to the reserved key range for delayed jobs, where it stays until `expiry`.
   * Returns the address of the copy.
   */
  parkDelayed(waiting: number, expiry: number): number {
    this.#parked[2] = PARKED_DELAYED;
    return this.#records.copy(waiting, this.#parked, 0, 4 * PARKED_WORDS + this.#keyLength, expiry);
  }

  /**
   * Copies the current job's `wait/` entry to the reserved key range for claimed jobs, and returns the address of the
   * copy. The value normally looks like `{"attempt":0}`, and the copy's attempt count (the digits before the last byte)
   * is incremented. A value without such digits is copied unchanged.
   */
  parkTaken(waiting: number, expiry: number): number {
    const { store } = this.#records;
    const page = store.page(waiting);
    const at = store.valueAt(waiting);
    const last = store.valueLength(waiting) - 1;
    const keyLength = 4 * PARKED_WORDS + this.#keyLength;
    let first = last;
    let attempt = 1;
    for (let power = 1; first > 0 && last - first < ATTEMPT_DIGITS_MAX; first--, power *= 10) {
      const digit = byteAt(page, at, first - 1) - ZERO;
      if (digit < 0 || digit > 9) break;
      attempt += digit * power;
    }
    this.#parked[2] = PARKED_TAKEN;
    if (first === last) return this.#records.copy(waiting, this.#parked, 0, keyLength, expiry);
    const digits = writeDecimal(attempt, this.#decimal, 0);
    const hash = store.hash(this.#parked, 0, keyLength);
    const block = this.#records.prepare(this.#parked, 0, keyLength, hash, first + digits + 1, true);
    const target = store.page(block);
    const to = store.valueAt(block);
    copyWords(page, at, (first + 3) >> 2, target, to);
    for (let i = 0; i < digits; i++) setByte(target, to, first + i, byteAt(this.#decimal, 0, i));
    setByte(target, to, first + digits, byteAt(page, at, last));
    return store.setExpiry(block, hash, expiry);
  }
}
