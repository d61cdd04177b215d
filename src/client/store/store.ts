/**
 * The typed store on a handle: every call becomes one command or query of the kv machine, sent to the shard of its key. Declarations for programs:
 * client/store/types.
 */

import { isDeepStrictEqual } from 'node:util';
import { type Codec, text } from '../../api/codecs.ts';
import type { ReadOptions } from '../../api/options.ts';
import { shardOf } from '../../api/routing.ts';
import { fromWords, wordAt } from '../../base/bits.ts';
import { SynodError } from '../../base/errors.ts';
import type { AtomicAnswer } from '../../machine/kv/protocol/decode.ts';
import { item, type Item as MachineItem } from '../../machine/kv/protocol/encode.ts';
import {
  KV_CONFLICT,
  KV_NOT_A_NUMBER,
  KV_OK,
  KV_REPLY_BYTES,
  KV_REPLY_REVISION_BYTE,
  kv,
} from '../../machine/kv/protocol/single-key.ts';
import { AtomicBuilder } from './atomic-builder.ts';
import { checkFunction, checkInteger, checkOptions } from './check-options.ts';
import type { StoreContext } from './context.ts';
import { KeepAlive, lost } from './keep-alive.ts';
import { type AnyKey, checkBounded, checkKeys, type Keyspace, recipeKeys } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import { clearKeys, countKeys, MergedListing } from './listing.ts';
import {
  attach,
  calling,
  checkAddend,
  checkOf,
  checkTtl,
  guardOf,
  naming,
  notANumber,
  putBytes,
  putOf,
  sameShard,
  wholeMs,
} from './operations.ts';
import { type BufferedTransaction, CONFLICT, retryOnConflict, runTransaction } from './transaction.ts';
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
import { Watcher } from './watcher.ts';

type Conditional = Named & { if?: Expected<unknown> };

export class StoreHandle implements StoreContext {
  readonly calls: KvCalls;
  readonly keys: Keyspace;
  readonly codecOf: (key: AnyKey) => Codec<unknown>;
  readonly #consistency: ReadOptions['consistency'];

  constructor(
    calls: KvCalls,
    keys: Keyspace,
    codecOf: (key: AnyKey) => Codec<unknown>,
    consistency?: ReadOptions['consistency'],
  ) {
    this.calls = calls;
    this.keys = keys;
    this.codecOf = codecOf;
    this.#consistency = consistency;
  }

