/** The typed store as programs see it; what it does stands in the files beside this one. */

import type { Codec } from '../../api/codecs.ts';
import type { ProposeOptions, ReadOptions } from '../../api/options.ts';

/** Keys and values of one cluster. The part of a key within `{…}` decides on its shard, or else the whole key. */
export interface Store<Types extends object = { [key: string]: string }, Inputs extends object = Types> {
  /** Undefined for a key that does not exist. */
  get<Key extends KeyOf<Types>>(key: Key, options?: ReadOptions): Promise<Entry<ValueOf<Types, Key>> | undefined>;
  /**
   * Resolves with the new revision; undefined where `if` does not hold.
   * A time to live ends with the value: without `ttlMs` the key stays.
   */
  put<Key extends KeyOf<Types>>(
    key: Key,
    value: ValueOf<Inputs, Key>,
    options?: PutOptions & Named & { if?: never },
  ): Promise<number>;
  put<Key extends KeyOf<Types>>(
    key: Key,
    value: ValueOf<Inputs, Key>,
    options: PutOptions & Named & { if: Expected<ValueOf<Inputs, Key>> },
  ): Promise<number | undefined>;
  /** False where there was nothing to delete, or `if` does not hold. */
  delete<Key extends KeyOf<Types>>(
    key: Key,
    options?: GuardOptions & Named & { if?: Expected<ValueOf<Inputs, Key>> },
  ): Promise<boolean>;
  /**
   * Adds to a whole number, from 0 where there is none, and resolves with the sum. `ttlMs` counts from the first increment; later ones keep it.
   * `get` tells it as `json` does: 5, or '5' where values are strings; and what was put so can be added to.
   */
  increment<Key extends KeyOf<Types>>(
    key: Key & Countable<ValueOf<Types, Key>>,
    by?: number,
    options?: WriteOptions & Named & { if?: never },
  ): Promise<number>;
  increment<Key extends KeyOf<Types>>(
    key: Key & Countable<ValueOf<Types, Key>>,
    by: number,
    options: WriteOptions & Named & { if: Expected<ValueOf<Inputs, Key>> },
  ): Promise<number | undefined>;
  /** Gives a key a new time to live and leaves its value alone; false where there is no key. */
  touch<Key extends KeyOf<Types>>(
    key: Key,
    options: GuardOptions &
      Named &
      ({ ttlMs: number } | { expiresAt: Date | number }) & { if?: Expected<ValueOf<Inputs, Key>> },
  ): Promise<boolean>;
  /**
   * Reads, calls `change`, and writes if nobody wrote meanwhile; else from the beginning. The time to live is kept where none is given.
   * `change` may run several times: it does nothing but return the new value.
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
    options?: ProposeOptions & { ttlMs?: number },
  ): Promise<number[]>;
  /**
   * Deletes many keys, in any shards, with one promise. The batch is not atomic.
   *
   * @returns For each key, in order, whether it existed.
   * @throws {BatchError} At least one deletion failed. `error.results` says which keys were deleted.
   */
  deleteMany(keys: Iterable<KeyOf<Types>>, options?: ProposeOptions): Promise<boolean[]>;

  /** Lists keys and their revisions, without reading or decoding values. */
  list(keys: Keys<KeyOf<Types>>, options: ListOptions<KeyOf<Types>> & { keysOnly: true }): KeyListing<KeyOf<Types>>;
  /** Entries in the order of their keys' bytes. Each page is one moment of a shard; keys that stand throughout are given once. */
  list<Where extends Keys<KeyOf<Types>>>(
    keys: Where,
    options?: ListOptions<KeyOf<Types>>,
  ): Listing<Under<Types, Where>>;
  count(keys: Keys<KeyOf<Types>>, options?: ReadOptions): Promise<number>;
  /** Deletes all of them and resolves with how many: 1,000 at once, so not in one moment. */
  clear(keys: Keys<KeyOf<Types>>, options?: GuardOptions): Promise<number>;

  /** Every change, in order within a shard, without gaps or repeats, over fail-over and reconnects. There is no order between shards. */
  watch<Where extends Keys<KeyOf<Types>>>(
    keys: Where,
    options: WatchOptions & { initial: true },
  ): Watch<Change<Under<Types, Where>> | Marker>;
  watch<Where extends Keys<KeyOf<Types>>>(keys: Where, options?: WatchOptions): Watch<Change<Under<Types, Where>>>;

  /** Several operations as one command, under conditions that are known beforehand. All keys lie in one shard. */
  atomic(): Atomic<Types, [], [], Inputs>;
  /**
   * Reads, decides and writes as if alone; runs `work` again where somebody else wrote what it read, and writes nothing where `work` throws.
   * All keys lie in one shard: ERR_SYNOD_CROSS_SHARD names the two that do not, before anything is written.
   */
  transaction<Result>(
    work: (tx: Transaction<Types, Inputs>) => Promise<Result> | Result,
    options?: GuardOptions,
  ): Promise<Result>;

