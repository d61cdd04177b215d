/** `kv`: commands of the key-value machine as functions, and, called with a handle, the typed store on it. */

import { bytes, type Codec, type CodecsByPrefix, codecByKey, text } from '../../api/codecs.ts';
import type { Consistency } from '../../api/options.ts';
import { kv as commands } from '../../machine/kv/protocol/single-key.ts';
import { checkOptions, invalid } from './check-options.ts';
import { type AnyKey, byteKeys, textKeys } from './keyspace.ts';
import { type Host, KvCalls } from './kv-calls.ts';
import { wholeMs } from './operations.ts';
import { StoreHandle } from './store.ts';
import type { ByteKeys, InputsOf, Store, TypesOf } from './types.ts';

export interface StoreOptions {
  /**
   * Stands before every key and is not seen in any answer.
   * A prefix with a whole `{tag}` keeps all keys of the handle in one shard, so that every transaction is possible.
   */
  prefix?: string;
  /** Of reads that name none; 'linearizable' where nothing is said. */
  consistency?: Consistency;
  /**
   * How long the `id` of a write is remembered, in milliseconds. Default: one day. Each id takes about 260 bytes of
   * memory on every replica for this long.
   */
  idsKeptMs?: number;
}

export interface OpenStore {
  /** Values are strings. */
  (host: Host, options?: StoreOptions): Store;
  /** Keys are bytes of any kind, and so are values where no codec is given. */
  <Value = Uint8Array>(
    host: Host,
    options: StoreOptions & { keys: 'bytes'; codec?: Codec<Value> },
  ): Store<ByteKeys<Value>>;
  /** A codec whose input type differs from its output type, such as a schema with a transform. */
  <Value, Input>(
    host: Host,
    options: StoreOptions & { codec: Codec<Value, Input> },
  ): Store<{ [key: string]: Value }, { [key: string]: Input }>;
  /** One codec for all values: `kv<Cart>(cluster, { codec: json })`. */
  <Value>(host: Host, options: StoreOptions & { codec: Codec<Value> }): Store<{ [key: string]: Value }>;
  /** A codec for each prefix: only keys with one of them are taken, and each has its type. */
  <Codecs extends CodecsByPrefix>(
    host: Host,
    options: StoreOptions & { codec: Codecs },
  ): Store<TypesOf<Codecs>, InputsOf<Codecs>>;
}

type AnyOptions = StoreOptions & { keys?: 'bytes'; codec?: Codec<unknown> | CodecsByPrefix };

function openStore(host: Host, options: AnyOptions = {}): unknown {
  checkOptions('kv', options);
  const { prefix = '', consistency, keys: kind, codec = kind === 'bytes' ? bytes : text } = options;
  if (typeof prefix !== 'string') throw invalid('prefix', 'a string', prefix);
  if (kind !== undefined && kind !== 'bytes') throw invalid('keys', "'bytes'", kind);
  if (options.idsKeptMs !== undefined) wholeMs('idsKeptMs', options.idsKeptMs);
  const find = codecByKey(codec as Codec<unknown>);
  const codecOf = (key: AnyKey): Codec<unknown> => find(typeof key === 'string' ? key : '');
  const keys = kind === 'bytes' ? byteKeys(prefix) : textKeys(prefix);
  return new StoreHandle(KvCalls.of(host), keys, codecOf, consistency, options.idsKeptMs);
}

/** Builds commands (`kv.put(…)`), and opens a typed store on a handle: `kv(cluster)`. */
export const kv: typeof commands & OpenStore = Object.assign(openStore as OpenStore, commands);

/** `watch` as a method of a handle: the same as `kv(handle).watch(…)`, with values as strings. */
export function watchOf(host: Host): Store['watch'] {
  const store = kv(host);
  return store.watch.bind(store);
}
