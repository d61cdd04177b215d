/**
 * Decides whether the slots that a follower has received but not applied can change the answer to a query. If they
 * cannot, a holder of a read grant may answer it (S28). Both the caller's thread and the worker use this.
 *
 * A slot changes the keys that it writes, which are marked (rings/key-marks). It also moves the log time and may set
 * the calendar, which can change keys that it does not name:
 *
 *   a key expires, or its lease does      the get compares that expiry with the newest received times
 *   a parked key returns                  the worker withholds ONLY_EXPIRY_AT while a user's key is parked,
 *   the calendar goes back before a date  and while an expired key has not been removed yet
 * @hot
 */

import { align, fromWords, highWord, wordAt } from '../../base/bits.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import type { Slot } from '../../base/types.ts';
import {
  type KeyMarks,
  MARK_ALL,
  MARK_ANY,
  markOfKey,
  ONLY_EXPIRY_AT,
  ONLY_EXPIRY_LOG_MS,
  RECEIVED_LOG_MS,
  RECEIVED_UNIX_MS,
  TIMELESS_AT,
} from '../../rings/key-marks.ts';
import { encodeAtomic, item } from '../../wire/kv/encode.ts';
import { CALENDAR_BASE, LEASE_ID_MAX } from '../../wire/kv/expiry.ts';
import { ATOMIC_HEADER_BYTES, ITEM_HEADER_BYTES, ITEM_INSPECT, ITEM_RESULT_BYTES } from '../../wire/kv/layout.ts';
import { leaseKey } from '../../wire/kv/reserved-keys.ts';
import { KV_GET, KV_HEADER_BYTES, KV_NOT_FOUND, KV_OK, KV_REPLY_BYTES } from '../../wire/kv/single-key.ts';
import { RESERVED_KEY_BYTE } from './written-keys.ts';

/** Runs queries on the local kv machine. */
export interface LocalQueries {
  /** Runs the query in the first `length` bytes. Returns the applied watermark of the state that answered, or -1. */
  run(bytes: Uint8Array, words: Int32Array, length: number): Slot;
  readonly answer: Uint8Array;
}

const KEY_AT = ATOMIC_HEADER_BYTES + ITEM_HEADER_BYTES;
const EXPIRY_AT = KV_REPLY_BYTES + ITEM_RESULT_BYTES;
const REMAINING_AT = EXPIRY_AT + 8;
// A query for the expiry of one key, and the key of one lease. All shards of a thread share them.
const inspection = Uint8Array.from(encodeAtomic([], [item.inspect(new Uint8Array(KEY_BYTES_MAX))]));
const inspectionWords = new Int32Array(inspection.buffer);
const lease = leaseKey(0);
const leaseWords = new Int32Array(lease.buffer);

export class UnappliedSlots {
  readonly #marks: KeyMarks;
  readonly #queries: LocalQueries;

  constructor(marks: KeyMarks, queries: LocalQueries) {
    this.#marks = marks;
    this.#queries = queries;
  }

  /**
   * Returns how many slots must be applied before the query of `size` bytes at `at` runs under a grant with this floor.
   *
   * ensures W7: the query has one answer from that state on, up to the last received slot
   */
  indexFor(bytes: Uint8Array, at: number, size: number, floor: Slot, applied: Slot): Slot {
    const marks = this.#marks;
    const received = Math.max(floor, marks.load(MARK_ANY));
    if (received <= applied || size < KV_HEADER_BYTES || bytes[at] !== KV_GET) return received;
    const key = at + KV_HEADER_BYTES;
    const length = wordAt(bytes, at) >>> 8;
    if (length > Math.min(KEY_BYTES_MAX, size - KV_HEADER_BYTES) || bytes[key] === RESERVED_KEY_BYTE) return received;
    const written = Math.max(floor, marks.load(MARK_ALL), marks.load(markOfKey(bytes, key, length)));
    const timeless = marks.load(TIMELESS_AT);
    if (timeless >= written) return timeless;
    const checked = marks.load(ONLY_EXPIRY_AT);
    return checked >= written && this.#outlasts(bytes, key, length, checked) ? checked : received;
  }

  /** Returns true if the key is absent at the watermark `checked`, or cannot expire in the slots received since. */
  #outlasts(bytes: Uint8Array, key: number, length: number, checked: Slot): boolean {
    const marks = this.#marks;
    const spanMs = Math.max(0, marks.load(RECEIVED_LOG_MS) - marks.load(ONLY_EXPIRY_LOG_MS));
    const status = this.#inspect(bytes, key, length, checked);
    if (status !== KV_OK) return status === KV_NOT_FOUND;
    let expiry = this.#numberAt(EXPIRY_AT);
    if (expiry < 0 && expiry >= -LEASE_ID_MAX) {
      leaseWords[2] = -expiry;
      leaseWords[3] = highWord(-expiry);
      if (this.#inspect(lease, 0, lease.length, checked) !== KV_OK) return false;
      expiry = this.#numberAt(EXPIRY_AT);
    }
    if (expiry === 0) return true;
    if (this.#numberAt(REMAINING_AT) <= spanMs) return false;
    return expiry > 0 || expiry - CALENDAR_BASE > marks.load(RECEIVED_UNIX_MS) + spanMs;
  }

  /** Returns the status of the key at exactly the watermark `checked`, or -1 if that state cannot be read. */
  #inspect(bytes: Uint8Array, key: number, length: number, checked: Slot): number {
    const size = KEY_AT + align(length, 4);
    inspectionWords[(size >> 2) - 1] = 0;
    inspectionWords[ATOMIC_HEADER_BYTES >> 2] = ITEM_INSPECT | (length << 8);
    for (let i = 0; i < length; i++) inspection[KEY_AT + i] = bytes[key + i];
    if (this.#queries.run(inspection, inspectionWords, size) !== checked) return -1;
    const { answer } = this.#queries;
    return wordAt(answer, 0) === KV_OK ? wordAt(answer, KV_REPLY_BYTES) : -1;
  }

  #numberAt(at: number): number {
    const { answer } = this.#queries;
    return fromWords(wordAt(answer, at), wordAt(answer, at + 4));
  }
}
