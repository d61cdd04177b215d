/**
 * Stores the replies of commands that may arrive twice (ONCE, IDEMPOTENT and RUN in wire/kv/layout). From
 * ID_LOG_FROM on, the reply for an id is appended to the log of ids. Any other is stored under a reserved key with an
 * expiry. Storing it takes a new revision, because snapshots use revisions to recognize later changes, but it is not added
 * to the change history. The stored values are:
 *
 *   ONCE        reply, or its first 16 bytes if it is too long
 *   IDEMPOTENT  FINGERPRINTED | fingerprint ×2 | reply, or KV_REPLY_EVICTED | status | revision ×2
 *               From RULES_07 on, ROUTED_ID | routing hash replace FINGERPRINTED if the command has a hash.
 *   RUN         number ×2 | reply, or a reply header with KV_REPLY_EVICTED
 *
 * @hot
 */

import type { Command, Reply } from '../../api/state-machine.ts';
import { align, fromWords } from '../../base/bits.ts';
import { ID_LOG_FROM, ROUTED_IDS_FROM } from '../../base/rules.ts';
import {
  IDEMPOTENT_HEADER_BYTES,
  KV_EXPIRED,
  KV_ID_REUSED,
  KV_IDEMPOTENT,
  KV_REPLY_EVICTED,
  KV_SKIPPED,
  ONCE_ID_BYTES,
  ONCE_REPLY_BYTES_MAX,
  RESERVED_BYTES,
  ROUTED_ID,
  RUN_CHAINED,
  RUN_HEADER_BYTES,
} from '../../wire/kv/layout.ts';
import { LOGGED_ID_AT, LOGGED_TAG_AT } from '../../wire/kv/logged-ids.ts';
import { reservedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_ID, RESERVED_RUN } from '../../wire/kv/reserved-kinds.ts';
import { KV_CONFLICT, KV_MALFORMED, KV_OK, KV_REPLY_BYTES } from '../../wire/kv/single-key.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import { copyWords } from './block.ts';
import { newIdKey } from './id-log.ts';
import type { KvRecords } from './records.ts';

const ID_WORD = RESERVED_BYTES / 4;
/**
 * The first word of a stored reply that is preceded by a fingerprint (a hash of the request, which detects a reused
 * idempotency key). No kv reply starts with this value, so such records cannot be mistaken for plain replies.
 */
const FINGERPRINTED = 0x80;
const FINGERPRINTED_WORDS = 3;
const ROUTED_WORDS = 4;
const NUMBER_WORDS = 2;
/** The key of the current command's id in the log. Commands with an id do not nest. */
const loggedKey = newIdKey();

const isEvicted = (reply: Reply): boolean => reply.length > ONCE_REPLY_BYTES_MAX || reply.length > reply.capacity;
const keptLength = (reply: Reply): number => (isEvicted(reply) ? KV_REPLY_BYTES : reply.length);

/** Returns the length of a record's header from its first word. The header ends with the fingerprint. */
function headWordsOf(first: number): number {
  return first === ROUTED_ID ? ROUTED_WORDS : first === FINGERPRINTED ? FINGERPRINTED_WORDS : 0;
}

export class IdempotencyTable {
  readonly #records: KvRecords;
  /**
   * Buffers for the reserved key under which the current command's reply is stored: `#key` for a ONCE or IDEMPOTENT
   * command, and `#runKey` for a RUN command.
   */
  readonly #key: Int32Array;
  readonly #runKey: Int32Array;
  /**
   * The header to store in front of the current command's reply. `#head` holds the request fingerprint of an IDEMPOTENT
   * command, and `#number` holds the sequence number of a RUN command. A ONCE command has no header, which `#head[0]
   * === 0` indicates.
   */
  readonly #head = new Int32Array(ROUTED_WORDS);
  readonly #number = new Int32Array(NUMBER_WORDS);
  #runExpiryMs = 0;

  constructor(records: KvRecords) {
    this.#records = records;
    this.#key = new Int32Array(reservedKey(RESERVED_ID, ONCE_ID_BYTES).buffer);
    this.#runKey = new Int32Array(reservedKey(RESERVED_RUN, ONCE_ID_BYTES + 4).buffer);
  }

