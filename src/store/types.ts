/** The public types of the key-value store. */

import type { Codec } from '../api/codecs/codecs.ts';
import type { CallOptions, ReadOptions } from '../api/options.ts';
import type { TemporalMoment } from '../api/temporal.ts';

/**
 * A key-value store on one cluster. If a key contains a hash tag (`{tag}`), the tag selects the key's shard; otherwise
 * the whole key does. Every method rejects unsupported options with `ERR_SYNOD_CONFIG`.
 */
export interface Store<Types extends object = { [key: string]: string }, Inputs extends object = Types> {
  /** Reads a key. Resolves with undefined if it does not exist. */
  get<Key extends KeyOf<Types>>(key: Key, options?: ReadOptions): Promise<Entry<ValueOf<Types, Key>> | undefined>;
  /**
   * Reads a key's remaining lifetime in milliseconds. Resolves with Infinity for a permanent key, and with undefined if
   * the key does not exist. For a key with a lease, it is the time until the lease expires unless it is renewed.
   */
  ttl(key: KeyOf<Types>, options?: ReadOptions): Promise<number | undefined>;
  /**
   * Writes a key and replaces its expiry: without `ttlMs`, `expiresAt` or `lease`, the key becomes permanent.
   * @returns The new revision, or undefined if the condition in `if` fails.
   * @throws {SynodError} `ERR_SYNOD_VALUE`: the codec rejects the value.
   * @throws {SynodError} `ERR_SYNOD_OUTCOME_UNKNOWN`: the write may have been applied. Repeat it with the same `id`.
   * @example
   * await store.put('owner', 'ann', { if: 'absent', ttlMs: 60_000 });
   */
  put<Key extends KeyOf<Types>>(
    key: Key,
    value: ValueOf<Inputs, Key>,
    options?: PutOptions & Named & { if?: never },
  ): Promise<number>;
  /** Writes a key only if the condition in `if` holds. Resolves with the new revision, or else with undefined. */
  put<Key extends KeyOf<Types>>(
    key: Key,
    value: ValueOf<Inputs, Key>,
    options: PutOptions & Named & { if: Expected<ValueOf<Inputs, Key>> },
  ): Promise<number | undefined>;
  /** Deletes a key. Resolves with false if it did not exist or the condition in `if` fails. */
  delete<Key extends KeyOf<Types>>(
    key: Key,
    options?: GuardOptions & Named & { if?: Expected<ValueOf<Inputs, Key>> },
  ): Promise<boolean>;
  /**
   * Adds `by` (default 1) to an integer, starting from 0 for a missing key. `ttlMs` applies only if the key is new. The
   * number is stored in decimal, so `get` returns 5 with the codec `json` and '5' with `text`.
   * @returns The sum, or undefined if the condition in `if` fails.
   * @throws {SynodError} `ERR_SYNOD_VALUE`: the stored value or the sum is not a safe integer.
   */
  increment<Key extends KeyOf<Types>>(
    key: Key & Countable<ValueOf<Types, Key>>,
    by?: number,
    options?: WriteOptions & Named & { if?: never },
  ): Promise<number>;
  /** Adds `by` only if the condition in `if` holds. Resolves with the sum, or else with undefined. */
  increment<Key extends KeyOf<Types>>(
    key: Key & Countable<ValueOf<Types, Key>>,
    by: number,
    options: WriteOptions & Named & { if: Expected<ValueOf<Inputs, Key>> },
  ): Promise<number | undefined>;
  /** Gives a key a new expiry and keeps its value. Resolves with false if it does not exist or the condition fails. */
  touch<Key extends KeyOf<Types>>(
    key: Key,
    options: GuardOptions &
      Named &
      ({ ttlMs: number } | { expiresAt: Date | TemporalMoment | number }) & { if?: Expected<ValueOf<Inputs, Key>> },
  ): Promise<boolean>;
  /**
   * Reads a key, calls `change`, and writes the result unless another writer came first, in which case it starts again.
   * `change` may therefore run several times, and must have no side effects. The key keeps its expiry unless one is
   * given.
   * @example
   * await carts.update(id, (cart = []) => [...cart, 'book']);
   */
  update<Key extends KeyOf<Types>>(
    key: Key,
    change: (value: ValueOf<Types, Key> | undefined) => ValueOf<Inputs, Key>,
    options?: PutOptions,
  ): Promise<Entry<ValueOf<Types, Key>>>;

