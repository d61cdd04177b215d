/**
 * `synod/unstorage`: a driver for unstorage, and so for Nitro and Nuxt. It does not import unstorage.
 *
 * @module synod/unstorage
 */

import { bytes } from '../api/codecs/codecs.ts';
import type { SynodError } from '../base/errors.ts';
import type { Host } from '../store/kv-calls.ts';
import { kv } from '../store/open.ts';
import type { Store } from '../store/types.ts';
import { type AdapterOptions, checkAdapterOptions, expiryAfter } from './options.ts';

/** The options of `synodDriver`. */
export interface DriverOptions extends AdapterOptions {
  /** The default time to live of an item, in seconds. By default items do not expire. */
  ttl?: number;
}

/** The options of one write. */
export interface ItemOptions {
  /** The item's time to live in seconds. */
  ttl?: number;
}

/** Receives each change of an item. An item that expires is reported as `'remove'`. */
export type WatchCallback = (event: 'update' | 'remove', key: string) => unknown;

/** The subset of unstorage's `Driver` interface that Synod implements. */
export interface SynodDriver {
  /** The driver's name, which is always `'synod'`. */
  name: string;
  /** Tells unstorage which optional features the driver has. */
  flags: {
    /** Items can expire. */
    ttl: true;
  };
  /** Resolves with true if the item exists, without reading its value. */
  hasItem(key: string): Promise<boolean>;
  /** Reads an item as UTF-8 text. Resolves with null if it does not exist. */
  getItem(key: string): Promise<string | null>;
  /** Reads an item's bytes. Resolves with null if it does not exist. */
  getItemRaw(key: string): Promise<Buffer | null>;
  /** Writes an item as UTF-8 text, and replaces its expiry. */
  setItem(key: string, value: string, options?: ItemOptions): Promise<void>;
  /** Writes an item's bytes, and replaces its expiry. */
  setItemRaw(key: string, value: Uint8Array | ArrayBuffer | string, options?: ItemOptions): Promise<void>;
  /** Deletes an item, if it exists. */
  removeItem(key: string): Promise<void>;
  /** Lists the keys that begin with `base`, in byte order. */
  getKeys(base?: string): Promise<string[]>;
  /** Deletes the items whose keys begin with `base`. It is not atomic. */
  clear(base?: string): Promise<void>;
  /** Reports the changes that any process makes, until the returned function is called. */
  watch(callback: WatchCallback): () => Promise<void>;
  /** Ends the driver's watches. The cluster, node or client stays open. */
  dispose(): Promise<void>;
}

/**
 * Creates an unstorage driver that stores items under `<prefix><key>`. The default prefix is `'unstorage/'`.
 *
 * @param host A cluster, a node or a client. `dispose` does not close it.
 * @throws {SynodError} `ERR_SYNOD_CONFIG` if `host` or an option is invalid.
 * @example
 * const storage = createStorage({ driver: synodDriver(cluster) });
 * await storage.setItem('cart:7', { apples: 3 }, { ttl: 3600 });
 */
export function synodDriver(host: Host, options: DriverOptions = {}): SynodDriver {
  const defaultTtl = options?.ttl;
  const storeOptions = checkAdapterOptions(options, 'unstorage/', ['ttl']);
  const texts = kv(host, storeOptions);
  const raws = kv<Uint8Array>(host, { ...storeOptions, codec: bytes });
  const expiry = (item: ItemOptions | undefined) => expiryAfter(1000 * (item?.ttl ?? defaultTtl ?? 0));
  const watches = new Set<() => Promise<void>>();
  const setItem: SynodDriver['setItem'] = async (key, value, item) => {
    // unstorage passes strings unescaped, and its other drivers store half an emoji as U+FFFD.
    await texts.put(key, typeof value === 'string' ? value.toWellFormed() : value, expiry(item));
  };
  return {
    name: 'synod',
    flags: { ttl: true },
    hasItem: async (key) => (await raws.count({ key })) > 0,
    getItem: async (key) => (await texts.get(key))?.value ?? null,
    async getItemRaw(key) {
      const value = (await raws.get(key))?.value;
      return value === undefined ? null : Buffer.from(value.buffer, value.byteOffset, value.length);
    },
    setItem,
    async setItemRaw(key, value, item) {
      if (typeof value === 'string') return setItem(key, value, item);
      await raws.put(key, value instanceof ArrayBuffer ? new Uint8Array(value) : value, expiry(item));
    },
    async removeItem(key) {
      await raws.delete(key);
    },
    getKeys: async (base = '') => (await raws.list(base, { keysOnly: true }).toArray()).map(({ key }) => key),
    async clear(base = '') {
      await raws.clear(base);
    },
    watch(callback) {
      const stop = follow(raws, callback);
      watches.add(stop);
      return () => (watches.delete(stop) ? stop() : Promise.resolve());
    },
    async dispose() {
      await Promise.all([...watches].map((stop) => stop()));
      watches.clear();
    },
  };
}

/**
 * Reports every change of an item, made by any process, until the returned function is called. If changes were missed,
 * it reports each item as updated, and each that has vanished as removed. unstorage has no channel for the errors of a
 * watch, so they become process warnings.
 */
function follow(store: Store<{ [key: string]: Uint8Array }>, callback: WatchCallback): () => Promise<void> {
  const controller = new AbortController();
  const { signal } = controller;
  /** The keys that may exist. */
  const known = new Set<string>();
  const report = (event: 'update' | 'remove', key: string): void => {
    if (event === 'update') known.add(key);
    else known.delete(key);
    Promise.resolve()
      .then(() => callback(event, key))
      .catch(warn);
  };
  const fail = (error: unknown): void => {
    if (!signal.aborted && (error as SynodError).code !== 'ERR_SYNOD_CLOSED') warn(error);
  };
  const list = async (): Promise<void> => {
    for await (const { key } of store.list('', { keysOnly: true, timeout: Infinity, signal })) known.add(key);
  };
  const run = async (changes: AsyncIterable<{ type: string; key?: string }>): Promise<void> => {
    let vanished = new Set<string>();
    for await (const { type, key } of changes) {
      if (type === 'reset') vanished = new Set(known);
      else if (key === undefined) for (const gone of vanished) report('remove', gone);
      else {
        vanished.delete(key);
        report(type === 'put' ? 'update' : 'remove', key);
      }
    }
  };
  const watching = run(store.watch('', { signal }));
  const listing = list().catch(fail);
  const running = watching
    .catch(async (error: SynodError) => {
      if (error.code !== 'ERR_SYNOD_REVISION_GONE') throw error;
      await listing;
      await run(store.watch('', { initial: true, signal }));
    })
    .catch(fail);
  return async () => {
    controller.abort();
    await Promise.all([running, listing]);
  };
}

function warn(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : String(error));
}
