/**
 * Generates one shard's kv commands for the demo and the benchmarks. The commands are puts,
 * compare-and-swaps at the last seen revision, and increments, over keys in seeded random order. Of every four keys,
 * three get puts and swaps and one is a counter.
 *
 * The start of each command, up to and including its key, is encoded in advance as a template. To send a command, its
 * template is copied into the engine's input buffer and padded with filler, so that all commands have the same length.
 *
 *   next template ─▶ copy into the input buffer ─▶ reply ─▶ store the key's new revision in its swap template
 *
 *   command   [client, number] | op, key length | [revision or delta] | key | value or filler
 *
 * The templates are stored in the order in which they are sent. Reading them sequentially causes no more cache misses
 * than a real caller has with a command that it has just built.
 * @hot
 */

import { assert } from '../../base/assert.ts';
import { highWord, wordAt } from '../../base/bits.ts';
import { Prng } from '../../base/prng.ts';
import { AUDIT_HEADER_BYTES } from '../../machine/kv/audit.ts';
import { mixDigest } from '../../machine/kv/audit-report.ts';
import {
  KV_CONFLICT,
  KV_HEADER_BYTES,
  KV_INCREMENT,
  KV_OK,
  KV_OPERAND_BYTES,
  KV_OPERAND_WORD,
  KV_PUT,
  KV_REPLY_BYTES,
  KV_REPLY_REVISION_BYTE,
  KV_SWAP,
  kv,
} from '../../wire/kv/single-key.ts';
import { KEY_BYTES, type KeyTable, makeKeyTables } from './key-table.ts';
import type { LoadMix } from './load-client.ts';

/**
 * One key in this many is a counter, which receives only increments. The other keys receive puts and compare-and-swaps.
 */
const KEYS_TOGETHER = 4;
const KEY_WORDS = KEY_BYTES / 4;
const TEMPLATE_WORDS = (KV_HEADER_BYTES + KV_OPERAND_BYTES + KEY_BYTES) / 4;
const FILLER = 0x5a5a5a5a;

export interface MixOptions {
  payloadBytes: number;
  seed: number;
  /**
   * The number of puts per compare-and-swap. With 1, the default, the ratio of puts, swaps and increments is 3 : 3 : 2.
   * With 2, it is 2 : 1 : 1.
   */
  putsPerSwap?: number;
  /**
   * If set, each command starts with this client id and a request number, which the audit state machine
   * (machine/kv/audit) records.
   */
  auditedClient?: number;
}

/** Load commands and queries as separate byte arrays, for benchmarks that call `propose` and `read`. */
export interface PromiseCommands {
  keys: string[];
  commands: Uint8Array[];
  queries: Uint8Array[];
}

export class EncodedCommands implements LoadMix {
  readonly payloadBytes: number;
  readonly firstKey: string;
  /** An order-sensitive digest of all commands encoded so far. It stays 0 unless `auditedClient` is set. */
  digest = 0;
  failed = 0;
  /** The compare-and-swaps that succeeded. `conflicts` counts those that found another revision. */
  swapped = 0;
  conflicts = 0;
  readonly #keys: KeyTable;
  readonly #client: number | undefined;
  /**
   * The length of a command in 32-bit words, excluding the client id and request number that precede it in an audited
   * load.
   */
  readonly #commandWords: number;
  readonly #templates: Int32Array;
  /**
   * For each pre-encoded command, the index in `#templates` of the expected-revision field of the compare-and-swap for
   * the same key. The revision in the command's reply is stored there, so that the next compare-and-swap can succeed.
   * Counter keys have no compare-and-swap, so they point to an unused entry.
   */
  readonly #revisionAt: Int32Array;
  /**
   * The positions, in the list of pre-encoded commands, of the last command sent (`#template`) and the last one
   * answered (`#learned`). Two positions suffice because replies arrive in the order of the commands.
   */
  #template = 0;
  #learned = 0;

  constructor(keys: KeyTable, { payloadBytes, seed, putsPerSwap = 1, auditedClient }: MixOptions) {
    const perKey = putsPerSwap + 1;
    const count = keys.count * perKey;
    this.payloadBytes = payloadBytes;
    this.firstKey = keys.first;
    this.#keys = keys;
    this.#client = auditedClient;
    this.#commandWords = (payloadBytes - (auditedClient === undefined ? 0 : AUDIT_HEADER_BYTES) + 3) >> 2;
    assert(this.#commandWords > TEMPLATE_WORDS, 'a command must have space for its template and a value');
    this.#templates = new Int32Array((count + 1) * TEMPLATE_WORDS);
    const swapOf = new Int32Array(keys.count).fill(count);
    const order = shuffled(count, new Prng(seed).fork(`shard-${keys.shard}`));
    for (let template = 0; template < count; template++) {
      const key = Math.floor(order[template] / perKey);
      const op = isCounter(key) ? KV_INCREMENT : order[template] % perKey === putsPerSwap ? KV_SWAP : KV_PUT;
      this.#writeTemplate(this.#templates, template * TEMPLATE_WORDS, op, key);
      if (op === KV_SWAP) swapOf[key] = template;
    }
    // reason: this allocation happens once, before the load starts.
    this.#revisionAt = order.map((n) => swapOf[Math.floor(n / perKey)] * TEMPLATE_WORDS + KV_OPERAND_WORD);
  }

  /** Creates one command generator per shard, and divides `keys` keys among them. */
  static perShard(
    keys: number,
    shards: number,
    payloadBytes: number,
    seed: number,
    shardOf: (key: string) => number,
  ): EncodedCommands[] {
    return makeKeyTables(keys, shards, shardOf).map((table) => new EncodedCommands(table, { payloadBytes, seed }));
  }

  static ofOneShard(keys: number, payloadBytes: number, seed: number): EncodedCommands {
    return EncodedCommands.perShard(keys, 1, payloadBytes, seed, () => 0)[0];
  }

  #writeTemplate(words: Int32Array, at: number, op: number, key: number): void {
    words[at] = op | (KEY_BYTES << 8);
    words[at + 1] = 0;
    words[at + KV_OPERAND_WORD] = op === KV_INCREMENT ? 1 : 0;
    words[at + KV_OPERAND_WORD + 1] = 0;
    const keyAt = at + (op === KV_PUT ? KV_HEADER_BYTES : KV_HEADER_BYTES + KV_OPERAND_BYTES) / 4;
    for (let i = 0; i < KEY_WORDS; i++) words[keyAt + i] = this.#keys.words[key * KEY_WORDS + i];
  }

