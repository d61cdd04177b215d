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

/** Keyv 6 assigns no namespace to this adapter. It puts the namespace and this text before each key instead. */
const SEPARATOR = '::';

const isInvalidKey = (error: unknown): boolean => (error as SynodError).code === 'ERR_SYNOD_KEY';

/** Yields the entries that belong to no namespace of Keyv 6. If it has skipped any, it throws at the end. */
async function* withoutNamespace<Entry extends { key: string }>(entries: AsyncIterable<Entry>): AsyncGenerator<Entry> {
  let hasSkipped = false;
  for await (const entry of entries) {
    if (entry.key.includes(SEPARATOR)) hasSkipped = true;
    else yield entry;
  }
  if (hasSkipped)
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `Keyv has no namespace, so it has skipped the keys with "${SEPARATOR}", which may belong to other instances. ` +
        "Give it a namespace. To delete the entries of all instances, pass the adapter's prefix to kv(cluster).clear().",
    );
}

/**
 * Stores Keyv's entries under `<prefix><namespace>/<key>`. The default prefix is `'keyv/'`.
 *
 * @example
 * const cache = new Keyv({ store: new KeyvSynod(cluster), namespace: 'prices' });
 * await cache.set('apple', 3, 60_000);
 */
export class KeyvSynod extends EventEmitter {
  #namespace: string | undefined;
  /** Keyv 5 assigns the namespace even if it has none, and Keyv 6 never does. */
  #isAssigned = false;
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

  /**
   * The namespace of the entries, which Keyv 5 assigns. `clear` and `iterator` cover only this namespace. Replacing a
   * chosen namespace throws `ERR_SYNOD_CONFIG`, because two Keyv instances would then share their entries.
   */
  get namespace(): string | undefined {
    return this.#namespace;
  }

  /** Called by Keyv. */
  set namespace(name: string | undefined) {
    const chosen = this.#namespace;
    if (chosen && chosen !== DEFAULT_NAMESPACE && chosen !== name)
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        `This adapter already serves the namespace ${JSON.stringify(chosen)}. Create a separate KeyvSynod for each namespace.`,
      );
    this.#namespace = name;
    this.#isAssigned = true;
  }

  /** Reads the string that Keyv stored. Resolves with undefined if the key is missing or has expired. */
  async get<Value>(key: string): Promise<Value | undefined> {
    return (await this.#store.get(this.#prefix() + key))?.value as Value | undefined;
  }

  /** Reads several keys in one batch. The results are in the order of `keys`, with undefined for a missing one. */
  async getMany<Value>(keys: string[]): Promise<(Value | undefined)[]> {
    const prefix = this.#prefix();
    try {
      const entries = await this.#store.getMany(keys.map((key) => prefix + key));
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
    const name = this.#prefix() + key;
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
    return this.#store.delete(this.#prefix() + key);
  }

  /**
   * Deletes all keys of the namespace. It is not atomic.
   *
   * @throws {SynodError} `ERR_SYNOD_CONFIG` if Keyv 6 has no namespace, and keys with `::` remain. The others are deleted.
   */
  async clear(): Promise<void> {
    const prefix = this.#prefix();
    if (this.#isAssigned) {
      await this.#store.clear(prefix);
      return;
    }
    // A weaker listing could miss an acknowledged write, which would then outlive the call.
    const all = this.#store.list(prefix, { keysOnly: true, consistency: 'linearizable' });
    const keys: string[] = [];
    try {
      for await (const { key } of withoutNamespace(all)) keys.push(key);
    } finally {
      await this.#store.deleteMany(keys);
    }
  }

  /**
   * Yields `[key, value]` for each entry of the namespace, in key order.
   *
   * @param namespace The namespace of the calling Keyv instance.
   * @throws {SynodError} `ERR_SYNOD_CONFIG` at the end, if Keyv 6 has no namespace and keys with `::` were skipped.
   */
  async *iterator<Value>(namespace?: string): AsyncGenerator<(string | Awaited<Value> | undefined)[], void> {
    const prefix = this.#prefix();
    const all = this.#store.list(prefix);
    for await (const { key, value } of this.#isAssigned || namespace ? all : withoutNamespace(all))
      yield [key.slice(prefix.length), value];
  }

  /**
   * Returns the key prefix of the current namespace. The namespace is URL-escaped, because otherwise namespace `a`
   * would also match the keys of namespace `a/b`.
   */
  #prefix(): string {
    return `${encodeURIComponent(this.namespace ?? '')}/`;
  }
}
