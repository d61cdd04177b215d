/**
 * Lets the next job of a group go when the first one is deleted. Only the first job of a group has a `wait/` key, so a
 * claim never meets the others. The machine does this, and not the worker, so that it takes no further command and
 * holds for workers of any release. store/recipes/queue describes the keys. For the same reason, it deletes the keys that
 * name a job's owner (wire/kv/job-owners).
 * @hot
 */

import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { CHANGE_DELETE, SEQUENCE_BYTES } from '../../wire/kv/layout.ts';
import { LOG_ORDER } from '../../wire/kv/queue-jobs.ts';
import { areEqual, byteAt, copyWords, setByte } from './block.ts';
import { type KvHashTable, keyAt } from './hash-table.ts';
import { type KvRecords, PARKED_PREFIX, PARKED_WORDS } from './records.ts';

/** The keys of every queue begin with these bytes, which are followed by a zero byte, the name and another. */
export const QUEUES = new Int32Array(
  Uint8Array.from('\xffsynod\0queue', (character) => character.charCodeAt(0)).buffer,
);
export const QUEUES_BYTES = 4 * QUEUES.length;
export const PLACE_BYTES = LOG_ORDER.length + SEQUENCE_BYTES;
const JOB = 'job/';
const FROM = 'from/';
const GROUP = 'group/';
const LINE = 'line/';
const WAIT = 'wait/';
const KEY_WORDS = KEY_BYTES_MAX / 4 + 2;
/** A `group/` or `wait/` key, and a `line/` key or an owner entry. All shards of a thread share them. */
const sibling = new Int32Array(KEY_WORDS);
const line = new Int32Array(KEY_WORDS);

/** Must follow the deletion of the key at `words[at]`, under the same revision. It does nothing for most keys. */
export function leaveGroup(records: KvRecords, words: Int32Array, at: number, length: number): void {
  const prefix = length - JOB.length - PLACE_BYTES;
  if (prefix <= QUEUES_BYTES || !areEqual(words, at, QUEUES, 0, QUEUES_BYTES)) return;
  if (byteAt(words, at, prefix - 1) !== 0) return;
  for (let i = 0; i < JOB.length; i++) if (byteAt(words, at, prefix + i) !== JOB.charCodeAt(i)) return;
  const { store } = records;
  copyWords(words, at, (prefix + 3) >> 2, sibling, 0);
  const from = find(store, sibling, writeSibling(prefix, FROM, words, at, length));
  if (from !== 0) leaveOwner(records, from, words, at, length);
  const member = find(store, sibling, writeSibling(prefix, GROUP, words, at, length));
  const groupBytes = member === 0 ? 0 : groupBytesOf(records, member);
  const placeAt = prefix + LINE.length + groupBytes;
  if (groupBytes === 0 || placeAt + PLACE_BYTES > KEY_BYTES_MAX) return;
  copyWords(words, at, (prefix + 3) >> 2, line, 0);
  copyBytes(store.page(member), store.valueAt(member), 0, groupBytes, line, writeText(LINE, line, prefix));
  copyBytes(words, at, length - PLACE_BYTES, PLACE_BYTES, line, placeAt);
  const own = find(records.store, line, placeAt + PLACE_BYTES);
  const isFirst = own !== 0 && own === firstInLine(records, placeAt);
  records.forget(member, records.hashOf(member), CHANGE_DELETE);
  if (own !== 0) records.forget(own, records.hashOf(own), CHANGE_DELETE);
  const next = isFirst ? firstInLine(records, placeAt) : 0;
  if (next !== 0) release(records, prefix, next);
}

/** Deletes the `from/` entry at the address `from`, and the owner entry of the `job/` key at `words[at]`. */
function leaveOwner(records: KvRecords, from: number, words: Int32Array, at: number, length: number): void {
  const { store } = records;
  if (store.valueLength(from) !== 4 || 4 * PARKED_WORDS + length > KEY_BYTES_MAX) return;
  copyWords(PARKED_PREFIX, 0, PARKED_WORDS - 1, line, 0);
  // Any other first byte would name a key that is really parked.
  line[PARKED_WORDS - 1] = store.page(from)[store.valueAt(from)] & ~0xff;
  copyWords(words, at, (length + 3) >> 2, line, PARKED_WORDS);
  const entry = find(store, line, 4 * PARKED_WORDS + length);
  records.forget(from, records.hashOf(from), CHANGE_DELETE);
  if (entry !== 0) records.forget(entry, records.hashOf(entry), CHANGE_DELETE);
}

/** Gives the job whose `line/` entry is at `block` a `wait/` key. */
function release(records: KvRecords, prefix: number, block: number): void {
  const { store } = records;
  const page = store.page(block);
  const member = find(records.store, sibling, writeSibling(prefix, GROUP, page, keyAt(block), store.keyLength(block)));
  if (member === 0) return;
  const length = writeSibling(prefix, WAIT, page, keyAt(block), store.keyLength(block));
  const from = groupBytesOf(records, member);
  const hash = store.hash(sibling, 0, length);
  const valueLength = store.valueLength(member) - from;
  const waiting = records.prepare(sibling, 0, length, hash, valueLength);
  const target = store.page(waiting);
  const to = store.valueAt(waiting);
  if (valueLength > 0) target[to + ((valueLength - 1) >> 2)] = 0;
  for (let i = 0; i < valueLength; i++)
    setByte(target, to, i, byteAt(store.page(member), store.valueAt(member), from + i));
  records.remember(waiting);
}

/** Returns the first entry whose key has the first `length` bytes of `line` and then a place, or 0. */
function firstInLine({ store }: KvRecords, length: number): number {
  store.seekKey(line, 0, length);
  const { block } = store.keys;
  if (block === 0 || store.keyLength(block) !== length + PLACE_BYTES) return 0;
  return areEqual(store.page(block), keyAt(block), line, 0, length) ? block : 0;
}

/** Returns the length of the group in a `group/` entry, with its zero byte, or 0 if there is no such byte. */
function groupBytesOf({ store }: KvRecords, block: number): number {
  const page = store.page(block);
  const at = store.valueAt(block);
  for (let i = 0; i < store.valueLength(block); i++) if (byteAt(page, at, i) === 0) return i + 1;
  return 0;
}

/** Puts `kind` and the place at the end of the given key behind the prefix of `sibling`, and returns its length. */
function writeSibling(prefix: number, kind: string, words: Int32Array, at: number, length: number): number {
  return copyBytes(words, at, length - PLACE_BYTES, PLACE_BYTES, sibling, writeText(kind, sibling, prefix));
}

export function find(store: KvHashTable, key: Int32Array, length: number): number {
  return store.find(key, 0, length, store.hash(key, 0, length));
}

export function writeText(text: string, key: Int32Array, to: number): number {
  for (let i = 0; i < text.length; i++) setByte(key, 0, to + i, text.charCodeAt(i));
  return to + text.length;
}

export function copyBytes(
  words: Int32Array,
  at: number,
  from: number,
  count: number,
  key: Int32Array,
  to: number,
): number {
  for (let i = 0; i < count; i++) setByte(key, 0, to + i, byteAt(words, at, from + i));
  return to + count;
}
