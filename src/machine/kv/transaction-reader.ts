/**
 * Walks over the checks and operations of a command of several: layout in machine/kv/protocol/layout. One object is set to one item after the other, so that
 * nothing is allocated.
 *
 * @hot
 */

import type { Command } from '../../api/state-machine.ts';
import { fromWords } from '../../base/bits.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import {
  ATOMIC_HEADER_BYTES,
  CHECK_EQUALS,
  CHECK_REVISION,
  ITEM_CLEAR,
  ITEM_HEADER_BYTES,
  ITEM_PUT,
  ITEM_TAKE,
  TTL_KEPT,
} from './protocol/layout.ts';

/** A time to live beyond it is longer than anybody waits, and its sum with log time would lose digits. */
const TTL_MAX = 2 ** 52;

export class TransactionReader {
  words: Int32Array = new Int32Array(0);
  checks = 0;
  /** Operations of the first branch, and of the other one. */
  operations = 0;
  others = 0;
  kind = 0;
  keyAt = 0;
  keyLength = 0;
  valueAt = 0;
  valueLength = 0;
  operand = 0;
  ttl = 0;
  /** Words of the command, and where the next item begins. */
  #start = 0;
  #end = 0;
  #next = 0;

  /** Looks at a whole command; false where it is malformed. */
  open(command: Command): boolean {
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
    for (let i = 0; i < this.checks; i++) if (!this.next() || this.kind < CHECK_REVISION) return false;
    for (let i = 0; i < this.operations + this.others; i++) if (!this.next() || this.kind > ITEM_TAKE) return false;
    return this.#next === this.#end;
  }

  rewind(): void {
    this.#next = this.#start;
  }

  /** Passes over so many items. */
  skip(count: number): void {
    for (let i = 0; i < count; i++) this.next();
  }

  /** Goes to the next item; false where it is malformed. */
  next(): boolean {
    const at = this.#next;
    if (at + ITEM_HEADER_BYTES / 4 > this.#end) return false;
    const words = this.words;
    this.kind = words[at] & 0xff;
    this.keyLength = words[at] >>> 8;
    this.valueLength = words[at + 1];
    this.operand = fromWords(words[at + 2], words[at + 3]);
    this.ttl = fromWords(words[at + 4], words[at + 5]);
    if (this.keyLength > KEY_BYTES_MAX || !isCount(this.valueLength, 4 * (this.#end - at))) return false;
    this.keyAt = at + ITEM_HEADER_BYTES / 4;
    this.valueAt = this.keyAt + ((this.keyLength + 3) >> 2);
    this.#next = this.valueAt + ((this.valueLength + 3) >> 2);
    if (this.#next > this.#end || !this.#isKnown()) return false;
    // A range begins before the first key where no key is said.
    return this.keyLength > 0 || this.kind === ITEM_CLEAR;
  }

  #isKnown(): boolean {
    const isKind =
      (this.kind >= ITEM_PUT && this.kind <= ITEM_TAKE) || (this.kind >= CHECK_REVISION && this.kind <= CHECK_EQUALS);
    if (this.kind === ITEM_TAKE && (this.operand < 0 || this.ttl <= 0)) return false;
    return isKind && Number.isSafeInteger(this.operand) && this.ttl >= TTL_KEPT && this.ttl <= TTL_MAX;
  }
}

function isCount(value: number, most: number): boolean {
  return value >= 0 && value <= most;
}
