/**
 * The Redis commands that visit every shard: SCAN, KEYS, DBSIZE and FLUSHDB. None of them sees Synod's reserved keys or
 * a machine's values.
 *
 * Clients parse a SCAN cursor as a number, but a scan position consists of a shard and a key. The node therefore issues
 * random numbers as cursors, and maps them to positions in a bounded table that all connections share.
 */
import { randomInt } from 'node:crypto';
import { keysOfShards } from '../../api/routing.ts';
import type { KeyRange } from '../../store/keyspace.ts';
import type { KvCalls } from '../../store/kv-calls.ts';
import { item } from '../../wire/kv/encode.ts';
import { RANGE_AFTER, RANGE_COUNT, RANGE_KEYS } from '../../wire/kv/layout.ts';
import type { KeyspaceCalls } from './command.ts';
import { prefixOf, rangesOf, routeOfDatabase } from './databases.ts';
import type { Glob } from './glob.ts';
import { bulk, bulks, type Reply, reject } from './replies.ts';

const CURSORS_MAX = 10_000;
const PAGE_KEYS_MAX = 1000;
/**
 * One SCAN command makes at most this many paged reads of the store before it returns a cursor, even if it has found no
 * matching key.
 */
const PAGES_PER_SCAN = 16;
const EVERY_KEY = new Uint8Array(0);

interface Position {
  database: number;
  /** An index into the routes of the database. */
  shard: number;
  /** The last key that was visited in this shard. */
  after: Uint8Array | undefined;
}

export class Keyspace implements KeyspaceCalls {
  readonly #calls: KvCalls;
  readonly #keysBytesMax: number;
  readonly #cursors = new Map<string, { position: Position; previous: string }>();

  /** `keysBytesMax` is the size limit of a reply to KEYS. */
  constructor(calls: KvCalls, keysBytesMax: number) {
    this.#calls = calls;
    this.#keysBytesMax = keysBytesMax;
  }

  async #routes(database: number): Promise<string[]> {
    return database === 0 ? keysOfShards(await this.#calls.host.routing) : [routeOfDatabase(database)];
  }

  async scan(database: number, cursor: string, glob: Glob, count: number): Promise<Reply> {
    const known = this.#cursors.get(cursor);
    if (known?.position.database !== database && cursor !== '0')
      reject('ERR invalid cursor: it has expired or comes from another node or database; start again from 0');
    // Forget the client's previous SCAN cursor, which is no longer needed. The cursor of this call stays valid, because
    // the client may retry the call.
    if (known !== undefined) this.#cursors.delete(known.previous);
    let position: Position | undefined = known?.position ?? { database, shard: 0, after: undefined };
    const keys: Uint8Array[] = [];
    const wanted = Math.min(count, PAGE_KEYS_MAX);
    for (let pages = 0; position !== undefined && keys.length < wanted && pages < PAGES_PER_SCAN; pages++)
      position = await this.#page(position, glob, wanted, keys);
    const reply = (next: string): Reply => bulks(`*2\r\n${bulk(next)}*${keys.length}\r\n`, keys);
    if (position === undefined) return reply('0');
    const next = `${randomInt(1, 2 ** 48)}`;
    this.#cursors.set(next, { position, previous: cursor });
    if (this.#cursors.size > CURSORS_MAX) this.#cursors.delete(this.#cursors.keys().next().value as string);
    return reply(next);
  }

  async keys(database: number, glob: Glob): Promise<Reply> {
    const pages: Buffer[] = [];
    let position: Position | undefined = { database, shard: 0, after: undefined };
    let [count, bytes] = [0, 0];
    while (position !== undefined) {
      const keys: Uint8Array[] = [];
      position = await this.#page(position, glob, PAGE_KEYS_MAX, keys);
      if (keys.length === 0) continue;
      count += keys.length;
      bytes += pages[pages.push(bulks('', keys)) - 1].length;
      if (bytes > this.#keysBytesMax) reject(`ERR the matching keys exceed ${this.#keysBytesMax} bytes; use SCAN`);
    }
    return Buffer.concat([Buffer.from(`*${count}\r\n`), ...pages]);
  }

  /**
   * Reads the next page of keys from a shard, and appends the keys that match `glob` to `keys`. Returns the position at
   * which the scan continues, or undefined after the last shard.
   */
  async #page(position: Position, glob: Glob, limit: number, keys: Uint8Array[]): Promise<Position | undefined> {
    const { database, shard, after } = position;
    const routes = await this.#routes(database);
    for (const { from, to } of rangesOf(database, glob.prefix, await this.#calls.host.routing)) {
      const isResumed = after !== undefined && Buffer.compare(after, from) >= 0;
      if (isResumed && to.length > 0 && Buffer.compare(after, to) >= 0) continue;
      const range = { from: isResumed ? after : from, to, limit, flags: RANGE_KEYS | (isResumed ? RANGE_AFTER : 0) };
      const { entries, hasMore } = await this.#calls.range(routes[shard], range);
      for (const entry of entries) {
        const key = database === 0 ? entry.key : entry.key.subarray(prefixOf(database).length);
        if (glob.matches(key)) keys.push(key);
      }
      if (hasMore) return { database, shard, after: new Uint8Array(entries[entries.length - 1].key) };
    }
    return shard + 1 < routes.length ? { database, shard: shard + 1, after: undefined } : undefined;
  }

  async count(database: number): Promise<number> {
    let total = 0;
    await this.#eachRange([database], async (route, range) => {
      total += (await this.#calls.range(route, { ...range, flags: RANGE_COUNT })).count;
    });
    return total;
  }

  async clear(databases: readonly number[], signal: AbortSignal): Promise<void> {
    let hasChanged = false;
    await this.#eachRange(databases, async (route, { from, to }) => {
      do {
        const { results } = await this.#calls.atomic(route, { operations: [item.clear(from, to)] }, { signal });
        hasChanged = true;
        from = results[0].value;
      } while (from.length > 0);
    }).catch((error: Error) => {
      if (hasChanged) reject(`UNKNOWN only some keys may have been deleted: ${error.message}`);
      throw error;
    });
  }

  async #eachRange(
    databases: readonly number[],
    visit: (route: string, range: KeyRange) => Promise<void>,
  ): Promise<void> {
    for (const database of databases)
      for (const route of await this.#routes(database))
        for (const range of rangesOf(database, EVERY_KEY, await this.#calls.host.routing)) await visit(route, range);
  }
}
