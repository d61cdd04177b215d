/**
 * One command of several operations on the keys of an upgraded kv machine: checks, then one of two branches (machine/kv/protocol/layout).
 * Three passes, because nothing can be taken back:
 *
 *   all checks ─▶ which branch ─▶ are all its numbers numbers? ─▶ its operations, under one revision
 *
 * @hot
 */
import type { Command, Reply } from '../../api/state-machine.ts';
import { ARENA_PAGE_MASK } from './arena.ts';
import { BLOCK_HEADER_WORDS, compareKeys, lastWord } from './block.ts';
import { DECIMAL_WORDS, readDecimal, writeDecimal } from './decimal.ts';
import {
  CHANGE_DELETE,
  CHECK_PRESENT,
  CHECK_REVISION,
  EXPIRIES_MAX,
  ITEM_CLEAR,
  ITEM_DELETE,
  ITEM_GET,
  ITEM_INCREMENT,
  ITEM_PUT,
  ITEM_RESULT_BYTES,
  ITEM_TAKE,
  ITEM_TOUCH,
  TTL_KEPT,
} from './protocol/layout.ts';
import {
  KV_CONFLICT,
  KV_MALFORMED,
  KV_NOT_A_NUMBER,
  KV_NOT_FOUND,
  KV_OK,
  KV_REPLY_BYTES,
} from './protocol/single-key.ts';
import type { KvRecords } from './records.ts';
import { TransactionReader } from './transaction-reader.ts';

const US_PER_MS = 1000;

export class KvTransaction {
  readonly #records: KvRecords;
  readonly #items = new TransactionReader();
  readonly #decimal = new Int32Array(DECIMAL_WORDS);
  #reply: Reply | undefined;
  #logTimeMs = 0;
  #hash = 0;
  #hasChanged = false;
  /** The value that `put` writes. */
  #words: Int32Array = this.#decimal;
  #at = 0;
  #length = 0;

  constructor(records: KvRecords) {
    this.#records = records;
  }

  apply(command: Command, reply: Reply): void {
    const items = this.#items;
    const words = reply.words;
    const word = reply.offset >> 2;
    this.#reply = reply;
    this.#logTimeMs = command.logTimeMs;
    this.#hasChanged = false;
    reply.length = KV_REPLY_BYTES;
    if (!items.open(command)) {
      this.#records.writeHead(words, word, KV_MALFORMED, 0);
      return;
    }
    const failed = this.#check();
    const skipped = failed > 0 ? items.operations : 0;
    const count = failed > 0 ? items.others : items.operations;
    if (!this.#areNumbers(skipped, count)) {
      reply.length = KV_REPLY_BYTES;
      this.#records.writeHead(words, word, KV_NOT_A_NUMBER, this.#records.revision[0]);
      return;
    }
    this.#rewind(skipped);
    for (let i = 0; i < count; i++) {
      items.next();
      this.#operate();
    }
    this.#records.writeHead(words, word, failed > 0 ? KV_CONFLICT : KV_OK, this.#records.revision[0]);
    words[word + 1] = failed;
  }

