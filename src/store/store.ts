/**
 * The implementation of `Store`, which is documented in types.ts. It validates each call and turns it into commands or
 * queries for the shards of its keys.
 */

import type { Codec } from '../api/codecs/codecs.ts';
import type { CallOptions, ReadOptions } from '../api/options.ts';
import { shardOf } from '../api/routing.ts';
import { SynodError } from '../base/errors.ts';
import { isPromise } from '../base/promises.ts';
import { readUtf8 } from '../base/utf8.ts';
import { type AtomicAnswer, readAtomic, readInspection } from '../wire/kv/decode.ts';
import { encodeAtomic, item } from '../wire/kv/encode.ts';
import { KV_CONFLICT, KV_NOT_A_NUMBER, KV_OK } from '../wire/kv/single-key.ts';
import { AtomicBuilder } from './atomic-builder.ts';
import { type CallName, checkFunction, checkInteger, checkOptions, invalid, withDefaults } from './check-options.ts';
import { clearKeys } from './clearing.ts';
import { type Command, commit } from './commit.ts';
import type { StoreContext } from './context.ts';
import { checkCounter } from './counters.ts';
import { KeepAlive } from './keep-alive.ts';
import { KeyCalls } from './key-calls.ts';
import { KeySource, type Listed } from './key-source.ts';
import { type AnyKey, checkBounded, checkKeys, type Keyspace, ownKey, ownKeys, recipeKeys } from './keyspace.ts';
import { type KvCalls, limitOptions } from './kv-calls.ts';
import { countKeys, MergedListing } from './listing.ts';
import { withKeyCheck } from './machine-values.ts';
import { checkAddend, checkOf, checkTtl, expiryOf, notANumber, type Operation, putOf, wholeMs } from './operations.ts';
import type { BufferedTransaction } from './transaction.ts';
import { runTransaction } from './transaction-turns.ts';
import type {
  Entry,
  Expected,
  GuardOptions,
  HoldOptions,
  Keys,
  Lease,
  ListOptions,
  Named,
  PutOptions,
  WatchOptions,
  WriteOptions,
} from './types.ts';
import { Update } from './update.ts';
import { Watcher } from './watcher.ts';

type Conditional = Named & { if?: Expected<unknown> };

export class StoreHandle implements StoreContext {
  readonly calls: KvCalls;
  readonly keys: Keyspace;
  readonly idsKeptMs: number | undefined;
  readonly hidesMachineValues: boolean;
  readonly codecOf: (key: AnyKey) => Codec<unknown>;
  readonly #keyCalls = new KeyCalls(this);
  readonly #consistency: ReadOptions['consistency'];
  readonly #limits: CallOptions | undefined;

  constructor(
    calls: KvCalls,
    keys: Keyspace,
    codecOf: (key: AnyKey) => Codec<unknown>,
    defaults: ReadOptions & { idsKeptMs?: number } = {},
    hidesMachineValues = false,
  ) {
    this.hidesMachineValues = hidesMachineValues;
    this.idsKeptMs = defaults.idsKeptMs;
    this.#limits = limitOptions(defaults);
    this.calls = calls;
    this.keys = keys;
    this.codecOf = codecOf;
    this.#consistency = defaults.consistency ?? undefined;
  }

