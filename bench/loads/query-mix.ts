/**
 * Generates a read-only load of kv gets for the keys of one shard. The queries are encoded before the run, so sending
 * one only copies its bytes.
 */

import { Prng } from '../../src/base/prng.ts';
import { type PromiseCommands, shuffled } from '../../src/cli/load/command-table.ts';
import type { LoadMix } from '../../src/cli/load/load-client.ts';
import type { Cluster } from '../../src/index.ts';
import { KV_OK } from '../../src/wire/kv/single-key.ts';

const WRITTEN_TOGETHER = 1000;

/** Writes every key once, so that reads find values. */
export async function writeKeys(handle: Pick<Cluster, 'propose'>, { keys, commands }: PromiseCommands): Promise<void> {
  for (let from = 0; from < keys.length; from += WRITTEN_TOGETHER)
    await Promise.all(
      keys.slice(from, from + WRITTEN_TOGETHER).map((key, n) => handle.propose(key, commands[from + n])),
    );
}

export class QueryMix implements LoadMix {
  readonly firstKey: string;
  readonly payloadBytes: number;
  readonly digest = 0;
  /** Counts the keys that were not found. */
  failed = 0;
  readonly #words: Int32Array;
  #at = 0;

  /**
   * All `queries` must have the same length. They are shuffled, so that the reads do not benefit from accessing the
   * state machine's memory sequentially.
   */
  constructor({ keys, queries }: PromiseCommands, seed: number) {
    this.firstKey = keys[0];
    this.payloadBytes = queries[0].length;
    const mixed = Array.from(shuffled(queries.length, new Prng(seed)), (n) => queries[n]);
    this.#words = new Int32Array(new Uint8Array(Buffer.concat(mixed)).buffer);
  }

  encode(_bytes: Uint8Array, words: Int32Array, offset: number): void {
    const count = this.payloadBytes >> 2;
    const from = this.#at;
    for (let word = 0; word < count; word++) words[(offset >> 2) + word] = this.#words[from + word];
    this.#at = from + count === this.#words.length ? 0 : from + count;
  }

  learn(_number: number, bytes: Uint8Array, offset: number): void {
    if (bytes[offset] !== KV_OK) this.failed += 1;
  }
}
