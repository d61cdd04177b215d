/**
 * Fills the table of marks (rings/key-marks): what each received batch may write, and what time can do to the applied
 * state. Whatever it does not understand marks all keys.
 * @hot
 */

import { align, fromWords } from '../../base/bits.ts';
import { REPLY_BYTES_MAX } from '../../base/limits.ts';
import type { Slot } from '../../base/types.ts';
import { RESERVED_KEY_BYTE, WrittenKeys } from '../../machine/kv/written-keys.ts';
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
import {
  BATCH_HEADER_BYTES,
  BATCH_LOG_TIME_WORD,
  COMMAND_HEADER_BYTES,
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  RECORD_TYPE_WORD,
  REPLY_OK,
  TYPE_CLOSE_SESSION,
  TYPE_COMMAND,
  TYPE_OPEN_SESSION,
  TYPE_PADDING,
  TYPE_RESUME_SESSION,
} from '../../rings/layout.ts';
import { encodeAtomic, item } from '../../wire/kv/encode.ts';
import { PARKED_DELAYED, PARKED_TAKEN } from '../../wire/kv/layout.ts';
import { parkedKey, reservedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_PARKED } from '../../wire/kv/reserved-kinds.ts';
import { KV_OK } from '../../wire/kv/single-key.ts';
import type { Applier } from '../apply/applier.ts';
import { readDowntime, readStamp } from '../apply/calendar-stamp.ts';

/** The range of the parked jobs with this tag. A job returns to a reserved key, which no get under a grant relies on. */
const firstJob = (tag: number): Uint8Array => parkedKey(tag, Uint8Array.of(RESERVED_KEY_BYTE));
const afterJobs = (tag: number): Uint8Array => parkedKey(tag, Uint8Array.of(RESERVED_KEY_BYTE, 0xff));

/** A query that succeeds if nothing but jobs is parked. */
const ONLY_JOBS = Uint8Array.from(
  encodeAtomic(
    [
      item.empty(reservedKey(RESERVED_PARKED, 0), firstJob(PARKED_TAKEN)),
      item.empty(afterJobs(PARKED_TAKEN), firstJob(PARKED_DELAYED)),
      item.empty(afterJobs(PARKED_DELAYED), reservedKey(RESERVED_PARKED + 1, 0)),
    ],
    [],
  ),
);
const ONLY_JOBS_WORDS = new Int32Array(ONLY_JOBS.buffer);

export class SlotMarker {
  readonly #marks: KeyMarks;
  readonly #keys: WrittenKeys;
  /** One past the slot that is being marked. */
  #mark: Slot = 0;

  constructor(marks: KeyMarks) {
    this.#marks = marks;
    this.#keys = new WrittenKeys((bytes, at, length) => marks.raise(markOfKey(bytes, at, length), this.#mark));
  }

  markAll(slot: Slot): void {
    this.#marks.raise(MARK_ALL, slot + 1);
    this.#marks.raise(MARK_ANY, slot + 1);
  }

  /** Marks the keys of a batch for the kv machine. */
  markKeys(slot: Slot, bytes: Uint8Array, words: Int32Array, offset: number, length: number): void {
    const marks = this.#marks;
    this.#mark = slot + 1;
    // Downtime changes the expiry of every key.
    const mayChangeAll = length < BATCH_HEADER_BYTES || readDowntime(words, offset, length) > 0;
    if (mayChangeAll || !this.#markRecords(bytes, words, offset + BATCH_HEADER_BYTES, offset + length)) {
      this.markAll(slot);
      return;
    }
    const time = (offset >> 2) + BATCH_LOG_TIME_WORD;
    marks.raise(RECEIVED_LOG_MS, fromWords(words[time], words[time + 1]));
    marks.raise(RECEIVED_UNIX_MS, readStamp(words, offset, length));
    marks.raise(MARK_ANY, this.#mark);
  }

  #markRecords(bytes: Uint8Array, words: Int32Array, from: number, end: number): boolean {
    for (let at = from; at < end; at += align(words[at >> 2], RECORD_ALIGNMENT)) {
      const size = words[at >> 2];
      const type = words[(at >> 2) + RECORD_TYPE_WORD] >>> RECORD_TYPE_SHIFT;
      if (size < RECORD_HEADER_BYTES || size > end - at) return false;
      if (writesNoKey(type)) continue;
      if (type !== TYPE_COMMAND || !this.#keys.visit(bytes, at + COMMAND_HEADER_BYTES, at + size)) return false;
    }
    return true;
  }

  /** Publishes what time can do to the kv machine's state, which has applied the slots below `watermark`. */
  describe(applier: Applier, watermark: Slot): void {
    const marks = this.#marks;
    const { dueMs, logTimeMs } = applier;
    if (dueMs === Number.POSITIVE_INFINITY) marks.raise(TIMELESS_AT, watermark);
    else if (dueMs > logTimeMs && parksOnlyJobs(applier)) {
      marks.raise(ONLY_EXPIRY_LOG_MS, logTimeMs);
      marks.raise(ONLY_EXPIRY_AT, watermark);
    }
  }
}

function writesNoKey(type: number): boolean {
  return (
    type === TYPE_PADDING || type === TYPE_OPEN_SESSION || type === TYPE_RESUME_SESSION || type === TYPE_CLOSE_SESSION
  );
}

function parksOnlyJobs(applier: Applier): boolean {
  applier.queries.run(ONLY_JOBS, ONLY_JOBS_WORDS, 0, ONLY_JOBS.length, REPLY_BYTES_MAX);
  return applier.queries.status === REPLY_OK && applier.queries.bytes[0] === KV_OK;
}
