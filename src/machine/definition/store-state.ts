/** The types of the `state` that a machine with `state: 'store'` is given. */

/**
 * A read-only view of the data stored under one routing key. Every read returns a freshly decoded copy, so modifying a
 * returned value has no effect unless it is written back with `put`.
 */
export interface StoreView {
  /** Returns a copy of the value that is stored under `name`, or undefined if there is none. */
  // biome-ignore lint/suspicious/noExplicitAny: reason: a value whose type is not named may be anything
  get<Value = any>(name: string): Value | undefined;
  /** Returns only the names that begin with `prefix`. It reads no value, and so needs no memory for them. */
  list(prefix: string, options: ListOptions & { keysOnly: true }): { key: string }[];
  /** Returns the entries whose names begin with `prefix`, in the order of their UTF-8 bytes. */
  // biome-ignore lint/suspicious/noExplicitAny: reason: a value whose type is not named may be anything
  list<Value = any>(
    prefix?: string,
    options?: ListOptions & { keysOnly?: false },
  ): {
    /** The entry's name, without the routing key. */
    key: string;
    /** A copy of the stored value. */
    value: Value;
  }[];
  /** Returns the milliseconds until `name` expires, or undefined if it is absent or permanent. */
  ttlMs(name: string): number | undefined;
}

/**
 * Selects a page of the entries that `state.list` returns.
 * @inline
 */
export interface ListOptions {
  /** The maximum number of entries. The default is all of them. */
  limit?: number;
  /** Continues after this name, such as the last `key` of the previous page. With `reverse`, continues below it. */
  after?: string | undefined;
  /** Lists the names in descending order. */
  reverse?: boolean;
}

/**
 * The expiry of a value that `state.put` writes.
 * @inline
 */
export interface PutOptions {
  /** The key expires once this many milliseconds have passed, even while the cluster is down. */
  ttlMs?: number | undefined;
  /** Keeps the key's expiry. The default is true in `migrate`. Elsewhere it is false, and the key becomes permanent. */
  keepTtl?: boolean;
}

/**
 * The data stored under one routing key, as `apply` reads and writes it. The writes take effect together when `apply`
 * returns, and are discarded if it throws.
 */
export interface StoreState extends StoreView {
  /** Stores a value under `name`. Later reads of this command see it, and others do once `apply` has returned. */
  put(name: string, value: unknown, options?: PutOptions): void;
  /** Removes `name`, if it exists. */
  delete(name: string): void;
}
