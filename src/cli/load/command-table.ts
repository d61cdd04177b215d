/**
 * Commands of one shard, encoded before the run and copied word by word: three in eight puts, as many compare-and-swaps
 * at the revision last seen, a quarter increments, over keys in seeded random order.
 *
 *   templates in the order in which they are sent ─▶ copy into ring or lane ─▶ reply ─▶ learn: revision of the template's key
 *
 * The order is that of the templates in memory: the load must not wait for memory more than a caller who just made a command.
 * Keys come in fours: three that are put and swapped, one that counts.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { wordAt } from '../../base/bits.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { Prng } from '../../base/prng.ts';
import {
  KV_INCREMENT,
  KV_OPERAND_WORD,
  KV_PUT,
  KV_REPLY_REVISION_BYTE,
  KV_SWAP,
  kv,
  kvCommandBytes,
} from '../../machine/kv/protocol/single-key.ts';
import { KEY_BYTES, type KeyTable, makeKeyTables } from './key-table.ts';
import type { LoadMix } from './load-client.ts';

/** The last key of so many counts, the others are put and swapped. */
const KEYS_TOGETHER = 4;
/** Put and swap, or twice increment. */
const TEMPLATES_PER_KEY = 2;

/** What callers of the promise API need: the same commands as bytes of their own. */
export interface PromiseCommands {
  keys: string[];
  commands: Uint8Array[];
  queries: Uint8Array[];
}

export class EncodedCommands implements LoadMix {
  readonly payloadBytes: number;
  /** Nobody compares what replicas applied with what was sent. */
  readonly digest = 0;
  readonly failed = 0;
  readonly firstKey: string;
  readonly #keys: KeyTable;
  readonly #words: Int32Array;
  readonly #wordsEach: number;
  /** Per template, the word at which the swap of its key expects a revision; for counters, a spare one behind all templates. */
  readonly #revisionAt: Int32Array;
  /** Of the command sent last, and of the reply learned last: replies come in the order of commands. */
  #template = 0;
  #learned = 0;