  /** Adds the store's default consistency to `options`. */
  reading(options: ReadOptions | undefined): ReadOptions | undefined {
    return this.#consistency === undefined
      ? options
      : { ...options, consistency: options?.consistency ?? this.#consistency };
  }

  checked<Options extends CallOptions>(call: CallName, options: Options | undefined): Options | undefined {
    checkOptions(call, options);
    return withDefaults(options, this.#limits);
  }

  /** This method avoids `async`, because the suspended function would double the memory that a pending call uses. */
  get(key: AnyKey, options?: ReadOptions): Promise<Entry<unknown> | undefined> {
    try {
      return this.#keyCalls.get(key, this.checked('get', options));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async ttl(key: AnyKey, given?: ReadOptions): Promise<number | undefined> {
    const options = this.reading(this.checked('ttl', given));
    const query = encodeAtomic([], [item.inspect(this.keys.encode(key))]);
    const route = this.keys.route(key);
    const { results } = await this.calls.query(route, () => query, readAtomic, withKeyCheck(this, route, options));
    if (results[0].status !== KV_OK) return undefined;
    const { remainingMs, expiresAt } = readInspection(results[0]);
    // A shard learns the date only once it holds a key with an expiry, so its own figure can be wrong at first.
    if (expiresAt !== undefined) return Math.max(0, expiresAt - Date.now());
    return remainingMs < 0 ? Number.POSITIVE_INFINITY : remainingMs;
  }

  async getMany(keys: Iterable<AnyKey>, options?: ReadOptions): Promise<(Entry<unknown> | undefined)[]> {
    return this.#keyCalls.getMany(keys, this.checked('getMany', options));
  }

  async putMany(entries: Iterable<readonly [AnyKey, unknown]>, options?: WriteOptions): Promise<unknown[]> {
    return this.#keyCalls.putMany(entries, this.checked('putMany', options));
  }

  async deleteMany(keys: Iterable<AnyKey>, options?: GuardOptions): Promise<boolean[]> {
    return this.#keyCalls.deleteMany(keys, this.checked('deleteMany', options));
  }

  put(key: AnyKey, value: unknown, given?: PutOptions & Conditional): Promise<number | undefined> {
    try {
      const options = this.checked('put', given);
      if (options?.lease === undefined && options?.held === undefined && options?.expiresAt === undefined)
        return this.#keyCalls.put(key, value, options);
      return this.#write(key, putOf(this, key, value, options), options.if, options, revisionOf);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Sends one write operation on a key. The write is applied only if the key meets the condition `expected` and the
   * lock in `options.held` is still held. Both are optional.
   */
  #write<Value>(
    key: AnyKey,
    operation: Operation,
    expected: Expected<unknown> | undefined,
    options: (GuardOptions & Named) | undefined,
    finish: (answer: AtomicAnswer) => Value,
  ): Promise<Value> {
    const checks = expected === undefined ? [] : [checkOf(this, key, expected)];
    return commit(this, this.keys.route(key), { checks, operations: [operation] }, options, finish);
  }

  guarded(route: string, command: Command, options: (GuardOptions & Named) | undefined): Promise<AtomicAnswer> {
    return commit(this, route, command, options);
  }

  delete(key: AnyKey, given?: GuardOptions & Conditional): Promise<boolean> {
    try {
      const options = this.checked('delete', given);
      if (options?.held === undefined) return this.#keyCalls.delete(key, options);
      return this.#write(key, item.delete(this.keys.encode(key)), options.if, options, isDone);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  increment(key: AnyKey, by = 1, given?: WriteOptions & Conditional): Promise<number | undefined> {
    try {
      const options = this.checked('increment', given);
      checkCounter(this.codecOf(key));
      if (options?.held === undefined) return this.#keyCalls.increment(key, checkAddend(by), options);
      const operation = item.increment(this.keys.encode(key), checkAddend(by), checkTtl(options?.ttlMs));
      return this.#write(key, operation, options?.if, options, ({ status, results }) => {
        if (status === KV_NOT_A_NUMBER) throw notANumber(key);
        return status === KV_CONFLICT ? undefined : Number(readUtf8(results[0]?.value ?? new Uint8Array(0)));
      });
    } catch (error) {
      return Promise.reject(error);
    }
  }

  touch(key: AnyKey, given: PutOptions & Conditional): Promise<boolean> {
    try {
      const options = this.checked('touch', given) ?? {};
      const ttlMs = expiryOf(options);
      if (ttlMs === 0) throw invalid('options of touch', 'ttlMs or expiresAt', given);
      if (options.held === undefined && options.expiresAt === undefined)
        return this.#keyCalls.touch(key, ttlMs, options);
      return this.#write(key, item.touch(this.keys.encode(key), ttlMs), options.if, options, isDone);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  update(key: AnyKey, change: (value: unknown) => unknown, given?: PutOptions): Promise<Entry<unknown>> {
    try {
      const options = this.checked('update', given);
      checkFunction('update function', change);
      return new Update(this, key, change, options).attempt();
    } catch (error) {
      return Promise.reject(error);
    }
  }

  list(keys: Keys<AnyKey>, given?: ListOptions<AnyKey> & { keysOnly?: boolean }): MergedListing<Listed> {
    checkKeys(keys);
    const options = this.checked('list', given);
    const limit = options?.limit ?? Number.POSITIVE_INFINITY;
    if (limit !== Number.POSITIVE_INFINITY) checkInteger('limit', limit, 0);
    const after = options?.after?.length === 0 ? undefined : ownKey(options?.after ?? undefined);
    const { reverse, keysOnly, consistency } = options ?? {};
    const reading = this.reading(
      consistency === undefined ? limitOptions(options) : { ...limitOptions(options), consistency },
    );
    const isReverse = reverse === true;
    const source = new KeySource(this, ownKeys(keys), { after, isReverse, isKeysOnly: keysOnly === true });
    return new MergedListing(source, { reading, offset: 0, limit, isReverse });
  }

  async count(keys: Keys<AnyKey>, options?: ReadOptions): Promise<number> {
    checkKeys(keys);
    return countKeys(new KeySource(this, ownKeys(keys)), this.reading(this.checked('count', options)));
  }

  async clear(keys: Keys<AnyKey>, options?: GuardOptions): Promise<number> {
    checkKeys(keys);
    checkBounded(keys);
    return clearKeys(this, ownKeys(keys), this.checked('clear', options));
  }

  watch(keys: Keys<AnyKey>, options?: WatchOptions): Watcher {
    checkKeys(keys);
    return new Watcher(this, ownKeys(keys), { ...this.checked('watch', options) });
  }

  atomic(): AtomicBuilder {
    return new AtomicBuilder(this);
  }

  transaction<Result>(
    work: (tx: BufferedTransaction) => Promise<Result> | Result,
    given?: GuardOptions,
  ): Promise<Result> {
    try {
      const options = this.checked('transaction', given);
      checkFunction('transaction function', work);
      return runTransaction(this, work, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async lease(given: HoldOptions): Promise<Lease> {
    const options = this.checked('lease', given);
    const ttlMs = wholeMs('ttlMs', options?.ttlMs);
    const name = `lease-${crypto.randomUUID()}`;
    const key = recipeKeys('lease', name).encode('');
    const next = this.calls.steps(limitOptions(options));
    const since = performance.now();
    const operations = [item.put(key, new Uint8Array(), ttlMs)];
    const { revision } = await this.calls.atomic(name, { operations }, next());
    const lease = new KeepAlive(this.calls, name, { route: name, key, revision }, ttlMs, since);
    if (await lease.confirm(next)) return lease;
    const message = `The lease expired before the cluster answered. Try again, or raise ttlMs above ${ttlMs}.`;
    throw new SynodError('ERR_SYNOD_TIMEOUT', message);
  }

  shardOf(key: AnyKey): number {
    // During the pause of a resharding, a node answers by the old count, as its own `shardOf` does.
    const { host, isRemote, knownRouting } = this.calls;
    const routing = (isRemote ? undefined : knownRouting) ?? host.routing;
    if (!isPromise(routing)) return shardOf(this.keys.route(key), routing);
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      'The client does not know the number of shards yet. Await client.routing first.',
    );
  }
}

function revisionOf({ status, revision }: AtomicAnswer): number | undefined {
  return status === KV_OK ? revision : undefined;
}

function isDone({ status, results }: AtomicAnswer): boolean {
  return status === KV_OK && results[0]?.status === KV_OK;
}