  /**
   * Reads many keys with one promise. Each read has the given consistency, but together they are not a snapshot.
   *
   * @returns The entries in the order of `keys`, with undefined for a key that does not exist.
   * @throws {BatchError} At least one read failed. `error.results` has the outcome of each.
   */
  getMany<Key extends KeyOf<Types>>(
    keys: Iterable<Key>,
    options?: ReadOptions,
  ): Promise<(Entry<ValueOf<Types, Key>> | undefined)[]>;
  /**
   * Writes many keys, in any shards, with one promise. The batch is not atomic. If a key occurs twice, the later entry
   * wins. More than 4,096 entries are sent in parts; do not change their values meanwhile.
   *
   * @param options `ttlMs` applies to every entry. `timeout`, in milliseconds, and `signal` apply to the whole batch.
   * @returns The new revisions, in the order of `entries`.
   * @throws {BatchError} At least one write failed. `error.results` says which entries were written.
   * @example
   * await store.putMany([['a', '1'], ['b', '2']], { ttlMs: 60_000 });
   */
  putMany<Key extends KeyOf<Types>>(
    entries: Iterable<readonly [key: Key, value: ValueOf<Inputs, Key>]>,
    options?: CallOptions & { ttlMs?: number },
  ): Promise<number[]>;
  /**
   * Deletes many keys, in any shards, with one promise. The batch is not atomic.
   *
   * @returns For each key, in order, whether it existed.
   * @throws {BatchError} At least one deletion failed. `error.results` says which keys were deleted.
   */
  deleteMany(keys: Iterable<KeyOf<Types>>, options?: CallOptions): Promise<boolean[]>;

  /** Lists keys and their revisions, without reading or decoding values. */
  list(keys: Keys<KeyOf<Types>>, options: ListOptions<KeyOf<Types>> & { keysOnly: true }): KeyListing<KeyOf<Types>>;
  /**
   * Lists entries in the byte order of their keys. Each page is a snapshot of one shard, but the whole list is not. A
   * key that exists throughout is listed exactly once.
   */
  list<Where extends Keys<KeyOf<Types>>>(
    keys: Where,
    options?: ListOptions<KeyOf<Types>>,
  ): Listing<Under<Types, Where>>;
  /** Counts the keys of a prefix or range, without reading their values. Each shard is counted separately. */
  count(keys: Keys<KeyOf<Types>>, options?: ReadOptions): Promise<number>;
  /**
   * Deletes a range and resolves with the number of keys. It is not atomic: each command deletes up to 1,000 keys.
   * @throws {SynodError} `ERR_SYNOD_KEY`: `keys` is not a prefix or a plain range object with a bound.
   * @throws {SynodError} `ERR_SYNOD_OUTCOME_UNKNOWN`: some of the keys may have been deleted. Repeat the call.
   */
  clear(keys: Keys<KeyOf<Types>>, options?: GuardOptions): Promise<number>;

  /**
   * Watches keys for changes, without gaps or duplicates, even across failovers and reconnects. Changes of one shard
   * arrive in order; there is no order between shards. A write that is made after this call through the same cluster,
   * node or client object is always delivered.
   */
  watch<Where extends Keys<KeyOf<Types>>>(
    keys: Where,
    options: WatchOptions & { initial: true },
  ): Watch<Change<Under<Types, Where>> | Marker>;
  /**
   * Watches keys for changes, without gaps or duplicates, even across failovers and reconnects. Changes of one shard
   * arrive in order; there is no order between shards.
   * @example
   * for await (const change of store.watch('cart/', { signal })) console.log(change.type, change.key);
   */
  watch<Where extends Keys<KeyOf<Types>>>(keys: Where, options?: WatchOptions): Watch<Change<Under<Types, Where>>>;

