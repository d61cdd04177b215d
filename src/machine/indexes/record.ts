/**
 * An entry of an index in memory. It is packed into big-endian words, so that entries compare a word at a time.
 *
 *   record   length in bytes + (offset of the stored key << 16) + EXPIRES │ hash of the stored key │ the zero-padded entry │
 *            with EXPIRES, the due time
 *
 * A due time is a log time plus the `downMs` of the store, in units of DUE_UNIT_MS, before which the value does not expire.
 * @hot
 */

import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { ENTRY_BYTES_MAX } from '../../wire/kv/index-format.ts';

export const HASH_WORD = 1;
export const HEAD_WORDS = 2;
/** Set in the first word if the value has an expiry. */
const EXPIRES = 1 << 30;
const DUE_UNIT_MS = 1024;
/** The due time of a value without an expiry. It is a small integer in V8. */
export const NEVER_DUE = 2 ** 30 - 1;

export const makeRecord = (): Int32Array => new Int32Array(HEAD_WORDS + KEY_BYTES_MAX / 4 + 1);
export const entryLength = (words: Int32Array, at: number): number => words[at] & 0xffff;
export const keyOffset = (words: Int32Array, at: number): number => (words[at] & ~EXPIRES) >> 16;
export const entryWords = (words: Int32Array, at: number): number => (entryLength(words, at) + 3) >> 2;
export const recordWords = (words: Int32Array, at: number): number =>
  HEAD_WORDS + entryWords(words, at) + (words[at] >> 30);

export const toDueTime = (logTimeMs: number): number => Math.min(Math.floor(logTimeMs / DUE_UNIT_MS), NEVER_DUE - 1);

export function dueTimeOf(words: Int32Array, at: number): number {
  return (words[at] & EXPIRES) === 0 ? NEVER_DUE : words[at + HEAD_WORDS + entryWords(words, at)];
}

export function setDueTime(words: Int32Array, at: number, due: number): void {
  words[at] |= EXPIRES;
  words[at + HEAD_WORDS + entryWords(words, at)] = due;
}

/** Returns the size of the record. */
export function copyRecord(words: Int32Array, at: number, target: Int32Array, to: number): number {
  const size = recordWords(words, at);
  for (let i = 0; i < size; i++) target[to + i] = words[at + i];
  return size;
}

export function entryByte(words: Int32Array, at: number, offset: number): number {
  return (words[at + HEAD_WORDS + (offset >> 2)] >> (24 - 8 * (offset & 3))) & 0xff;
}

/** The memory in which an entry is put together. `packRecord` also uses the word after it. */
export const draft = new Uint8Array(ENTRY_BYTES_MAX + 8);
export const draftView = new DataView(draft.buffer);

/** Copies the first `length` bytes of an entry to `view`, and up to three more. */
export function unpackEntry(words: Int32Array, at: number, view: DataView, length: number): void {
  for (let i = 0; i < length; i += 4) view.setInt32(i, words[at + HEAD_WORDS + (i >> 2)]);
}

/** Writes the record of the entry `draft[0, length)`, whose stored key begins at `keyAt`. */
export function packRecord(record: Int32Array, keyAt: number, length: number): void {
  const view = draftView;
  let hash = length - keyAt;
  view.setInt32(length, 0);
  for (let i = keyAt; i < length; i += 4) {
    hash = Math.imul(hash ^ view.getInt32(i, true), 0x9e3779b1);
    hash ^= hash >>> 15;
  }
  hash = Math.imul(hash, 0x85ebca6b);
  record[0] = length | (keyAt << 16);
  record[HASH_WORD] = hash ^ (hash >>> 13);
  for (let i = 0; i < length; i += 4) record[HEAD_WORDS + (i >> 2)] = view.getInt32(i);
}

/** The result is negative if the entry at `words[at]` precedes that at `other[otherAt]`, and 0 if they are equal. */
export function compareRecords(words: Int32Array, at: number, other: Int32Array, otherAt: number): number {
  const length = words[at] & 0xffff;
  const otherLength = other[otherAt] & 0xffff;
  const end = HEAD_WORDS + (((length < otherLength ? length : otherLength) + 3) >> 2);
  for (let i = HEAD_WORDS; i < end; i++)
    if (words[at + i] !== other[otherAt + i]) return words[at + i] >>> 0 < other[otherAt + i] >>> 0 ? -1 : 1;
  return length - otherLength;
}

/** Returns four bytes of an entry, which must have them. */
function entryWord(words: Int32Array, at: number, offset: number): number {
  const word = at + HEAD_WORDS + (offset >> 2);
  const shift = 8 * (offset & 3);
  return shift === 0 ? words[word] : (words[word] << shift) | (words[word + 1] >>> (32 - shift));
}

export function hasSameKey(words: Int32Array, at: number, record: Int32Array): boolean {
  const from = keyOffset(words, at);
  const other = keyOffset(record, 0);
  const length = entryLength(words, at) - from;
  if (length !== entryLength(record, 0) - other) return false;
  let i = 0;
  for (; i + 4 <= length; i += 4) if (entryWord(words, at, from + i) !== entryWord(record, 0, other + i)) return false;
  for (; i < length; i++) if (entryByte(words, at, from + i) !== entryByte(record, 0, other + i)) return false;
  return true;
}