  /** To the operations of a branch. */
  #rewind(skipped: number): void {
    this.#items.rewind();
    this.#items.skip(this.#items.checks + skipped);
  }

  /** Block of the item's key, or 0. */
  #find(): number {
    const { words, keyAt, keyLength } = this.#items;
    this.#hash = this.#records.store.hash(words, keyAt, keyLength);
    return this.#records.live(words, keyAt, keyLength, this.#hash, this.#logTimeMs);
  }

  /** Notes the places of the checks that do not hold; returns how many. */
  #check(): number {
    const items = this.#items;
    const reply = this.#reply as Reply;
    let failed = 0;
    items.rewind();
    for (let i = 0; i < items.checks; i++) {
      items.next();
      if (this.#holds(this.#find())) continue;
      failed += 1;
      if (reply.length + 4 <= reply.capacity) reply.words[(reply.offset + reply.length) >> 2] = i;
      reply.length += 4;
    }
    return failed;
  }

  #holds(block: number): boolean {
    const items = this.#items;
    const store = this.#records.store;
    if (items.kind === CHECK_REVISION) return (block === 0 ? 0 : store.revision(block)) === items.operand;
    if (block === 0 || items.kind === CHECK_PRESENT) return block !== 0;
    const length = store.valueLength(block);
    if (length !== items.valueLength) return false;
    const own = store.page(block);
    const at = store.valueAt(block);
    const whole = length >> 2;
    for (let i = 0; i < whole; i++) if (own[at + i] !== items.words[items.valueAt + i]) return false;
    const rest = length & 3;
    return rest === 0 || lastWord(own[at + whole] ^ items.words[items.valueAt + whole], rest) === 0;
  }

  /** True where everything that is added to is a number, and so is the sum. */
  #areNumbers(skipped: number, count: number): boolean {
    this.#rewind(skipped);
    for (let i = 0; i < count; i++) {
      this.#items.next();
      const { kind, operand } = this.#items;
      if (kind === ITEM_CLEAR) continue;
      const block = this.#find();
      if (kind === ITEM_INCREMENT && !Number.isSafeInteger(this.#numberOf(block) + operand)) return false;
      if (kind === ITEM_TAKE && !Number.isSafeInteger(this.#numberOf(block))) return false;
    }
    return true;
  }

  #numberOf(block: number): number {
    const store = this.#records.store;
    return block === 0 ? 0 : readDecimal(store.page(block), store.valueAt(block), store.valueLength(block));
  }

  #operate(): void {
    const items = this.#items;
    if (items.kind === ITEM_CLEAR) {
      this.#clear();
      return;
    }
    const block = this.#find();
    switch (items.kind) {
      case ITEM_PUT:
        this.#value(items.words, items.valueAt, items.valueLength);
        this.#answer(KV_OK, this.#put(block, items.ttl), false);
        break;
      case ITEM_GET:
        this.#answer(block === 0 ? KV_NOT_FOUND : KV_OK, block, true);
        break;
      case ITEM_DELETE:
        this.#answer(block === 0 ? KV_NOT_FOUND : KV_OK, block, false);
        if (block !== 0) this.#remove(block, this.#hash);
        break;
      case ITEM_INCREMENT:
        this.#increment(block);
        break;
      case ITEM_TOUCH:
        this.#touch(block);
        break;
      case ITEM_TAKE:
        this.#take(block);
        break;
    }
  }

  #value(words: Int32Array, at: number, length: number): void {
    this.#words = words;
    this.#at = at;
    this.#length = length;
  }

  #number(number: number): void {
    this.#value(this.#decimal, 0, writeDecimal(number, this.#decimal, 0));
  }

  /** All changes of a command have one revision. */
  #change(): number {
    if (!this.#hasChanged) this.#records.revision[0] = this.#records.revision[0] + 1;
    this.#hasChanged = true;
    return this.#records.revision[0];
  }

  /** Writes the value that was set; returns the block. */
  #put(found: number, ttl: number): number {
    const { words, keyAt, keyLength } = this.#items;
    const store = this.#records.store;
    let block =
      found === 0
        ? store.insert(words, keyAt, keyLength, this.#hash, this.#length)
        : store.resize(found, this.#hash, this.#length);
    store.setRevision(block, this.#change());
    const own = store.page(block);
    const to = store.valueAt(block);
    const count = (this.#length + 3) >> 2;
    for (let i = 0; i < count; i++) own[to + i] = this.#words[this.#at + i];
    if (ttl !== TTL_KEPT) block = store.setExpiry(block, this.#hash, ttl > 0 ? this.#logTimeMs + ttl : 0);
    this.#records.remember(block);
    return block;
  }

  #remove(block: number, hash: number): void {
    this.#change();
    this.#records.forget(block, hash, CHANGE_DELETE);
  }

  /** By what stands there now: a number that this very command made something else of stays what it is. */
  #increment(block: number): void {
    const sum = this.#numberOf(block) + this.#items.operand;
    if (!Number.isSafeInteger(sum)) {
      this.#answer(KV_NOT_A_NUMBER, block, false);
      return;
    }
    this.#number(sum);
    this.#answer(KV_OK, this.#put(block, block === 0 ? this.#items.ttl : TTL_KEPT), true);
  }

  #touch(block: number): void {
    const { operand, ttl } = this.#items;
    const store = this.#records.store;
    if (block === 0) {
      this.#answer(KV_NOT_FOUND, 0, false);
      return;
    }
    if (operand !== 0 && store.revision(block) !== operand) {
      this.#answer(KV_CONFLICT, block, false);
      return;
    }
    const moved = ttl === TTL_KEPT ? block : store.setExpiry(block, this.#hash, ttl > 0 ? this.#logTimeMs + ttl : 0);
    this.#answer(KV_OK, moved, false);
  }

  #take(block: number): void {
    const { operand, ttl } = this.#items;
    const nowUs = US_PER_MS * this.#logTimeMs;
    const number = this.#numberOf(block);
    if (Number.isNaN(number)) {
      this.#answer(KV_NOT_A_NUMBER, block, false);
      return;
    }
    const full = (number > nowUs ? number : nowUs) + operand;
    const isThere = full - nowUs <= ttl;
    let revision = 0;
    if (isThere && operand > 0) {
      this.#number(full);
      const taken = this.#put(block, Math.ceil(full / US_PER_MS) - this.#logTimeMs);
      revision = this.#records.store.revision(taken);
    }
    this.#number(full - nowUs);
    this.#write(isThere ? KV_OK : KV_NOT_FOUND, revision);
  }

  /** Deletes the keys of a range, some at once, and says where to go on. */
  #clear(): void {
    const { words, keyAt, keyLength, valueAt, valueLength, operand } = this.#items;
    const store = this.#records.store;
    const most = operand > 0 && operand < EXPIRIES_MAX ? operand : EXPIRIES_MAX;
    let count = 0;
    store.seekKey(words, keyAt, keyLength);
    let block = store.keys.block;
    for (; block !== 0 && this.#isBefore(block, words, valueAt, valueLength); block = store.keys.block) {
      if (count === most) break;
      this.#remove(block, this.#records.hashOf(block));
      count += 1;
    }
    this.#value(words, 0, 0);
    if (block !== 0 && this.#isBefore(block, words, valueAt, valueLength))
      this.#value(store.page(block), (block & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS, store.keyLength(block));
    this.#write(KV_OK, count);
  }

  #isBefore(block: number, words: Int32Array, at: number, length: number): boolean {
    if (length === 0) return true;
    const store = this.#records.store;
    const key = (block & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS;
    return compareKeys(words, at, length, store.page(block), key, store.keyLength(block)) > 0;
  }

  /** The result of an operation on a key: its revision, and its value where that was asked for. */
  #answer(status: number, block: number, hasValue: boolean): void {
    const store = this.#records.store;
    this.#value(this.#decimal, 0, 0);
    if (hasValue && block !== 0) this.#value(store.page(block), store.valueAt(block), store.valueLength(block));
    this.#write(status, block === 0 ? 0 : store.revision(block));
  }

  #write(status: number, revision: number): void {
    const reply = this.#reply as Reply;
    const count = (this.#length + 3) >> 2;
    const size = ITEM_RESULT_BYTES + 4 * count;
    if (reply.length + size <= reply.capacity) {
      const { words } = reply;
      const word = (reply.offset + reply.length) >> 2;
      this.#records.writeHead(words, word, status, revision);
      words[word + 1] = this.#length;
      for (let i = 0; i < count; i++) words[word + ITEM_RESULT_BYTES / 4 + i] = this.#words[this.#at + i];
      const rest = this.#length & 3;
      if (rest > 0) words[word + 3 + count] = lastWord(words[word + 3 + count], rest);
    }
    reply.length += size;
  }
}