  encode(_bytes: Uint8Array, words: Int32Array, offset: number, number: number): void {
    const word = offset >> 2;
    this.next();
    if (this.#client === undefined) {
      this.write(words, word);
      return;
    }
    words[word] = this.#client;
    words[word + 1] = 0;
    words[word + 2] = number;
    words[word + 3] = highWord(number);
    this.write(words, word + AUDIT_HEADER_BYTES / 4);
    this.digest = mixDigest(this.digest, words, word, this.payloadBytes);
  }

  /** Advances to the next command. */
  next(): void {
    this.#template = this.#template + 1 === this.#revisionAt.length ? 0 : this.#template + 1;
  }

  /**
   * Writes the current command into `words` at index `to`, and pads it to the payload size. If `auditedClient` is set,
   * the padding includes the digest of the earlier commands, so every written value depends on all of them.
   */
  write(words: Int32Array, to: number): void {
    const templates = this.#templates;
    const from = this.#template * TEMPLATE_WORDS;
    const end = to + this.#commandWords;
    const filler = FILLER ^ this.digest;
    for (let word = 0; word < TEMPLATE_WORDS; word++) words[to + word] = templates[from + word];
    for (let word = to + TEMPLATE_WORDS; word < end; word++) words[word] = filler;
  }

  /**
   * Processes the reply at byte `offset`, which belongs to the oldest unanswered command. It counts the outcome, and
   * stores the key's revision for the next compare-and-swap of that key.
   */
  learn(_number: number, bytes: Uint8Array, offset: number, length = KV_REPLY_BYTES): void {
    this.#learned = this.#learned + 1 === this.#revisionAt.length ? 0 : this.#learned + 1;
    if (length < KV_REPLY_BYTES) {
      this.failed += 1;
      return;
    }
    const templates = this.#templates;
    const isSwap = (templates[this.#learned * TEMPLATE_WORDS] & 0xff) === KV_SWAP;
    const status = bytes[offset];
    if (status === KV_OK) this.swapped += Number(isSwap);
    else if (isSwap && status === KV_CONFLICT) this.conflicts += 1;
    else this.failed += 1;
    const at = this.#revisionAt[this.#learned];
    templates[at] = wordAt(bytes, offset + KV_REPLY_REVISION_BYTE);
    templates[at + 1] = wordAt(bytes, offset + KV_REPLY_REVISION_BYTE + 4);
  }

  /**
   * Returns one write and one get for each key of the given per-shard command generators, alternating between the
   * shards. The write is an increment for a counter key, and otherwise a put.
   */
  static toPromiseCommands(tables: readonly EncodedCommands[]): PromiseCommands {
    const result: PromiseCommands = { keys: [], commands: [], queries: [] };
    const decoder = new TextDecoder();
    // reason: this allocation happens during setup, before the load starts.
    const most = Math.max(...tables.map((table) => table.#keys.count));
    for (let key = 0; key < most; key++) {
      // reason: this allocation happens during setup, before the load starts.
      for (const table of tables.filter((one) => key < one.#keys.count)) {
        // reason: this allocation happens during setup, before the load starts.
        const name = decoder.decode(table.#keys.bytes.slice(key * KEY_BYTES, (key + 1) * KEY_BYTES));
        const words = new Int32Array(table.#commandWords).fill(FILLER);
        table.#writeTemplate(words, 0, isCounter(key) ? KV_INCREMENT : KV_PUT, key);
        result.keys.push(name);
        result.commands.push(new Uint8Array(words.buffer));
        result.queries.push(kv.get(name));
      }
    }
    return result;
  }
}

function isCounter(key: number): boolean {
  return key % KEYS_TOGETHER === KEYS_TOGETHER - 1;
}

/** Returns the integers below `count` in random order (Fisher-Yates). */
export function shuffled(count: number, prng: Prng): Int32Array {
  const order = new Int32Array(count);
  for (let index = 0; index < count; index++) {
    const other = prng.range(0, index + 1);
    order[index] = order[other];
    order[other] = index;
  }
  return order;
}