  /** Builds one command of several checks and operations. All keys must be in one shard. */
  atomic(): Atomic<Types, [], [], Inputs>;
  /**
   * Runs `work` as an isolated, optimistic transaction. Its reads always form a consistent snapshot, and `work` runs
   * again if another writer changes a key that it has read. If `work` throws, nothing is written.
   * @throws {SynodError} `ERR_SYNOD_CROSS_SHARD`: two keys are in different shards. Nothing was written.
   */
  transaction<Result>(
    work: (tx: Transaction<Types, Inputs>) => Promise<Result> | Result,
    options?: GuardOptions,
  ): Promise<Result>;

  /**
   * Creates a lease, which this process renews until it is released. Keys that are put with it are deleted when it
   * ends. Each shard expires its keys separately, so keys in several shards do not disappear at the same moment.
   */
  lease(options: HoldOptions): Promise<Lease>;
  /** Returns the shard that stores a key. */
  shardOf(key: KeyOf<Types>): number;
}

/** A key's value, and the revision at which it was written. */
export interface Entry<Value> {
  /** The stored value, decoded with the store's codec. */
  value: Value;
  /**
   * The shard's revision at which the key was last written. A shard's revision rises with every change, including
   * deletions. It also serves as a fencing token, and as the ETag over HTTP.
   */
  revision: number;
}

/** An entry together with its key, as listings and watches deliver it. */
export interface KeyedEntry<Key, Value> extends Entry<Value> {
  /** The key, without the store's `prefix`. */
  key: Key;
}

/** A condition on a key: it has this revision, does not exist, exists, or has this value (compared in encoded form). */
export type Expected<Value> =
  | number
  | 'absent'
  | 'present'
  | {
      /** The value that the key must have. */
      value: Value;
    };

/** The options that every single write takes. */
export interface GuardOptions extends CallOptions {
  /**
   * A lock that guards the write. The write is applied only while the lock is held, and otherwise rejects with
   * `ERR_SYNOD_LOST`. The written key must map to the same shard as the lock's name.
   */
  held?: Lock;
}

/** The `id` option, which makes a write safe to repeat after an unknown outcome. */
export interface Named {
  /**
   * Makes the write idempotent. If the write is repeated with the same id and key within the store's `idsKeptMs`, it
   * changes nothing and returns the original result. A different write to that key with the same id is rejected with
   * `ERR_SYNOD_ID_USED`.
   */
  id?: string;
}

/** The options of a write that can give its key a lifetime. */
export interface WriteOptions extends GuardOptions {
  /**
   * Milliseconds until the key expires. The time during which the cluster is down counts too, so use `lock` or `lease`
   * for anything that must outlast an outage.
   */
  ttlMs?: number;
}

/** The options of `put` and `update`. Give at most one of `ttlMs`, `expiresAt` and `lease`. */
export interface PutOptions extends WriteOptions {
  /**
   * The wall-clock time at which the key expires, as a `Date`, an `Instant`, a `ZonedDateTime` or Unix milliseconds.
   * It is compared with the
   * clock of the shard's leader.
   */
  expiresAt?: Date | TemporalMoment | number;
  /** The key is deleted when the lease ends, unless it has been put again without the lease. */
  lease?: Lease;
}

/**
 * A prefix ('' for all keys), one key, or a range that includes `from` and excludes `to`. The prefix 'user/1' also
 * matches 'user/10'.
 */
export type Keys<Key = string> =
  | (Key extends string ? string : Key)
  | {
      /** Selects exactly this key. */
      key: Key;
    }
  | {
      /** The first key of the range. By default the range has no lower bound. */
      from?: Key;
      /** The key before which the range ends. By default it has no upper bound. */
      to?: Key;
    };