  /** With the store's consistency where none is said. */
  reading(options: ReadOptions | undefined): ReadOptions | undefined {
    return this.#consistency === undefined
      ? options
      : { ...options, consistency: options?.consistency ?? this.#consistency };
  }

  /** It is not `async`, because a suspended function takes as much memory as the rest of the call. */
  get(key: AnyKey, options?: ReadOptions): Promise<Entry<unknown> | undefined> {
    try {
      checkOptions('get', options);
      const codec = this.codecOf(key);
      const query = kv.get(this.#nameOf(key));
      return this.calls.read(this.keys.route(key), query, this.reading(options)).then((reply) => entryIn(reply, codec));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #nameOf(key: AnyKey): Uint8Array | string {
    return this.keys.asText?.(key) ?? this.keys.encode(key);
  }

  async put(
    key: AnyKey,
    value: unknown,
    options?: PutOptions & Named & { if?: Expected<unknown> },
  ): Promise<number | undefined> {
    checkOptions('put', options);
    if (options === undefined || options === null || isPlain(options)) {
      const name = this.#nameOf(key);
      const codec = this.codecOf(key);
      const command = kv.put(name, codec === text && typeof value === 'string' ? value : codec.encode(value));
      return revisionIn(await this.calls.propose(this.keys.route(key), command, calling(options)));
    }
    const { lease, if: expected } = options;
    const answer = await this.write(key, [putOf(this, key, value, options)], expected, options);
    if (answer.status !== KV_OK) return undefined;
    attach(lease, { route: this.keys.route(key), key: this.keys.encode(key), revision: answer.revision });
    return answer.revision;
  }

  /** One command on a key, under what is expected of it and of a lock. */
  async write(
    key: AnyKey,
    operations: readonly MachineItem[],
    expected: Expected<unknown> | undefined,
    options: (GuardOptions & Named) | undefined,
  ): Promise<AtomicAnswer> {
    const checks = expected === undefined ? [] : [checkOf(this, key, expected)];
    return this.guarded(this.keys.route(key), { checks, operations }, options);
  }

  /** Adds the check of a lock that the write is given; throws ERR_SYNOD_LOST where that fails. */
  async guarded(
    route: string,
    items: { checks: readonly MachineItem[]; operations: readonly MachineItem[]; others?: readonly MachineItem[] },
    options: (GuardOptions & Named) | undefined,
  ): Promise<AtomicAnswer> {
    const guard = guardOf(options ?? {});
    if (guard === undefined) return this.calls.atomic(route, items, naming(options));
    sameShard(await this.calls.host.routing, route, guard.route);
    // The guard stands last, so that the places of the others stay what they are.
    const checks = [...items.checks, guard.check];
    const answer = await this.calls.atomic(route, { ...items, checks }, naming(options));
    if (answer.failed.includes(items.checks.length)) throw lost(guard.name, 'somebody else has it, or had it since');
    return answer;
  }

  async delete(key: AnyKey, options?: GuardOptions & Named & { if?: Expected<unknown> }): Promise<boolean> {
    checkOptions('delete', options);
    const { if: expected, held, id } = options ?? {};
    if (expected === undefined && held === undefined && id === undefined) {
      const command = kv.delete(this.#nameOf(key));
      const reply = await this.calls.propose(this.keys.route(key), command, calling(options));
      return kv.decodeReply(reply).status === 'ok';
    }
    const answer = await this.write(key, [item.delete(this.keys.encode(key))], expected, options);
    return answer.status === KV_OK && answer.results[0]?.status === KV_OK;
  }

  async increment(key: AnyKey, by = 1, options?: WriteOptions & Conditional): Promise<number | undefined> {
    checkOptions('increment', options);
    const operation = item.increment(this.keys.encode(key), checkAddend(by), checkTtl(options?.ttlMs));
    const { status, results } = await this.write(key, [operation], options?.if, options);
    if (status === KV_NOT_A_NUMBER) throw notANumber(key);
    return status === KV_CONFLICT ? undefined : Number(new TextDecoder().decode(results[0]?.value));
  }

  async touch(key: AnyKey, options: WriteOptions & Conditional): Promise<boolean> {
    checkOptions('touch', options);
    const operation = item.touch(this.keys.encode(key), wholeMs('ttlMs', options?.ttlMs));
    const { results } = await this.write(key, [operation], options.if, options);
    return results[0]?.status === KV_OK;
  }

  async update(key: AnyKey, change: (value: unknown) => unknown, options?: PutOptions): Promise<Entry<unknown>> {
    checkOptions('update', options);
    checkFunction('update function', change);
    const codec = this.codecOf(key);
    const route = this.keys.route(key);
    return retryOnConflict(options, async (attempt) => {
      const reply = await this.calls.read(route, kv.get(this.#nameOf(key)), attempt);
      const stored = reply[0] === KV_OK ? reply.subarray(KV_REPLY_BYTES) : undefined;
      const bytes = encodeChanged(codec, stored, change);
      const operation = putBytes(this, key, bytes, options ?? {}, true);
      const expected = stored === undefined ? 'absent' : revisionIn(reply);
      const { status, revision } = await this.write(key, [operation], expected, { ...options, ...attempt });
      if (status !== KV_OK) return CONFLICT;
      attach(options?.lease, { route, key: operation.key, revision });
      return { value: codec.decode(bytes), revision };
    });
  }

  list(keys: Keys<AnyKey>, options?: ListOptions<AnyKey> & { keysOnly?: boolean }): MergedListing {
    checkKeys(keys);
    checkOptions('list', options);
    if (options?.limit !== Number.POSITIVE_INFINITY) checkInteger('limit', options?.limit ?? 0, 0);
    return new MergedListing(this, keys, options ?? {});
  }

  async count(keys: Keys<AnyKey>, options?: ReadOptions): Promise<number> {
    checkKeys(keys);
    checkOptions('count', options);
    return countKeys(this, keys, options);
  }

  async clear(keys: Keys<AnyKey>, options?: GuardOptions): Promise<number> {
    checkKeys(keys);
    checkBounded(keys);
    checkOptions('clear', options);
    return clearKeys(this, keys, options);
  }

  watch(keys: Keys<AnyKey>, options?: WatchOptions): Watcher {
    checkKeys(keys);
    checkOptions('watch', options);
    return new Watcher(this, keys, options ?? {});
  }

  atomic(): AtomicBuilder {
    return new AtomicBuilder(this);
  }

  transaction<Result>(
    work: (tx: BufferedTransaction) => Promise<Result> | Result,
    options?: GuardOptions,
  ): Promise<Result> {
    checkOptions('transaction', options);
    checkFunction('transaction function', work);
    return runTransaction(this, work, options);
  }

  async lease(options: HoldOptions): Promise<Lease> {
    checkOptions('lease', options);
    const ttlMs = wholeMs('ttlMs', options?.ttlMs);
    const name = `lease-${crypto.randomUUID()}`;
    const key = recipeKeys('lease', name).encode('');
    const since = performance.now();
    const operations = [item.put(key, new Uint8Array(), ttlMs)];
    const { revision } = await this.calls.atomic(name, { operations }, calling(options));
    return new KeepAlive(this.calls, name, { route: name, key, revision }, ttlMs, since);
  }

  shardOf(key: AnyKey): number {
    const { routing } = this.calls.host;
    if (!(routing instanceof Promise)) return shardOf(this.keys.route(key), routing);
    throw new SynodError('ERR_SYNOD_CONFIG', 'This client has not heard of its cluster yet: ask after a first call.');
  }
}

/** True for a put that the first release's command can say. */
function isPlain({ ttlMs, lease, held, id, if: expected }: PutOptions & Named & { if?: Expected<unknown> }): boolean {
  const areNone = ttlMs === undefined && lease === undefined && held === undefined;
  return areNone && expected === undefined && id === undefined;
}

/**
 * Encodes the result of an update function. An unchanged value keeps its bytes, so that a schema's transform is not
 * applied to its own output.
 */
function encodeChanged(
  codec: Codec<unknown>,
  stored: Uint8Array | undefined,
  change: (value: unknown) => unknown,
): Uint8Array {
  if (stored === undefined) return codec.encode(change(undefined));
  // The function may modify its argument, which the `bytes` codec does not copy.
  const value = change(codec.decode(new Uint8Array(stored)));
  return isDeepStrictEqual(value, codec.decode(stored)) ? stored : codec.encode(value);
}

function entryIn(reply: Uint8Array, codec: Codec<unknown>): Entry<unknown> | undefined {
  if (reply[0] !== KV_OK) return undefined;
  return { value: codec.decode(reply.subarray(KV_REPLY_BYTES)), revision: revisionIn(reply) };
}

function revisionIn(reply: Uint8Array): number {
  return fromWords(wordAt(reply, KV_REPLY_REVISION_BYTE), wordAt(reply, KV_REPLY_REVISION_BYTE + 4));
}
