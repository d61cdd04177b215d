/**
 * The Redis commands that visit every shard: SCAN, KEYS, DBSIZE and FLUSHDB. None of them sees Synod's reserved keys.
 *
 * Clients parse a SCAN cursor as a number, but a scan position consists of a shard and a key. The node therefore issues
 * random numbers as cursors, and maps them to positions in a bounded table that all connections share.
 */
import { randomInt } from 'node:crypto';
import { keysOfShards } from '../../api/routing.ts';
import { byteKeys, type KeyRange } from '../../client/store/keyspace.ts';
import type { KvCalls } from '../../client/store/kv-calls.ts';
import { item } from '../../machine/kv/protocol/encode.ts';
import { RANGE_AFTER, RANGE_COUNT, RANGE_KEYS } from '../../machine/kv/protocol/layout.ts';
import type { Glob } from './glob.ts';
import { latin1, reject } from './replies.ts';

const CURSORS_MAX = 10_000;
const PAGE_KEYS_MAX = 1000;
/**
 * One SCAN command makes at most this many paged reads of the store before it returns a cursor, even if it has found no
 * matching key.
 */
const PAGES_PER_SCAN = 16;
const KEYS_BYTES_MAX = 1 << 24;
const BYTE_KEYS = byteKeys('');
const ALL_RANGES = BYTE_KEYS.ranges(new Uint8Array());

interface Position {
  shard: number;
  /** The last key that was visited in this shard. */
  after: Uint8Array | undefined;
}

export class Keyspace {
  readonly #calls: KvCalls;
  readonly #cursors = new Map<string, { position: Position; previous: string }>();

  constructor(calls: KvCalls) {
    this.#calls = calls;
  }

  async #routes(): Promise<string[]> {
    return keysOfShards(await this.#calls.host.routing);
  }

  async scan(cursor: string, glob: Glob, count: number): Promise<{ cursor: string; keys: string[] }> {
    const known = this.#cursors.get(cursor);
    if (known === undefined && cursor !== '0')
      reject('ERR invalid cursor: it has expired or comes from another node; start again from 0');
    // Forget the client's previous SCAN cursor, which is no longer needed. The cursor of this call stays valid, because
    // the client may retry the call.
    if (known !== undefined) this.#cursors.delete(known.previous);
    let position: Position | undefined = known?.position ?? { shard: 0, after: undefined };
    const keys: string[] = [];
    const wanted = Math.min(count, PAGE_KEYS_MAX);
    for (let pages = 0; position !== undefined && keys.length < wanted && pages < PAGES_PER_SCAN; pages++)
      position = await this.#page(position, glob, wanted, keys);
    if (position === undefined) return { cursor: '0', keys };
    const next = `${randomInt(1, 2 ** 48)}`;
    this.#cursors.set(next, { position, previous: cursor });
    if (this.#cursors.size > CURSORS_MAX) this.#cursors.delete(this.#cursors.keys().next().value as string);
    return { cursor: next, keys };
  }

  async keys(glob: Glob): Promise<string[]> {
    const keys: string[] = [];
    let position: Position | undefined = { shard: 0, after: undefined };
    for (let bytes = 0, counted = 0; position !== undefined; ) {
      position = await this.#page(position, glob, PAGE_KEYS_MAX, keys);
      for (; counted < keys.length; counted++) bytes += keys[counted].length + 16;
      if (bytes > KEYS_BYTES_MAX) reject(`ERR the matching keys exceed ${KEYS_BYTES_MAX} bytes; use SCAN`);
    }
    return keys;
  }

  /**
   * Reads the next page of keys from a shard, and appends the keys that match `glob` to `keys`. Returns the position at
   * which the scan continues, or undefined after the last shard.
   */
  async #page({ shard, after }: Position, glob: Glob, limit: number, keys: string[]): Promise<Position | undefined> {
    const routes = await this.#routes();
    for (const { from, to } of BYTE_KEYS.ranges(new Uint8Array(glob.prefix))) {
      const isResumed = after !== undefined && Buffer.compare(after, from) >= 0;
      if (isResumed && to.length > 0 && Buffer.compare(after, to) >= 0) continue;
      const range = { from: isResumed ? after : from, to, limit, flags: RANGE_KEYS | (isResumed ? RANGE_AFTER : 0) };
      const { entries, hasMore } = await this.#calls.range(routes[shard], range);
      for (const { key } of entries) if (glob.matches(key)) keys.push(latin1(key));
      if (hasMore) return { shard, after: new Uint8Array(entries[entries.length - 1].key) };
    }
    return shard + 1 < routes.length ? { shard: shard + 1, after: undefined } : undefined;
  }

  async count(): Promise<number> {
    let total = 0;
    await this.#eachRange(async (route, range) => {
      total += (await this.#calls.range(route, { ...range, flags: RANGE_COUNT })).count;
    });
    return total;
  }

  async clear(): Promise<void> {
    let hasChanged = false;
    await this.#eachRange(async (route, { from, to }) => {
      do {
        const { results } = await this.#calls.atomic(route, { operations: [item.clear(from, to)] });
        hasChanged = true;
        from = results[0].value;
      } while (from.length > 0);
    }).catch((error: Error) => {
      if (hasChanged) reject(`UNKNOWN only some keys may have been deleted: ${error.message}`);
      throw error;
    });
  }

  async #eachRange(visit: (route: string, range: KeyRange) => Promise<void>): Promise<void> {
    for (const route of await this.#routes()) for (const range of ALL_RANGES) await visit(route, range);
  }
}