/** The options of `list`. */
export interface ListOptions<Key = string> extends ReadOptions {
  /** Continues after this key, usually the last one of the previous page. Null and '' count as absent. */
  after?: Key | null | undefined;
  /** The maximum number of entries. Default: all, fetched page by page as they are consumed. */
  limit?: number;
  /** Lists the keys in descending order. */
  reverse?: boolean;
}

/** The result of `list`. Iterating over it fetches one page at a time. */
export interface Listing<Types extends object> extends AsyncIterable<EntryOf<Types>> {
  /** Fetches all entries into memory. */
  toArray(): Promise<EntryOf<Types>[]>;
}

/** A key that `list` delivers with `keysOnly`. */
export interface ListedKey<Key> {
  /** The key, without the store's `prefix`. */
  key: Key;
  /** The shard's revision at which the key was last written. */
  revision: number;
}

/** The result of `list` with `keysOnly`. Iterating over it fetches one page at a time. */
export interface KeyListing<Key> extends AsyncIterable<ListedKey<Key>> {
  /** Fetches all keys and their revisions into memory. */
  toArray(): Promise<ListedKey<Key>[]>;
}

/** The options of `watch`, which say where it starts and when it ends. */
export interface WatchOptions {
  /**
   * The first revision to deliver. By default, only future changes are delivered. Each shard has its own revisions, so
   * a watch of several shards accepts only the value 1, and rejects others with `ERR_SYNOD_CROSS_SHARD`. To resume such
   * a watch, pass its `cursor` as `after`.
   */
  from?: number | undefined;
  /**
   * The position after which the watch starts: either a revision, or the `cursor` of an earlier watch, which holds a
   * position for each shard. This option takes precedence over `from`.
   */
  after?: number | string | null | undefined;
  /**
   * If true, the watch loads the existing keys when it has no position to resume from, or when the history at that
   * position has been discarded. It then delivers a `reset` event, a `put` for each existing key, a `ready` event, and
   * all later changes without a gap. A local copy that is cleared at each `reset` therefore converges to the stored
   * state.
   */
  initial?: boolean;
  /** Aborting this signal ends the iteration over the watch, without an error. */
  signal?: AbortSignal;
}

/**
 * A stream of changes. They are fetched only as fast as the application consumes them, so memory use is bounded. If the
 * application falls so far behind that the shard has discarded the changes, the iteration rejects with
 * `ERR_SYNOD_REVISION_GONE`, or reloads all keys if the `initial` option is set.
 */
export interface Watch<Event = Change> extends AsyncIterable<Event>, AsyncDisposable {
  /**
   * The position after the last delivered event. It also advances when only unwatched keys change. Pass it as `after`
   * to resume, in any process. A cursor that was taken between `reset` and `ready` makes a watch with `initial` reload
   * all keys. So does one that was taken before the watch had a position, and without `initial` it resumes at revision 1.
   */
  readonly cursor: string;
}

/** A put or deletion that a watch delivers. All changes made by one command have the same revision. */
export type Change<Types extends object = { [key: string]: string }> =
  | ({
      /** The key was written, and the event carries its new entry. */
      type: 'put';
    } & EntryOf<Types>)
  | {
      /** The key was deleted or has expired. */
      type: 'delete';
      /** The key, without the store's `prefix`. */
      key: KeyOf<Types>;
      /** The shard's revision at which the key was removed. */
      revision: number;
      /** True if the key expired, and false if a command deleted it. */
      isExpired: boolean;
    };

/** The events between which a watch with `initial` delivers the existing keys. */
export type Marker =
  | {
      /** Discard your local copy, because all existing keys follow. */
      type: 'reset';
    }
  | {
      /** All existing keys have been delivered, and changes follow. */
      type: 'ready';
    };