  /**
   * A lease that is renewed while this process lives; keys that were put with it vanish with it.
   * Each shard counts for itself, so keys of several do not vanish in one moment.
   */
  lease(options: HoldOptions): Promise<Lease>;
  /** For those who place keys: operations and transactions need not know it. */
  shardOf(key: KeyOf<Types>): number;
}

export interface Entry<Value> {
  value: Value;
  /** Rises with every change within the shard, past deletions too: also a fencing token, and the ETag over HTTP. */
  revision: number;
}

export interface KeyedEntry<Key, Value> extends Entry<Value> {
  key: Key;
}

/** What must hold: this revision, no key, any value, or this value (compared as its codec writes it). */
export type Expected<Value> = number | 'absent' | 'present' | { value: Value };

export interface GuardOptions extends ProposeOptions {
  /** Writes only while this lock is held, else ERR_SYNOD_LOST. A lock lies in the shard of the key that has its name. */
  held?: Lock;
}

/** A write of one command that may be made again after an unknown outcome. */
export interface Named {
  /**
   * Makes the write idempotent. Repeated on the same key within the store's `idsKeptMs`, it changes nothing and returns
   * the first result. Another write with the same id is rejected with `ERR_SYNOD_REJECTED`.
   */
  id?: string;
}

export interface WriteOptions extends GuardOptions {
  /** Log time until the key is gone: never early, and it passes where nothing is written. */
  ttlMs?: number;
}

export interface PutOptions extends WriteOptions {
  /**
   * Expires the key at a moment of the calendar: a Date, or a Unix time in milliseconds. Unlike `ttlMs`, it also counts
   * the time during which the cluster is down. It follows the clock of the shard's leader.
   */
  expiresAt?: Date | number;
  /** The key is deleted when the lease ends, unless it has been put again without the lease. */
  lease?: Lease;
}

/** A prefix ('' for all), one key, or a range. As a prefix 'user/1' means 'user/10' too. */
export type Keys<Key = string> = (Key extends string ? string : Key) | { key: Key } | { from?: Key; to?: Key };

export interface ListOptions<Key = string> extends ReadOptions {
  /** Goes on behind this key: the last one of the page before. */
  after?: Key | undefined;
  /** Entries in all; without it, as many as there are, fetched page by page as they are used. */
  limit?: number;
  reverse?: boolean;
}

export interface Listing<Types extends object> extends AsyncIterable<EntryOf<Types>> {
  toArray(): Promise<EntryOf<Types>[]>;
}

export interface KeyListing<Key> extends AsyncIterable<{ key: Key; revision: number }> {
  toArray(): Promise<{ key: Key; revision: number }[]>;
}

export interface WatchOptions {
  /**
   * A revision to begin with; where nothing is said, what comes from now on. Each shard counts for itself:
   * where the keys lie in several, only 1 is taken, the beginning, and ERR_SYNOD_CROSS_SHARD says to use a `cursor`.
   */
  from?: number | undefined;
  /** As `from`, without that revision itself; or a `cursor`, which covers all shards. */
  after?: number | string | null | undefined;
  /**
   * Where there is nothing to go on from, or its history is gone: `reset`, then all that stands there as `put`, then `ready`, then the changes.
   * Nothing is missed in between, so a copy that is emptied at `reset` is never wrong for good.
   */
  initial?: boolean;
  /** Ends the loop, without an error. */
  signal?: AbortSignal;
}

/**
 * Read at the pace of the loop, in bounded memory.
 * Where the loop is slower than history is kept it rejects with ERR_SYNOD_REVISION_GONE, or begins again with `initial`.
 */
export interface Watch<Event = Change> extends AsyncIterable<Event>, AsyncDisposable {
  /**
   * Stands behind the last event given, and moves on while nothing happens: save it, and `after` goes on there, in another process too.
   * Between `reset` and `ready` it says to begin again.
   */
  readonly cursor: string;
}

/** Changes of one command have the same revision. */
export type Change<Types extends object = { [key: string]: string }> =
  | ({ type: 'put' } & EntryOf<Types>)
  | { type: 'delete'; key: KeyOf<Types>; revision: number; isExpired: boolean };

export type Marker = { type: 'reset' } | { type: 'ready' };

/** A chain that ends with `commit`. `get` and `increment` give results, in the order of the calls. */
export interface Atomic<
  Types extends object,
  Results extends readonly unknown[] = [],
  Else extends readonly unknown[] = [],
  Inputs extends object = Types,
