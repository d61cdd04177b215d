/**
 * Defines the public `kv` export. Calling it opens a key-value store on a cluster, node or client. Its properties, such
 * as `kv.put`, encode raw kv commands.
 */

import { bytes, type Codec, type CodecsByPrefix, codecByKey, text } from '../api/codecs/codecs.ts';
import { structured } from '../api/codecs/structured-codec.ts';
import type { CallOptions, Consistency } from '../api/options.ts';
import { kv as commands } from '../wire/kv/single-key.ts';
import { checkOptions, invalid } from './check-options.ts';
import { STRUCTURED_OR_COUNTER } from './counters.ts';
import { type AnyKey, byteKeys, textKeys } from './keyspace.ts';
import { type Host, KvCalls } from './kv-calls.ts';
import { wholeMs } from './operations.ts';
import { StoreHandle } from './store.ts';
import type { ByteKeys, InputsOf, Store, TypesOf } from './types.ts';

/** `timeout` and `signal` apply to every call that does not set its own. */
export interface StoreOptions extends CallOptions {
  /**
   * Prepended to every key, and removed from results. A prefix with a complete `{tag}` keeps all keys of the store in
   * one shard, so that any of them can be combined in a transaction. Beside a store-backed machine, the prefix must not
   * begin with the brace.
   */
  prefix?: string;
  /** The consistency of reads that do not specify one. Default: 'linearizable'. */
  consistency?: Consistency;
  /**
   * How long the `id` of a write is remembered, in milliseconds. Default: one day. Each id takes about 170 bytes of
   * memory on every replica for this long.
   */
  idsKeptMs?: number;
  /**
   * Gives a tool access to the values of a store-backed machine, whose keys begin with `{`. Its writes bypass the
   * machine's rules. By default, the store refuses such keys and skips them in ranges.
   */
  machineValues?: boolean;
}

/**
 * The ways to call `kv`. The `codec` option determines the types of the store's values.
 *
 * @category Unpromised
 */
export interface OpenStore {
  /** Opens a store whose keys and values are strings. */
  (host: Host, options?: StoreOptions): Store;
  /** Opens a store whose keys are arbitrary bytes. Its values are bytes too, unless a codec is given. */
  <Value = Uint8Array>(
    host: Host,
    options: StoreOptions & { keys: 'bytes'; codec?: Codec<Value> },
  ): Store<ByteKeys<Value>>;
  /** Opens a store with a codec whose input type differs from its output type, such as a schema with a transform. */
  <Value, Input>(
    host: Host,
    options: StoreOptions & { codec: Codec<Value, Input> },
  ): Store<{ [key: string]: Value }, { [key: string]: Input }>;
  /** Opens a store that uses one codec for all values, for example `kv<Cart>(cluster, { codec: json })`. */
  <Value>(host: Host, options: StoreOptions & { codec: Codec<Value> }): Store<{ [key: string]: Value }>;
  /** Opens a store with a separate codec for each key prefix. Keys that match none of the prefixes are rejected. */
  <Codecs extends CodecsByPrefix>(
    host: Host,
    options: StoreOptions & { codec: Codecs },
  ): Store<TypesOf<Codecs>, InputsOf<Codecs>>;
}

type AnyOptions = StoreOptions & { keys?: 'bytes'; codec?: Codec<unknown> | CodecsByPrefix };

function openStore(host: Host, given?: AnyOptions): unknown {
  checkOptions('kv', given);
  const options = given ?? {};
  const { prefix = '', keys: kind, codec = kind === 'bytes' ? bytes : text } = options;
  if (typeof prefix !== 'string') throw invalid('prefix', 'a string', prefix);
  if (kind !== undefined && kind !== 'bytes') throw invalid('keys', "'bytes'", kind);
  if (options.idsKeptMs !== undefined) wholeMs('idsKeptMs', options.idsKeptMs);
  const find = codecByKey(codec as Codec<unknown>);
  const codecOf = (key: AnyKey): Codec<unknown> => {
    const found = find(typeof key === 'string' ? key : '');
    return found === structured ? STRUCTURED_OR_COUNTER : found;
  };
  const keys = kind === 'bytes' ? byteKeys(prefix) : textKeys(prefix);
  return new StoreHandle(KvCalls.of(host), keys, codecOf, options, options.machineValues !== true);
}

/**
 * Opens a store on a cluster, node or client. Its properties, such as `kv.put`, build raw commands.
 * @example
 * const carts = kv<string[]>(cluster, { prefix: 'cart/', codec: json });
 */
export const kv: typeof commands & OpenStore = Object.assign(openStore as OpenStore, commands);