/**
 * Builds an atomic command through chained calls that end with `commit`. Each `get` and `increment` adds one entry to
 * the results, in call order.
 */
export interface Atomic<
  Types extends object,
  Results extends readonly unknown[] = [],
  Else extends readonly unknown[] = [],
  Inputs extends object = Types,
> {
  /** Adds a condition. The operations run only if all conditions hold. */
  check<Key extends KeyOf<Types>>(
    key: Key,
    expected: Expected<ValueOf<Inputs, Key>>,
  ): Atomic<Types, Results, Else, Inputs>;
  /** Reads a key, and adds its entry or undefined to the results. */
  get<Key extends KeyOf<Types>>(
    key: Key,
  ): Atomic<Types, [...Results, Entry<ValueOf<Types, Key>> | undefined], Else, Inputs>;
  /** Writes a key and replaces its expiry. */
  put<Key extends KeyOf<Types>>(
    key: Key,
    value: ValueOf<Inputs, Key>,
    options?: Pick<PutOptions, 'ttlMs' | 'expiresAt' | 'lease'>,
  ): Atomic<Types, Results, Else, Inputs>;
  /** Deletes a key, if it exists. */
  delete(key: KeyOf<Types>): Atomic<Types, Results, Else, Inputs>;
  /** Adds `by` (default 1) to an integer, and adds the sum to the results. */
  increment<Key extends KeyOf<Types>>(
    key: Key & Countable<ValueOf<Types, Key>>,
    by?: number,
    options?: { ttlMs?: number },
  ): Atomic<Types, [...Results, number], Else, Inputs>;
  /** Adds the operations that run instead if a check fails. */
  else<Others extends readonly unknown[]>(
    branch: (
      operations: Omit<Atomic<Types, [], [], Inputs>, 'check' | 'else' | 'commit'>,
    ) => Pick<Atomic<Types, Others>, 'commit'>,
  ): Atomic<Types, Results, Others, Inputs>;
  /**
   * Sends the command. A check that fails is not an error: the result then has `ok: false`.
   * @throws {SynodError} `ERR_SYNOD_CROSS_SHARD`: two keys are in different shards. Nothing was written.
   */
  commit(options?: GuardOptions & Named): Promise<Committed<Types, Results, Else>>;
}

/** The outcome of an atomic command. Test `ok` to narrow the type. */
export type Committed<Types extends object, Results, Else> =
  | {
      /** All checks held, and the operations were applied. */
      ok: true;
      /** The shard's revision after the command. */
      revision: number;
      /** One result for each `get` and `increment`, in call order. */
      results: Results;
    }
  /** `failed` lists the keys whose checks failed. */
  | {
      /** At least one check failed, so only the operations of `else` were applied. */
      ok: false;
      /** The keys whose checks failed. */
      failed: KeyOf<Types>[];
      /** The results of the operations of `else`. */
      results: Else;
    };

/** What the function of `store.transaction` reads and writes through. All its keys must be in one shard. */
export interface Transaction<Types extends object, Inputs extends object = Types> {
  /** Reads a key. A value that this transaction wrote has revision 0. */
  get<Key extends KeyOf<Types>>(key: Key, options?: CallOptions): Promise<Entry<ValueOf<Types, Key>> | undefined>;
  /** Writes a key when the transaction commits. Later reads of this transaction already see the value. */
  put<Key extends KeyOf<Types>>(
    key: Key,
    value: ValueOf<Inputs, Key>,
    options?: Pick<PutOptions, 'ttlMs' | 'expiresAt' | 'lease'>,
  ): void;
  /** Deletes a key when the transaction commits. */
  delete(key: KeyOf<Types>): void;
}

/** A lease, lock or leadership, which this process renews in the background. */
export interface Held extends AsyncDisposable {
  /**
   * Aborted when the lease, lock or leadership is lost, before another process can acquire it. A paused process notices
   * late, so protect work that must not happen twice with the lock's `token`.
   */
  readonly signal: AbortSignal;
  /**
   * Releases the lease, lock or leadership. Resolves immediately if it was already lost, and otherwise no later than it
   * would have expired.
   */
  release(): Promise<void>;
}

