/**
 * `synod/keyv`: a storage adapter for Keyv 5 and 6, and through Keyv for cache-manager. It does not import Keyv.
 *
 * @module synod/keyv
 */

import { EventEmitter } from 'node:events';
import { SynodError } from '../base/errors.ts';
import { InFlightMap } from '../base/in-flight-map.ts';
import type { Host } from '../store/kv-calls.ts';
import { kv } from '../store/open.ts';
import type { Store } from '../store/types.ts';
import { type AdapterOptions, checkAdapterOptions, expiryAfter } from './options.ts';

export type { AdapterOptions } from './options.ts';

/** The errors of a `set` after which the cluster still serves the old value, and accepts its deletion. */
const REFUSALS: readonly string[] = ['ERR_SYNOD_PAYLOAD_TOO_LARGE', 'ERR_SYNOD_STATE_FULL'];

/** Keyv 5 assigns this namespace at first, and the program may then choose another. */
const DEFAULT_NAMESPACE = 'keyv';

/** Keyv 6 stores an entry as `/<namespace>::<key>`, and without a namespace as `/<key>`. */
const SEPARATOR = '::';
/**
 * Without a namespace, a key with the separator looks like the entry of one. It therefore gets an empty mark under this
 * prefix, which no escaped namespace gives. The mark outlives the entry by a margin.
 */
const MARKS = ':';
const MARK_MARGIN_MS = 60_000;

const isInvalidKey = (error: unknown): boolean => (error as SynodError).code === 'ERR_SYNOD_KEY';

const sharedAdapter = (namespace: string): SynodError =>
  new SynodError(
    'ERR_SYNOD_CONFIG',
    `This adapter cannot serve both the namespace ${JSON.stringify(namespace)} and another, or none. Create a separate KeyvSynod for each namespace.`,
  );

/** Keyv 6 needs these methods, and some releases of Keyv 5 would call them wrongly. */
function furtherMethods(adapter: KeyvSynod): object {
  return {
    has: async (key: string) => (await adapter.get(key)) !== undefined,
    hasMany: async (keys: string[]) => (await adapter.getMany(keys)).map((value) => value !== undefined),
    async setMany(entries: { key: string; value: string; expires?: number }[]): Promise<boolean[]> {
      const results: boolean[] = [];
      for (const { key, value, expires } of entries) results.push(await adapter.set(key, value, expires));
      return results;
    },
    async deleteMany(keys: string[]): Promise<boolean[]> {
      // One key that fails must not keep the others in the cache.
      const failed = (error: unknown): boolean => {
        if (adapter.listenerCount('error') > 0) adapter.emit('error', error);
        return false;
      };
      const results: boolean[] = [];
      for (const key of keys) results.push(await adapter.delete(key).catch(failed));
      return results;
    },
  };
}

/**
 * Stores Keyv's entries under a prefix, by default `'keyv/'`, and keeps their namespaces apart.
 *
 * @example
 * const cache = new Keyv({ store: new KeyvSynod(cluster), namespace: 'prices' });
 * await cache.set('apple', 3, 60_000);
 */
export class KeyvSynod extends EventEmitter {
  #namespace: string | undefined;
  /** Keyv 5 assigns the namespace even if it has none, and never asks for the capabilities. */
  #version: 5 | 6 | undefined;
  /** True from Keyv 6's look at the capabilities until it listens for errors, by which it takes the adapter. */
  #isOffered = false;
  /** True if the latest Keyv 6 that has taken this adapter has assigned no namespace, or if an earlier one has not. */
  #awaitsNamespace = false;
  #hasPlainUser = false;
  /** The number of instances of Keyv 6 that have taken this adapter. */
  #users = 0;
  /** The text between a namespace of Keyv 6 and the key. Another one hides the entries that were stored before. */
  namespaceSeparator: string = SEPARATOR;
  /**
   * Keyv 5 offers `iterator()` only if `opts.dialect` names a database on Keyv's fixed list. Synod is not on that list,
   * so this adapter reports etcd, the most similar one.
   */
  readonly opts = {
    /** Always `'etcd'`. */
    dialect: 'etcd',
    /** Always empty, because the adapter opens no connection of its own. */
    url: '',
  };
  readonly #store: Store;
  /** The latest write in flight of each key. */
  readonly #writes = new InFlightMap<string, Promise<unknown>>();