> {
  check<Key extends KeyOf<Types>>(
    key: Key,
    expected: Expected<ValueOf<Inputs, Key>>,
  ): Atomic<Types, Results, Else, Inputs>;
  get<Key extends KeyOf<Types>>(
    key: Key,
  ): Atomic<Types, [...Results, Entry<ValueOf<Types, Key>> | undefined], Else, Inputs>;
  put<Key extends KeyOf<Types>>(
    key: Key,
    value: ValueOf<Inputs, Key>,
    options?: Pick<PutOptions, 'ttlMs' | 'expiresAt' | 'lease'>,
  ): Atomic<Types, Results, Else, Inputs>;
  delete(key: KeyOf<Types>): Atomic<Types, Results, Else, Inputs>;
  increment<Key extends KeyOf<Types>>(
    key: Key & Countable<ValueOf<Types, Key>>,
    by?: number,
    options?: { ttlMs?: number },
  ): Atomic<Types, [...Results, number], Else, Inputs>;
  /** What is done instead where a check does not hold. */
  else<Others extends readonly unknown[]>(
    branch: (
      operations: Omit<Atomic<Types, [], [], Inputs>, 'check' | 'else' | 'commit'>,
    ) => Pick<Atomic<Types, Others>, 'commit'>,
  ): Atomic<Types, Results, Others, Inputs>;
  commit(options?: GuardOptions & Named): Promise<Committed<Types, Results, Else>>;
}

export type Committed<Types extends object, Results, Else> =
  | { ok: true; revision: number; results: Results }
  /** `failed`: keys whose check did not hold. */
  | { ok: false; failed: KeyOf<Types>[]; results: Else };

export interface Transaction<Types extends object, Inputs extends object = Types> {
  /** What this transaction wrote itself is given back with revision 0. */
  get<Key extends KeyOf<Types>>(key: Key): Promise<Entry<ValueOf<Types, Key>> | undefined>;
  put<Key extends KeyOf<Types>>(
    key: Key,
    value: ValueOf<Inputs, Key>,
    options?: Pick<PutOptions, 'ttlMs' | 'expiresAt' | 'lease'>,
  ): void;
  delete(key: KeyOf<Types>): void;
}

/** The shape of all that is held for a while and renewed by itself: leases, locks, leadership. */
export interface Held extends AsyncDisposable {
  /**
   * Aborted when it is lost, before anybody else can have it.
   * A process that was paused meanwhile learns it late: what must not happen twice is protected by the `token` of a lock alone.
   */
  readonly signal: AbortSignal;
  /** Gives it back. Resolves at once where it was lost, and never later than it would have run out. */
  release(): Promise<void>;
}

export interface HoldOptions {
  /** How long it lasts after its holder fell silent. Recipes take 10,000 where nothing is said. */
  ttlMs: number;
  /** The longest time to wait, in milliseconds. Locks, elections and barriers wait indefinitely by default. */
  timeout?: number;
  /** Ends the waiting; what is held already stays held. */
  signal?: AbortSignal;
}

export interface Lease extends Held {
  readonly ttlMs: number;
}

export interface Lock extends Held {
  readonly name: string;
  /**
   * Higher for each holder, for ever. Send it with every write that the lock protects, and let the receiver refuse a lower one.
   * The store itself does so where a write is given `{ held }`.
   */
  readonly token: number;
}

/** What a prefix leaves of the types. */
export type Under<Types, Where> = Where extends string
  ? {
      [Key in keyof Types & string as Key extends `${Where}${string}`
        ? Key
        : Where extends Key
          ? Key
          : never]: Types[Key];
    }
  : Types;

/** `{ 'cart/': Codec<Cart> }` as `{ [key: `cart/${string}`]: Cart }`. */
export type TypesOf<Codecs> = {
  [Prefix in keyof Codecs & string as `${Prefix}${string}`]: Codecs[Prefix] extends Codec<infer Value, never>
    ? Value
    : never;
};

/** Like `TypesOf`, for the values that the codecs accept. */
export type InputsOf<Codecs> = {
  [Prefix in keyof Codecs & string as `${Prefix}${string}`]: Codecs[Prefix] extends Codec<unknown, infer Input>
    ? Input
    : never;
};

type Countable<Value> = Value extends number | string | Uint8Array ? unknown : never;

declare const byteKeys: unique symbol;
export interface ByteKeys<Value> {
  readonly [byteKeys]: Value;
}
export type KeyOf<Types> = Types extends ByteKeys<unknown> ? Uint8Array : keyof Types & string;
export type ValueOf<Types, Key> =
  Types extends ByteKeys<infer Value>
    ? Value
    : string extends keyof Types
      ? Types[string & keyof Types]
      : Key extends keyof Types
        ? Types[Key]
        : never;
export type EntryOf<Types> =
  Types extends ByteKeys<infer Value>
    ? KeyedEntry<Uint8Array, Value>
    : { [Key in keyof Types & string]: KeyedEntry<Key, Types[Key]> }[keyof Types & string];