  /**
   * If a ONCE or IDEMPOTENT command's idempotency key was seen before, writes the stored reply (or KV_ID_REUSED if the
   * request differs) and returns true. Returns false if the key is new.
   */
  find({ words, offset, logTimeMs, rules }: HostedCommand, reply: Reply, isQuery = false): boolean {
    const word = offset >> 2;
    const head = this.#head;
    copyWords(words, word + 2, ONCE_ID_BYTES / 4, this.#key, ID_WORD);
    copyWords(words, word + 2, ONCE_ID_BYTES / 4, loggedKey, LOGGED_ID_AT / 4);
    const isRouted = rules >= ROUTED_IDS_FROM && words[word + 1] !== 0;
    head[0] = (words[word] & 0xff) !== KV_IDEMPOTENT ? 0 : isRouted ? ROUTED_ID : FINGERPRINTED;
    head[1] = words[word + 1];
    if (head[0] !== 0) copyWords(words, word + 6, 2, head, headWordsOf(head[0]) - 2);
    const { store, version } = this.#records;
    let block = this.#records.findId(loggedKey, LOGGED_TAG_AT, logTimeMs);
    if (block === 0 && store.recordCount > 0) block = this.#live(this.#key, logTimeMs, isQuery);
    if (block === 0) return false;
    const page = store.page(block);
    const at = store.valueAt(block);
    const marked = version >= 3 ? headWordsOf(page[at]) : 0;
    const skipped = store.valueLength(block) >= 4 * marked ? marked : 0;
    const end = at + skipped;
    if (skipped > 0 && head[0] !== 0 && (page[end - 2] !== words[word + 6] || page[end - 1] !== words[word + 7]))
      this.#refuse(reply, KV_ID_REUSED, 0);
    else this.#replay(block, skipped, reply);
    return true;
  }

  /** Answers a well-formed IDEMPOTENT or RUN command that was sent as a query (wire/kv/id-lookup). */
  lookUp(query: HostedCommand, reply: Reply): void {
    const isRun = query.bytes[query.offset] !== KV_IDEMPOTENT;
    if (!(isRun ? this.#findAll(query, reply) : this.find(query, reply, true))) this.#refuse(reply, KV_MALFORMED, 0);
  }

  /** Writes the reply of a run. Returns false unless all its commands are repetitions, and their replies fit. */
  #findAll(run: HostedCommand, reply: Reply): boolean {
    const { offset, capacity, words } = reply;
    const count = run.words[(run.offset >> 2) + 1];
    let found = 0;
    let used = KV_REPLY_BYTES;
    for (let next = run.offset + RUN_HEADER_BYTES; found < count; found++) {
      run.length = run.words[next >> 2];
      run.offset = next + 4;
      next += 4 + align(run.length, 4);
      reply.offset = offset + used + 4;
      reply.capacity = capacity - used - 4;
      const hasId = run.length > IDEMPOTENT_HEADER_BYTES && run.bytes[run.offset] === KV_IDEMPOTENT;
      if (!hasId || reply.capacity < KV_REPLY_BYTES || !this.find(run, reply, true)) break;
      if (reply.length > reply.capacity) break;
      words[(offset + used) >> 2] = reply.length;
      used += 4 + align(reply.length, 4);
    }
    reply.offset = offset;
    reply.capacity = capacity;
    reply.length = used;
    this.#records.writeHead(words, offset >> 2, KV_OK, run.logTimeMs);
    words[(offset >> 2) + 1] = count;
    return found === count;
  }

  /**
   * Stores a command's reply for `keptMs`, so that a duplicate gets the same reply. Call it after `find` has
   * returned false and the command has been applied.
   */
  keep({ logTimeMs, rules }: HostedCommand, reply: Reply, keptMs: number): void {
    const head = this.#head;
    const headWords = headWordsOf(head[0]);
    if (headWords > 0 && reply.words[reply.offset >> 2] === KV_MALFORMED) return;
    if (rules >= ID_LOG_FROM) {
      const length = 4 * headWords + keptLength(reply);
      this.#write(this.#records.addId(loggedKey, LOGGED_TAG_AT, length, logTimeMs, keptMs), head, headWords, reply);
    } else this.#records.store.countRequest(this.#store(this.#key, head, headWords, reply, logTimeMs + keptMs), 1);
  }

  /**
   * Answers a RUN command that must not be applied because it is a duplicate, superseded, expired or early. Returns
   * false, without a reply, if the command is new and its deadline has not passed.
   */
  findRun({ words, offset, logTimeMs }: Command, reply: Reply): boolean {
    const word = offset >> 2;
    const { store } = this.#records;
    copyWords(words, word + 2, ONCE_ID_BYTES / 4, this.#runKey, ID_WORD);
    copyWords(words, word + 6, NUMBER_WORDS, this.#number, 0);
    const number = fromWords(words[word + 6], words[word + 7]);
    const deadlineMs = fromWords(words[word + 8], words[word + 9]);
    const isChained = this.#records.version >= 4 && (words[word] & RUN_CHAINED) !== 0;
    const isEarly = isChained && this.#numberIn(this.#findRun(words[word] >>> 16, logTimeMs)) !== number - 1;
    const block = this.#findRun(words[word] >>> 8, logTimeMs);
    const last = this.#numberIn(block);
    if (number === last) {
      const at = store.valueAt(block);
      this.#replay(block, NUMBER_WORDS, reply);
      this.#records.writeHead(reply.words, reply.offset >> 2, store.page(block)[at + 2], logTimeMs);
      reply.words[(reply.offset >> 2) + 1] = store.page(block)[at + 3];
    } else if (number < last) this.#refuse(reply, KV_CONFLICT, logTimeMs);
    else if (deadlineMs <= logTimeMs) this.#refuse(reply, KV_EXPIRED, logTimeMs);
    else if (isEarly) this.#refuse(reply, KV_SKIPPED, logTimeMs);
    else {
      this.#runExpiryMs = Math.max(deadlineMs, block === 0 ? 0 : store.expiry(block));
      return false;
    }
    return true;
  }

  /**
   * Stores the reply to a RUN command (a deduplicated batch of commands), so that a duplicate gets the same reply. Call
   * it after `findRun` has returned false and the batch has been applied.
   */
  keepRun(reply: Reply): void {
    this.#store(this.#runKey, this.#number, NUMBER_WORDS, reply, this.#runExpiryMs);
  }

  /** Points `#runKey` at the slot in the low byte of `slot`, and returns the address of its record or 0. */
  #findRun(slot: number, logTimeMs: number): number {
    this.#runKey[ID_WORD + ONCE_ID_BYTES / 4] = slot & 0xff;
    return this.#live(this.#runKey, logTimeMs);
  }

  /** Returns the number in a run record, or 0 if `block` is none. */
  #numberIn(block: number): number {
    const { store } = this.#records;
    if (block === 0 || store.valueLength(block) < 4 * NUMBER_WORDS + KV_REPLY_BYTES) return 0;
    return fromWords(store.page(block)[store.valueAt(block)], store.page(block)[store.valueAt(block) + 1]);
  }

  /** A command removes an expired record, which a query must not do. */
  #live(key: Int32Array, logTimeMs: number, isQuery = false): number {
    const { store } = this.#records;
    const hash = store.hash(key, 0, key.byteLength);
    if (!isQuery) return this.#records.live(key, 0, key.byteLength, hash, logTimeMs);
    const block = store.find(key, 0, key.byteLength, hash);
    return block === 0 || this.#records.isExpired(block, logTimeMs) ? 0 : block;
  }

  #refuse(reply: Reply, status: number, number: number): void {
    this.#records.writeHead(reply.words, reply.offset >> 2, status, number);
    reply.length = KV_REPLY_BYTES;
  }

