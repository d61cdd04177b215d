/**
 * Iterates over the checks and operations of an ATOMIC command (wire/kv/layout). The reader's fields
 * describe the current item, so that nothing is allocated.
 * @hot
 */

import { fromWords } from '../../base/bits.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { JOB_GROUPS_FROM } from '../../base/rules.ts';
import { isReadingKind } from '../../wire/kv/encode.ts';
import {
  ATOMIC_HEADER_BYTES,
  CHECK_EMPTY,
  CHECK_EQUALS,
  CHECK_GROUPS,
  CHECK_NOT,
  CHECK_REVISION,
  ITEM_APPEND,
  ITEM_CLAIM,
  ITEM_CLEAR,
  ITEM_CLOCK,
  ITEM_COPY,
  ITEM_FIRST,
  ITEM_GUARD,
  ITEM_HEADER_BYTES,
  ITEM_LAST,
  ITEM_MOVE,
  ITEM_PUT,
  ITEM_SLICE,
  ITEM_SPLICE,
  ITEM_STAMP,
  ITEM_TAKE,
  SEQUENCE_BYTES,
  TTL_KEPT,
} from '../../wire/kv/layout.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import { hashKey } from './block.ts';

/** The longest TTL in milliseconds. A longer one could lose precision when it is added to the log time. */
export const TTL_MAX = 2 ** 52;
/**
 * An operation code that was never assigned. In a transaction, kv protocol version 2 accepts this code and produces no
 * result for it, while version 3 rejects it.
 */
const UNUSED_KIND = 4;

export class TransactionReader {
  words: Int32Array = new Int32Array(0);
  checks = 0;
  /**
   * `operations` is the number of operations to apply if all checks pass. `others` is the number to apply if a check
   * fails.
   */
  operations = 0;
  others = 0;
  /**
   * The ITEM_* or CHECK_* code of the current operation or check. Its flag bits are split off into `isGuard` and
   * `isNegated`.
   */
  kind = 0;
  isGuard = false;
  isNegated = false;
  #hasVersion3 = false;
  keyAt = 0;
  keyLength = 0;
  valueAt = 0;
  valueLength = 0;
  operand = 0;
  ttl = 0;
  /**
   * Indexes into `words`: the transaction's first check or operation (`#start`), the end of the transaction (`#end`),
   * and the next check or operation to read (`#next`).
   */
  #start = 0;
  #end = 0;
  #next = 0;

