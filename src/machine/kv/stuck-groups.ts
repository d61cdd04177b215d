/**
 * Counts the groups of jobs that are stuck: their first job has failed, or has had ATTEMPTS_DEFAULT attempts. The count is
 * not a part of the state, so it also covers the jobs that earlier releases have stored, and needs no room in a full state.
 *
 * A sweep visits the first `line/` key of each group (store/recipes/queue describes the keys), a few in each call.
 * @hot
 */
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { PARKED_DELAYED, PARKED_TAKEN } from '../../wire/kv/layout.ts';
import { ATTEMPTS_DEFAULT } from '../../wire/kv/queue-jobs.ts';
import { areEqual, byteAt, copyWords, setByte } from './block.ts';
import { type KvHashTable, keyAt } from './hash-table.ts';
import { copyBytes, find, PLACE_BYTES, QUEUES, QUEUES_BYTES, writeText } from './job-groups.ts';
import { type KvRecords, PARKED_PREFIX, PARKED_WORDS } from './records.ts';

const LINE = 'line/';
const ZERO = '0'.charCodeAt(0);
const KEY_WORDS = KEY_BYTES_MAX / 4 + 4;
/** A job's key, and the same behind the prefix of a parked key. All shards of a thread share them. */
const plain = new Int32Array(KEY_WORDS);
const parked = new Int32Array(PARKED_WORDS + KEY_WORDS);
copyWords(PARKED_PREFIX, 0, PARKED_PREFIX.length, parked, 0);

export class StuckGroups {
  /** The key at which the sweep continues. Its length is 0 between two sweeps. */
  readonly #position = new Int32Array(KEY_WORDS);
  #length = 0;
  /** The store's revision when the latest sweep began. */
  readonly #revision = Float64Array.of(-1);
  #found = 0;
  #count = 0;

  /** Visits up to `limit` groups or queues, and returns the number of stuck groups that is known so far. */
  sweep({ store, revision }: KvRecords, limit: number): number {
    if (this.#length === 0) {
      if (revision[0] === this.#revision[0]) return this.#count;
      this.#revision[0] = revision[0];
      copyWords(QUEUES, 0, QUEUES.length, this.#position, 0);
      this.#length = QUEUES_BYTES;
      this.#found = 0;
    }
    for (let i = 0; i < limit && this.#length > 0; i++) this.#length = this.#visit(store);
    if (this.#length === 0 || this.#found > this.#count) this.#count = this.#found;
    return this.#count;
  }

  /** True unless a whole sweep has seen the store's present revision. */
  isBehind({ revision }: KvRecords): boolean {
    return this.#length > 0 || revision[0] !== this.#revision[0];
  }

  /** Examines the next key, moves the position on, and returns its length, or 0 after the last queue. */
  #visit(store: KvHashTable): number {
    const key = this.#position;
    store.seekKey(key, 0, this.#length);
    const { block } = store.keys;
    const length = block === 0 ? 0 : store.keyLength(block);
    if (length <= QUEUES_BYTES || !areEqual(store.page(block), keyAt(block), QUEUES, 0, QUEUES_BYTES)) return 0;
    copyWords(store.page(block), keyAt(block), (length + 3) >> 2, key, 0);
    let prefix = QUEUES_BYTES + 1;
    while (prefix < length && byteAt(key, 0, prefix) !== 0) prefix += 1;
    prefix += 1;
    if (byteAt(key, 0, QUEUES_BYTES) !== 0 || prefix + LINE.length > KEY_BYTES_MAX) return 0;
    // Only a raw command can write a key without the end of a queue's name, or a `line/` key without a group.
    if (prefix > length) return endWith(key, length, 0);
    const order = compareWithLine(key, prefix, length);
    if (order < 0) return endWith(key, writeText(LINE, key, prefix), 0);
    const groupEnd = length - PLACE_BYTES - 1;
    if (order > 0 || groupEnd < prefix || byteAt(key, 0, groupEnd) !== 0) return endWith(key, prefix - 1, 1);
    if (isStuck(store, key, prefix, length)) this.#found += 1;
    return endWith(key, groupEnd, 1);
  }
}

/** Makes `byte`, at the index `at`, the last byte of the key, and returns the key's length. */
function endWith(key: Int32Array, at: number, byte: number): number {
  setByte(key, 0, at, byte);
  return at + 1;
}

/** Compares the part of a key after the queue's prefix with the keys that begin with LINE. */
function compareWithLine(key: Int32Array, prefix: number, length: number): number {
  for (let i = 0; i < LINE.length; i++) {
    const order = prefix + i < length ? byteAt(key, 0, prefix + i) - LINE.charCodeAt(i) : -1;
    if (order !== 0) return order;
  }
  return 0;
}

/** `line` is the `line/` key of a group's first job. */
function isStuck(store: KvHashTable, line: Int32Array, prefix: number, length: number): boolean {
  copyWords(line, 0, (prefix + 3) >> 2, plain, 0);
  const placeAt = length - PLACE_BYTES;
  const failedLength = copyBytes(line, 0, placeAt, PLACE_BYTES, plain, writeText('failed/', plain, prefix));
  if (find(store, plain, failedLength) !== 0) return true;
  const waitLength = copyBytes(line, 0, placeAt, PLACE_BYTES, plain, writeText('wait/', plain, prefix));
  copyWords(plain, 0, (waitLength + 3) >> 2, parked, PARKED_WORDS);
  const block =
    find(store, plain, waitLength) ||
    findParked(store, PARKED_DELAYED, waitLength) ||
    findParked(store, PARKED_TAKEN, waitLength);
  return block !== 0 && attemptOf(store, block) >= ATTEMPTS_DEFAULT;
}

function findParked(store: KvHashTable, tag: number, length: number): number {
  parked[PARKED_WORDS - 1] = tag;
  return find(store, parked, 4 * PARKED_WORDS + length);
}

/** Returns the number before the closing brace of a `wait/` value, or its last nine digits. */
function attemptOf(store: KvHashTable, block: number): number {
  let attempt = 0;
  for (let i = store.valueLength(block) - 2, unit = 1; i >= 0 && unit < 1e9; i--, unit *= 10) {
    const digit = byteAt(store.page(block), store.valueAt(block), i) - ZERO;
    if (digit < 0 || digit > 9) break;
    attempt += unit * digit;
  }
  return attempt;
}
