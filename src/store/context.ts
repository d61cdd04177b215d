/** What listings, watchers and transactions need from the store that created them. */
import type { CallOptions, ReadOptions } from '../api/options.ts';
import type { AtomicAnswer } from '../wire/kv/decode.ts';
import type { CallName } from './check-options.ts';
import type { Command } from './commit.ts';
import type { KvCalls } from './kv-calls.ts';
import type { Guarded } from './machine-values.ts';
import type { Coding } from './operations.ts';
import type { GuardOptions, Named } from './types.ts';

export interface StoreContext extends Coding, Guarded {
  readonly calls: KvCalls;
  readonly idsKeptMs: number | undefined;
  /** Adds the store's default consistency to `options`. */
  reading(options: ReadOptions | undefined): ReadOptions | undefined;
  /** Validates the options of a call, and adds the store's default timeout and signal. */
  checked<Options extends CallOptions>(call: CallName, options: Options | undefined): Options | undefined;
  /**
   * Sends one transaction. If `options.held` names a lock, the transaction is applied only while that lock is still
   * held.
   */
  guarded(route: string, items: Command, options: (GuardOptions & Named) | undefined): Promise<AtomicAnswer>;
}