  private constructor(keys: KeyTable, payloadBytes: number, seed: number) {
    assert(payloadBytes % 8 === 0, 'commands are copied by words and stay aligned');
    const templates = keys.count * TEMPLATES_PER_KEY;
    this.payloadBytes = payloadBytes;
    this.firstKey = keys.first;
    this.#keys = keys;
    this.#wordsEach = payloadBytes / 4;
    this.#words = new Int32Array((templates + 1) * this.#wordsEach);
    const swapOf = new Int32Array(keys.count).fill(templates);
    const order = shuffled(templates, new Prng(seed).fork(`shard-${keys.shard}`));
    const bytes = new Uint8Array(this.#words.buffer);
    for (let template = 0; template < templates; template++) {
      const kind = kindOf(order[template]);
      const key = Math.floor(order[template] / TEMPLATES_PER_KEY);
      const encoded = encodeTemplate(kind, this.#keyBytes(key), payloadBytes);
      assert(encoded.length === payloadBytes, 'every command has the asked-for length');
      bytes.set(encoded, template * payloadBytes);
      if (kind === TEMPLATE_SWAP) swapOf[key] = template;
    }
    // reason: made once, before the run
    this.#revisionAt = order.map((n) => swapOf[Math.floor(n / TEMPLATES_PER_KEY)] * this.#wordsEach + KV_OPERAND_WORD);
  }

  /** Tables of all shards; `keys` keys in all. */
  static perShard(
    keys: number,
    shards: number,
    payloadBytes: number,
    seed: number,
    shardOf: (key: string) => number,
  ): EncodedCommands[] {
    return makeKeyTables(keys, shards, shardOf).map((table) => new EncodedCommands(table, payloadBytes, seed));
  }

  static ofOneShard(keys: number, payloadBytes: number, seed: number): EncodedCommands {
    return EncodedCommands.perShard(keys, 1, payloadBytes, seed, () => 0)[0];
  }

  encode(_bytes: Uint8Array, words: Int32Array, offset: number): void {
    this.next();
    this.write(words, offset >> 2);
  }

  /** Moves on to the next command; its reply will be learned in turn. */
  next(): void {
    this.#template = this.#template + 1 === this.#revisionAt.length ? 0 : this.#template + 1;
  }

  /** Writes the command at hand from word `to` on. */
  write(words: Int32Array, to: number): void {
    const count = this.#wordsEach;
    const from = this.#template * count;
    const source = this.#words;
    for (let word = 0; word < count; word += 2) {
      words[to + word] = source[from + word];
      words[to + word + 1] = source[from + word + 1];
    }
  }

  /** Takes the reply, at byte `offset`, of the oldest command that was not learned. */
  learn(_number: number, bytes: Uint8Array, offset: number): void {
    this.#learned = this.#learned + 1 === this.#revisionAt.length ? 0 : this.#learned + 1;
    const at = this.#revisionAt[this.#learned];
    this.#words[at] = wordAt(bytes, offset + KV_REPLY_REVISION_BYTE);
    this.#words[at + 1] = wordAt(bytes, offset + KV_REPLY_REVISION_BYTE + 4);
  }

  /** Puts and increments of these tables, shard after shard in turn, for callers that pass bytes. */
  static toPromiseCommands(tables: readonly EncodedCommands[]): PromiseCommands {
    const result: PromiseCommands = { keys: [], commands: [], queries: [] };
    const decoder = new TextDecoder();
    // reason: made once, before the run
    const most = Math.max(...tables.map((table) => table.#keys.count));
    for (let key = 0; key < most; key++) {
      // reason: made once, before the run
      for (const table of tables.filter(({ firstKey }, index) => firstKey !== '' && key < tables[index].#keys.count)) {
        const keyBytes = table.#keyBytes(key);
        result.keys.push(decoder.decode(keyBytes));
        result.commands.push(encodeTemplate(kindOf(key * TEMPLATES_PER_KEY), keyBytes, table.payloadBytes));
        result.queries.push(encodeTemplate(TEMPLATE_GET, keyBytes, table.payloadBytes));
      }
    }
    return result;
  }

  #keyBytes(key: number): Uint8Array {
    return this.#keys.bytes.slice(key * KEY_BYTES, (key + 1) * KEY_BYTES);
  }
}

function kindOf(template: number): number {
  const isCounter = (template >> 1) % KEYS_TOGETHER === KEYS_TOGETHER - 1;
  if (isCounter) return TEMPLATE_INCREMENT;
  return template % TEMPLATES_PER_KEY === 0 ? TEMPLATE_PUT : TEMPLATE_SWAP;
}

/** The numbers below `count` in random order (Fisher, Yates). */
export function shuffled(count: number, prng: Prng): Int32Array {
  const order = new Int32Array(count);
  for (let index = 0; index < count; index++) {
    const other = prng.range(0, index + 1);
    order[index] = order[other];
    order[other] = index;
  }
  return order;
}

export const TEMPLATE_PUT = 1;
export const TEMPLATE_SWAP = 2;
export const TEMPLATE_INCREMENT = 3;
export const TEMPLATE_GET = 4;

/** A command of exactly `payloadBytes` (a query is as long as it is). An increment longer than its longest key is a put instead. */
export function encodeTemplate(kind: number, key: Uint8Array, payloadBytes: number): Uint8Array {
  if (kind === TEMPLATE_GET) return kv.get(key);
  const keyBytes = payloadBytes - kvCommandBytes(KV_INCREMENT, 0, 0);
  if (kind === TEMPLATE_INCREMENT && keyBytes <= KEY_BYTES_MAX) return kv.increment(padded(key, keyBytes), 1);
  if (kind === TEMPLATE_SWAP)
    return kv.compareAndSwap(key, 0, filler(payloadBytes - kvCommandBytes(KV_SWAP, key.length, 0)));
  return kv.put(key, filler(payloadBytes - kvCommandBytes(KV_PUT, key.length, 0)));
}

function filler(bytes: number): Uint8Array {
  return new Uint8Array(bytes).fill(0x5a);
}

function padded(key: Uint8Array, bytes: number): Uint8Array {
  const longer = new Uint8Array(bytes).fill(0x2e);
  longer.set(key);
  return longer;
}