/** The options of something that this process holds and renews, such as a lease or a lock. */
export interface HoldOptions {
  /**
   * The number of milliseconds after its last renewal at which a lease or lock expires. The default in recipes is
   * 10,000.
   */
  ttlMs: number;
  /** The longest time to wait, in milliseconds. Locks, elections and barriers wait indefinitely by default. */
  timeout?: number;
  /** Aborting this signal cancels the wait. It does not release a lock that has already been acquired. */
  signal?: AbortSignal;
}

/** A lease from `store.lease`. Pass it to `put`, so that the key is deleted when this process releases it or dies. */
export interface Lease extends Held {
  /** The milliseconds after its last renewal at which the lease expires. */
  readonly ttlMs: number;
}

/** A lock or leadership that this process holds. Release it with `release()` or `await using`. */
export interface Lock extends Held {
  /** The name under which the lock was acquired. */
  readonly name: string;
  /**
   * The fencing token, which is higher for each new holder. Send it with every write that the lock protects, and have
   * the receiver reject a lower one. The store does this for a write with `{ held }`.
   */
  readonly token: number;
}

/**
 * Narrows a store's map of key and value types to the keys that can match the prefix `Where`.
 *
 * @category Unpromised
 */
export type Under<Types, Where> = Where extends string
  ? {
      [Key in keyof Types & string as Key extends `${Where}${string}`
        ? Key
        : Where extends Key
          ? Key
          : never]: Types[Key];
    }
  : Types;

/**
 * Derives a store's key and value types from its codecs by prefix. For example, with `{ 'cart/': Codec<Cart> }`, every
 * key that starts with 'cart/' has a value of type `Cart`.
 *
 * @category Unpromised
 */
export type TypesOf<Codecs> = {
  [Prefix in keyof Codecs & string as `${Prefix}${string}`]: Codecs[Prefix] extends Codec<infer Value, never>
    ? Value
    : never;
};

/**
 * Derives a store's key types and the value types that writes accept from its codecs by prefix. `TypesOf` does the same
 * for the values that reads return.
 *
 * @category Unpromised
 */
export type InputsOf<Codecs> = {
  [Prefix in keyof Codecs & string as `${Prefix}${string}`]: Codecs[Prefix] extends Codec<unknown, infer Input>
    ? Input
    : never;
};

/** Restricts `increment` to keys whose value type can hold an integer. */
type Countable<Value> = Value extends number | string | Uint8Array ? unknown : never;

declare const byteKeys: unique symbol;
/**
 * Marks a store that was opened with `keys: 'bytes'`, whose keys are `Uint8Array` values.
 *
 * @category Unpromised
 */
export interface ByteKeys<Value> {
  /** Carries the type of the values. It exists only for the compiler. */
  readonly [byteKeys]: Value;
}
/**
 * The type of a store's keys.
 *
 * @category Unpromised
 */
export type KeyOf<Types> = Types extends ByteKeys<unknown> ? Uint8Array : keyof Types & string;
/**
 * The type of the value that a store holds under `Key`.
 *
 * @category Unpromised
 */
export type ValueOf<Types, Key> =
  Types extends ByteKeys<infer Value>
    ? Value
    : string extends keyof Types
      ? Types[string & keyof Types]
      : Key extends keyof Types
        ? Types[Key]
        : never;
/**
 * The type of a store's entries. With a codec for each prefix, it is a union.
 *
 * @category Unpromised
 */
export type EntryOf<Types> =
  Types extends ByteKeys<infer Value>
    ? KeyedEntry<Uint8Array, Value>
    : { [Key in keyof Types & string]: KeyedEntry<Key, Types[Key]> }[keyof Types & string];