  /**
   * Starts reading a transaction, and returns false if any part of it is malformed. `hasVersion3` allows the checks and
   * operations of kv protocol version 3, and `isQuery` forbids operations that write.
   */
  open(command: HostedCommand, hasVersion3 = false, isQuery = false): boolean {
    this.#hasVersion3 = hasVersion3;
    if (command.length < ATOMIC_HEADER_BYTES) return false;
    const word = command.offset >> 2;
    this.words = command.words;
    this.checks = command.words[word + 1];
    this.operations = command.words[word + 2];
    this.others = command.words[word + 3];
    this.#start = word + ATOMIC_HEADER_BYTES / 4;
    this.#end = word + (command.length >> 2);
    const most = command.length;
    if ((command.length & 3) !== 0 || !isCount(this.checks, most)) return false;
    if (!isCount(this.operations, most) || !isCount(this.others, most)) return false;
    this.rewind();
    for (let i = 0; i < this.checks + this.operations + this.others; i++) {
      if (!this.next() || (isQuery && !isReadingKind(this.kind))) return false;
      if (this.kind === ITEM_SLICE && !isQuery) return false;
      if (this.kind === CHECK_GROUPS && command.rules < JOB_GROUPS_FROM) return false;
      if ((this.#isCheck() && !this.isGuard) !== i < this.checks) return false;
    }
    return this.#next === this.#end;
  }

  rewind(): void {
    this.#next = this.#start;
  }

  /** Skips `count` items of a transaction that `open` has accepted. */
  skip(count: number): void {
    for (let i = 0; i < count; i++) this.#next = itemEnd(this.words, this.#next);
  }

  /** Hashes the keys of its next `count` items, without advancing. */
  hashNext(hashes: Int32Array, count: number): void {
    const { words } = this;
    for (let i = 0, at = this.#next; i < count; i++, at = itemEnd(words, at))
      hashes[i] = hashKey(words, at + ITEM_HEADER_BYTES / 4, words[at] >>> 8);
  }

  /** Advances to the transaction's next check or operation. Returns false if that item is malformed. */
  next(): boolean {
    const at = this.#next;
    if (at + ITEM_HEADER_BYTES / 4 > this.#end) return false;
    const words = this.words;
    this.kind = words[at] & (ITEM_GUARD - 1);
    this.isGuard = (words[at] & ITEM_GUARD) !== 0;
    this.isNegated = (words[at] & CHECK_NOT) !== 0;
    this.keyLength = words[at] >>> 8;
    this.valueLength = words[at + 1];
    this.operand = fromWords(words[at + 2], words[at + 3]);
    this.ttl = fromWords(words[at + 4], words[at + 5]);
    if (this.keyLength > KEY_BYTES_MAX || !isCount(this.valueLength, 4 * (this.#end - at))) return false;
    this.keyAt = at + ITEM_HEADER_BYTES / 4;
    this.valueAt = this.keyAt + ((this.keyLength + 3) >> 2);
    this.#next = this.valueAt + ((this.valueLength + 3) >> 2);
    if (this.#next > this.#end || !this.#isKnown()) return false;
    return this.keyLength > 0 || this.hasRange || this.kind === ITEM_CLOCK;
  }

  /**
   * True if the current check or operation works on a key range. Its key field then holds the lower bound, and its
   * value field holds the upper bound.
   */
  get hasRange(): boolean {
    const { kind } = this;
    return kind === ITEM_CLEAR || kind === CHECK_EMPTY || kind === ITEM_FIRST || kind === ITEM_LAST;
  }

  #isCheck(): boolean {
    return this.kind >= CHECK_REVISION && this.kind <= CHECK_GROUPS;
  }

  #isKnown(): boolean {
    const { kind, operand, ttl } = this;
    const hasFlags = this.isGuard || this.isNegated;
    if (!Number.isSafeInteger(operand) || !Number.isSafeInteger(ttl) || ttl > TTL_MAX) return false;
    if (kind === ITEM_TAKE && (operand < 0 || ttl <= 0)) return false;
    const isOld = (kind >= ITEM_PUT && kind <= ITEM_TAKE) || (kind >= CHECK_REVISION && kind <= CHECK_EQUALS);
    if (!this.#hasVersion3) return isOld && !hasFlags && ttl >= TTL_KEPT;
    if (this.#isCheck()) return true;
    if (hasFlags || kind === UNUSED_KIND) return false;
    if (kind === ITEM_APPEND) return this.keyLength + SEQUENCE_BYTES <= KEY_BYTES_MAX;
    if (kind === ITEM_STAMP) return isCount(operand, this.valueLength - SEQUENCE_BYTES) && ttl === 0;
    if (kind === ITEM_CLAIM) return ttl > 0;
    if (kind === ITEM_SPLICE) return operand >= -1;
    if (kind === ITEM_CLOCK) return isCount(operand, TTL_MAX);
    if (kind === ITEM_COPY || kind === ITEM_MOVE) return this.valueLength > 0 && this.valueLength <= KEY_BYTES_MAX;
    return isOld || kind === ITEM_SLICE || (kind >= ITEM_APPEND && kind <= ITEM_CLOCK);
  }
}

function itemEnd(words: Int32Array, at: number): number {
  return at + ITEM_HEADER_BYTES / 4 + (((words[at] >>> 8) + 3) >> 2) + ((words[at + 1] + 3) >> 2);
}

function isCount(value: number, most: number): boolean {
  return value >= 0 && value <= most;
}
