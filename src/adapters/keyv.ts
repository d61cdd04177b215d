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
/** A key with the separator and without a namespace has this prefix instead, which no escaped namespace gives. */
const SEPARATED_PREFIX = ':/';

const isInvalidKey = (error: unknown): boolean => (error as SynodError).code === 'ERR_SYNOD_KEY';

const sharedAdapter = (namespace: string): SynodError =>
  new SynodError(
    'ERR_SYNOD_CONFIG',
    `This adapter cannot serve both the namespace ${JSON.stringify(namespace)} and another, or none. Create a separate KeyvSynod for each namespace.`,
  );

/** Keyv 6 assigns its namespace only to an adapter that has these methods. Some releases of Keyv 5 call them wrongly. */
function furtherMethods(adapter: KeyvSynod): object {
  return {
    has: async (key: string) => (await adapter.get(key)) !== undefined,
    hasMany: async (keys: string[]) => (await adapter.getMany(keys)).map((value) => value !== undefined),
    async setMany(entries: { key: string; value: string; ttl?: number }[]): Promise<boolean[]> {
      const results: boolean[] = [];
      for (const { key, value, ttl } of entries) results.push(await adapter.set(key, value, ttl));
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
  /** True if the latest Keyv 6 that has taken this adapter has assigned no namespace, or if an earlier one has not. */
  #awaitsNamespace = false;
  #hasPlainUser = false;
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
  }

  /** @internal Keyv 6 reads this before it looks for methods. Without capabilities, it passes times to live as Keyv 5 does. */
  get capabilities(): undefined {
    if (this.#version === undefined) Object.assign(this, furtherMethods(this));
    this.#hasPlainUser ||= this.#awaitsNamespace;
    this.#awaitsNamespace = true;
    this.#version ??= 6;
    return undefined;
  }

  /**
   * The namespace of the entries, which Keyv assigns. `clear` and `iterator` cover only this namespace. Replacing a
   * chosen namespace throws `ERR_SYNOD_CONFIG`, because two Keyv instances would then share their entries.
   */
  get namespace(): string | undefined {
    return this.#namespace;
  }

  /** Called by Keyv. */
  set namespace(name: string | undefined) {
    const chosen = this.#namespace;
    this.#awaitsNamespace = false;
    if (chosen && (chosen !== DEFAULT_NAMESPACE || this.#version === 6) && chosen !== name) throw sharedAdapter(chosen);
    if (name && this.#hasPlainUser) throw sharedAdapter(name);
    this.#namespace = name;
    this.#version ??= 5;
  }

  /** Reads the string that Keyv stored. Resolves with undefined if the key is missing or has expired. */
  async get<Value>(key: string): Promise<Value | undefined> {
    return (await this.#store.get(this.#storedKey(key)))?.value as Value | undefined;
  }

  /** Reads several keys in one batch. The results are in the order of `keys`, with undefined for a missing one. */
  async getMany<Value>(keys: string[]): Promise<(Value | undefined)[]> {
    try {
      const entries = await this.#store.getMany(keys.map((key) => this.#storedKey(key)));
      return entries.map((entry) => entry?.value as Value | undefined);
    } catch (error) {
      if (!isInvalidKey(error)) throw error;
      // A key that cannot be stored is a miss, and must not turn the other keys into misses.
      const missIfInvalid = (other: unknown) => (isInvalidKey(other) ? undefined : Promise.reject(other));
      return Promise.all(keys.map((key) => this.get<Value>(key).catch(missIfInvalid)));
    }
  }

  /** `value` is the string that Keyv's serializer produced. `ttl` is in milliseconds. */
  async set(key: string, value: string, ttl?: number): Promise<boolean> {
    const name = this.#storedKey(key);
    const write = this.#store.put(name, value, expiryAfter(ttl));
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
  delete(key: string): Promise<boolean> {
    return this.#store.delete(this.#storedKey(key));
  }

  /** Deletes all keys of the namespace. It is not atomic. */
  async clear(): Promise<void> {
    if (!this.#sharesPrefix) {
      await this.#store.clear(this.#prefix());
      return;
    }
    // A weaker listing could miss an acknowledged write, which would then outlive the call.
    const all = this.#store.list(this.#prefix(), { keysOnly: true, consistency: 'linearizable' });
    const keys: string[] = [];
    for await (const { key } of all) if (!key.includes(SEPARATOR)) keys.push(key);
    await Promise.all([this.#store.deleteMany(keys), this.#store.clear(SEPARATED_PREFIX)]);
  }

  /**
   * Yields `[key, value]` for each entry of the namespace.
   *
   * @param _namespace The namespace of the calling Keyv instance, which has already assigned it.
   */
  async *iterator<Value>(_namespace?: string): AsyncGenerator<(string | Awaited<Value> | undefined)[], void> {
    const [prefix, isShared] = [this.#prefix(), this.#sharesPrefix];
    for await (const { key, value } of this.#store.list(prefix))
      if (!(isShared && key.includes(SEPARATOR))) yield [key.slice(prefix.length), value];
    if (!isShared) return;
    for await (const { key, value } of this.#store.list(SEPARATED_PREFIX))
      yield [key.slice(SEPARATED_PREFIX.length), value];
  }

  /** True if the entries of all namespaces of Keyv 6 have this adapter's prefix too. */
  get #sharesPrefix(): boolean {
    return this.#version !== 5 && !this.#namespace;
  }

  #storedKey(key: string): string {
    return (this.#sharesPrefix && `${key}`.includes(SEPARATOR) ? SEPARATED_PREFIX : this.#prefix()) + key;
  }

  /** The namespace of Keyv 5 is URL-escaped, because otherwise namespace `a` would also match the keys of `a/b`. */
  #prefix(): string {
    const name = this.#namespace ?? '';
    if (name && this.#awaitsNamespace) throw sharedAdapter(name);
    return this.#version === 6 && name ? `/${name}${SEPARATOR}` : `${encodeURIComponent(name)}/`;
  }
}