  /**
   * @param host A cluster, a node or a client. The adapter never closes it.
   * @throws {SynodError} `ERR_SYNOD_CONFIG` if `host` or an option is invalid.
   */
  constructor(host: Host, options: AdapterOptions = {}) {
    super();
    this.#store = kv(host, checkAdapterOptions(options, 'keyv/'));
    this.on('newListener', (event) => {
      if (event !== 'error' || !this.#isOffered) return;
      this.#isOffered = false;
      this.#users += 1;
      this.#hasPlainUser ||= this.#awaitsNamespace;
      this.#awaitsNamespace = true;
    });
  }

  /** @internal Keyv 6 reads this first. It then assigns its namespace, and passes dates in place of times to live. */
  get capabilities(): { expires: true } | undefined {
    if (this.#version === 5) return undefined;
    if (this.#version === undefined) Object.assign(this, furtherMethods(this));
    this.#version = 6;
    this.#isOffered = true;
    queueMicrotask(() => {
      this.#isOffered = false;
    });
    return { expires: true };
  }

  /**
   * The namespace of the entries, which Keyv assigns. `clear` and `iterator` cover only this namespace. Replacing a
   * chosen namespace throws `ERR_SYNOD_CONFIG`, because two Keyv instances would then share their entries. A Keyv 6 that has
   * the adapter to itself may change its namespace.
   */
  get namespace(): string | undefined {
    return this.#namespace;
  }

  /** Called by Keyv. */
  set namespace(name: string | undefined) {
    const chosen = this.#users === 1 ? undefined : this.#namespace;
    this.#awaitsNamespace = false;
    if (chosen && (chosen !== DEFAULT_NAMESPACE || this.#version === 6) && chosen !== name) throw sharedAdapter(chosen);
    if (name && this.#hasPlainUser) throw sharedAdapter(name);
    this.#namespace = name;
    this.#version ??= 5;
  }

  /** Reads the string that Keyv stored. Resolves with undefined if the key is missing or has expired. */
  async get<Value>(key: string): Promise<Value | undefined> {
    return (await this.#store.get(this.#prefix() + key))?.value as Value | undefined;
  }

  /** Reads several keys in one batch. The results are in the order of `keys`, with undefined for a missing one. */
  async getMany<Value>(keys: string[]): Promise<(Value | undefined)[]> {
    try {
      const entries = await this.#store.getMany(keys.map((key) => this.#prefix() + key));
      return entries.map((entry) => entry?.value as Value | undefined);
    } catch (error) {
      if (!isInvalidKey(error)) throw error;
      // A key that cannot be stored is a miss, and must not turn the other keys into misses.
      const missIfInvalid = (other: unknown) => (isInvalidKey(other) ? undefined : Promise.reject(other));
      return Promise.all(keys.map((key) => this.get<Value>(key).catch(missIfInvalid)));
    }
  }

  /** `value` is the string that Keyv's serializer produced. `ttl` is in milliseconds, and under Keyv 6 a Unix time. */
  async set(key: string, value: string, ttl?: number): Promise<boolean> {
    const name = this.#prefix() + key;
    const isDate = this.#version === 6 && typeof ttl === 'number';
    const ttlMs = isDate ? ttl - Date.now() : ttl;
    if (isDate && (ttlMs as number) <= 0) return this.delete(key).then(() => true);
    const entry = this.#store.put(name, value, expiryAfter(ttlMs));
    const write = this.#needsMark(key)
      ? Promise.all([entry, this.#store.put(MARKS + key, '', expiryAfter(ttlMs && ttlMs + MARK_MARGIN_MS))])
      : entry;
    this.#writes.set(name, write);
    try {
      await write;
      return true;
    } catch (error) {
      // Keyv reports the error only as an event, so the cache would go on serving the value that was to be replaced.
      const isRefused = REFUSALS.includes((error as SynodError).code);
      if (isRefused && this.#writes.get(name) === write) await this.#store.delete(name);
      throw error;
    } finally {
      if (this.#writes.get(name) === write) this.#writes.delete(name);
    }
  }

  /** Deletes a key. Resolves with false if it did not exist. */
  async delete(key: string): Promise<boolean> {
    const name = this.#prefix() + key;
    return this.#needsMark(key) ? (await this.#store.deleteMany([name, MARKS + key]))[0] : this.#store.delete(name);
  }

  /**
   * Deletes all keys of the namespace. It is not atomic.
   *
   * @throws {SynodError} `ERR_SYNOD_CONFIG` if Keyv 6 has no namespace, and has had to leave keys that may belong to one.
   */
  async clear(): Promise<void> {
    const prefix = this.#prefix();
    if (!this.#sharesPrefix) {
      await this.#store.clear(prefix);
      return;
    }
    // A weaker listing could miss an acknowledged write, which would then outlive the call.
    const all = this.#store.list(prefix, { keysOnly: true, consistency: 'linearizable' });
    const keys: string[] = [];
    try {
      for await (const { key } of this.#withoutNamespace(all))
        keys.push(key, ...(key.includes(SEPARATOR) ? [MARKS + key.slice(prefix.length)] : []));
    } finally {
      await this.#store.deleteMany(keys);
    }
  }

  /**
   * Yields `[key, value]` for each entry of the namespace, in key order.
   *
   * @param namespace The namespace of the calling Keyv instance.
   * @throws {SynodError} `ERR_SYNOD_CONFIG` at the end, if Keyv 6 has no namespace, and has skipped keys that may belong to one.
   */
  async *iterator<Value>(namespace?: string): AsyncGenerator<(string | Awaited<Value> | undefined)[], void> {
    const prefix = this.#prefix();
    const all = this.#store.list(prefix);
    for await (const { key, value } of this.#sharesPrefix && !namespace ? this.#withoutNamespace(all) : all)
      yield [key.slice(prefix.length), value];
  }

  /** Yields the entries that certainly belong to no namespace. If it has skipped any, it throws at the end. */
  async *#withoutNamespace<Entry extends { key: string }>(entries: AsyncIterable<Entry>): AsyncGenerator<Entry> {
    const marks = this.#store.list(MARKS, { keysOnly: true, consistency: 'linearizable' });
    const own = new Set(await Array.fromAsync(marks, ({ key }) => this.#prefix() + key.slice(MARKS.length)));
    let hasSkipped = false;
    for await (const entry of entries) {
      if (entry.key.includes(SEPARATOR) && !own.has(entry.key)) hasSkipped = true;
      else yield entry;
    }
    if (hasSkipped)
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        `Keyv has no namespace, so it has skipped keys with "${SEPARATOR}" that another instance, or Synod 0.13, has stored. ` +
          "Give it a namespace. To delete the entries of all instances, pass the adapter's prefix to kv(cluster).clear().",
      );
  }

  /** True if the entries of all namespaces of Keyv 6 have this adapter's prefix too. */
  get #sharesPrefix(): boolean {
    return this.#version !== 5 && !this.#namespace;
  }

  #needsMark(key: string): boolean {
    return this.#version === 6 && !this.#namespace && `${key}`.includes(SEPARATOR);
  }

  /** The namespace of Keyv 5 is URL-escaped, because otherwise namespace `a` would also match the keys of `a/b`. */
  #prefix(): string {
    const name = this.#namespace ?? '';
    if (name && this.#awaitsNamespace) throw sharedAdapter(name);
    return this.#version === 6 && name ? `/${name}${this.namespaceSeparator}` : `${encodeURIComponent(name)}/`;
  }
}