  #replay(block: number, skipped: number, reply: Reply): void {
    const { store } = this.#records;
    reply.length = store.valueLength(block) - 4 * skipped;
    if (reply.length > reply.capacity) return;
    copyWords(
      store.page(block),
      store.valueAt(block) + skipped,
      (reply.length + 3) >> 2,
      reply.words,
      reply.offset >> 2,
    );
  }

  /** Keeps a reply as an ordinary entry, and returns its address. */
  #store(key: Int32Array, head: Int32Array, headWords: number, reply: Reply, expiryMs: number): number {
    const { store, revision } = this.#records;
    const hash = store.hash(key, 0, key.byteLength);
    revision[0] = revision[0] + 1;
    const block = this.#records.prepare(key, 0, key.byteLength, hash, 4 * headWords + keptLength(reply), true);
    this.#write(block, head, headWords, reply);
    return store.setExpiry(block, hash, expiryMs);
  }

  #write(block: number, head: Int32Array, headWords: number, reply: Reply): void {
    const { store } = this.#records;
    const page = store.page(block);
    const at = store.valueAt(block) + headWords;
    copyWords(head, 0, headWords, page, at - headWords);
    copyWords(reply.words, reply.offset >> 2, (keptLength(reply) + 3) >> 2, page, at);
    if (isEvicted(reply) && headWords > 0) {
      page[at + 1] = page[at];
      page[at] = KV_REPLY_EVICTED;
    }
  }
}
