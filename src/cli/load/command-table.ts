/**
 * The commands of one shard, encoded before the run and copied word by word. Three in eight are puts, three in eight
 * are compare-and-swaps at the last seen revision, and the rest are increments, over keys in seeded random order.
 *
 *   templates in sending order ─▶ copy into ring or lane ─▶ reply ─▶ learn the revision of the template's key
 *
 * Templates are sent in memory order, so that the load has no more cache misses than a caller that has just built its
 * command. Of every four keys, three get puts and swaps and one is a counter.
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

/** In each group of this many keys, the last is a counter. */
const KEYS_TOGETHER = 4;
/** A key has a put and a swap, or two increments. */
const TEMPLATES_PER_KEY = 2;

/** The same commands as separate byte arrays, for the promise API. */
export interface PromiseCommands {
  keys: string[];
  commands: Uint8Array[];
  queries: Uint8Array[];
}

export class EncodedCommands implements LoadMix {
  readonly payloadBytes: number;
  /** Always 0, because this load is not audited. */
  readonly digest = 0;
  readonly failed = 0;
  readonly firstKey: string;
  readonly #keys: KeyTable;
  readonly #words: Int32Array;
  readonly #wordsEach: number;
  /** For each template, the word that holds the expected revision in its key's swap. Counters use a spare template. */
  readonly #revisionAt: Int32Array;
  /**
   * The templates of the last command sent and the last reply received. Replies arrive in the order of the commands.
   */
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

  /** Creates one table per shard, with `keys` keys in total. */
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

  /** Advances to the next command. */
  next(): void {
    this.#template = this.#template + 1 === this.#revisionAt.length ? 0 : this.#template + 1;
  }

  /** Writes the current command at word `to`. */
  write(words: Int32Array, to: number): void {
    const count = this.#wordsEach;
    const from = this.#template * count;
    const source = this.#words;
    for (let word = 0; word < count; word += 2) {
      words[to + word] = source[from + word];
      words[to + word + 1] = source[from + word + 1];
    }
  }

  /** Records the reply at byte `offset`, which belongs to the oldest unanswered command. */
  learn(_number: number, bytes: Uint8Array, offset: number): void {
    this.#learned = this.#learned + 1 === this.#revisionAt.length ? 0 : this.#learned + 1;
    const at = this.#revisionAt[this.#learned];
    this.#words[at] = wordAt(bytes, offset + KV_REPLY_REVISION_BYTE);
    this.#words[at + 1] = wordAt(bytes, offset + KV_REPLY_REVISION_BYTE + 4);
  }

  /** Returns the puts and increments of these tables as byte arrays, alternating between the shards. */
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

export const TEMPLATE_PUT = 1;
export const TEMPLATE_SWAP = 2;
export const TEMPLATE_INCREMENT = 3;
export const TEMPLATE_GET = 4;

/**
 * Encodes a command of exactly `payloadBytes`; a get keeps its natural length. An increment that cannot be padded to
 * that size by its key becomes a put.
 */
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
