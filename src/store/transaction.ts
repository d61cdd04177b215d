/**
 * One attempt of an optimistic transaction. Writes are buffered, and one command applies them if no key that was read
 * has changed. transaction-turns.ts repeats the attempts.
 */

import { waitWithin } from '../api/deadline.ts';
import type { CallOptions } from '../api/options.ts';
import type { Field } from '../api/staging-buffer.ts';
import { SynodError } from '../base/errors.ts';
import { isPromise } from '../base/promises.ts';
import type { InlineItem } from '../wire/kv/command-writer.ts';
import type { AtomicAnswer } from '../wire/kv/decode.ts';
import { ITEM_DELETE } from '../wire/kv/layout.ts';
import type { Attempts } from './attempts.ts';
import { checkOptions, show } from './check-options.ts';
import type { StoreContext } from './context.ts';
import { type AnyKey, fieldOfKey, idOfKey, ownKey } from './keyspace.ts';
import { checkStoreKey, needsKeyCheck } from './machine-values.ts';
import { itemOf, type Operation, putField, sameShard, undecodable } from './operations.ts';
import { type Read, type Target, TransactionReads } from './transaction-reads.ts';
import type { Entry, Lock, PutOptions } from './types.ts';
import { decodeField, encodeField } from './value-fields.ts';

/** The reads that may begin after the function has returned. The limit ends a loop that nothing else would stop. */
const LATE_READS_MAX = 10_000;

const ignore = (): void => {};

/**
 * Avoids an unhandled rejection. A conflict rejects all pending reads, but the transaction's function may stop at the
 * first and never await the others.
 */
function handled<Value>(read: Promise<Value>): Promise<Value> {
  read.then(undefined, ignore);
  return read;
}

let drained: Promise<void> | undefined;

/** Resolves once all promise callbacks have run that can run without waiting for I/O. Call it from such a callback. */
function afterMicrotasks(): Promise<void> {
  drained ??= new Promise((resolve) =>
    process.nextTick(() => {
      drained = undefined;
      resolve();
    }),
  );
  return drained;
}

/** The object that the application's function receives. */
export class BufferedTransaction {
  readonly #attempt: TransactionAttempt;

  constructor(attempt: TransactionAttempt) {
    this.#attempt = attempt;
  }

  get(key: AnyKey, options?: CallOptions): Promise<Entry<unknown> | undefined> {
    try {
      checkOptions('tx.get', options);
      return this.#attempt.get(ownKey(key), options);
    } catch (error) {
      return handled(Promise.reject(error));
    }
  }

  put(key: AnyKey, value: unknown, options?: PutOptions): void {
    checkOptions('tx.put', options);
    this.#attempt.put(key, value, options);
  }

  delete(key: AnyKey, options?: object): void {
    checkOptions('tx.delete', options);
    this.#attempt.delete(key);
  }
}

export class TransactionAttempt {
  readonly reads: TransactionReads;
  readonly #store: StoreContext;
  readonly #attempts: Attempts;
  /** Undefined before the first read and after the last, so that a pending commit retains little memory. */
  #entries: Map<string, Promise<Entry<unknown> | undefined>> | undefined;
  readonly #writes = new Map<string, Operation>();
  /** The routing keys that the commit must find in its shard. */
  readonly #routes: string[] = [];
  /** The routing key of the first key that was read. */
  #route: string | undefined;
  #pendingReads = 0;
  #onIdle: (() => void) | undefined;
  /** Writes are accepted while the function runs, and reads until the attempt commits or fails. */
  #isReturned = false;
  #lateReadsLeft = LATE_READS_MAX;
  /** A read that failed or a call that came too late. Either prevents the commit, even if the function caught it. */
  #failure: unknown;

  constructor(store: StoreContext, attempts: Attempts) {
    this.#store = store;
    this.#attempts = attempts;
    this.reads = new TransactionReads(store.calls, attempts);
  }

  get(key: AnyKey, options: CallOptions | undefined): Promise<Entry<unknown> | undefined> {
    if (this.#isReturned && this.#lateReadsLeft-- <= 0) throw this.#tooLate('tx.get', key);
    const name = fieldOfKey(this.#store.keys, key);
    const id = idOfKey(name);
    const written = this.#writes.get(id);
    if (written !== undefined) return Promise.resolve(this.#entryOf(key, written.value, 0));
    this.#entries ??= new Map();
    let entry = this.#entries.get(id);
    if (entry === undefined) {
      entry = this.#read(key, { name, route: this.#routeOf(key, name), codec: this.#store.codecOf(key) });
      this.#entries.set(id, entry);
    }
    if (options?.timeout === undefined && options?.signal === undefined) return entry;
    return handled(waitWithin(entry, this.#store.calls.limits(options, Number.POSITIVE_INFINITY)));
  }

  #read(key: AnyKey, target: Target): Promise<Entry<unknown> | undefined> {
    let read: Read | Promise<Read>;
    try {
      read = this.#fetch(target);
    } catch (error) {
      read = Promise.reject(error);
    }
    if (isPromise(read)) return handled(this.#awaitEntry(key, read));
    try {
      return Promise.resolve(this.#entryOf(key, read.value, read.revision));
    } catch (error) {
      return handled(Promise.reject(error));
    }
  }

  #fetch(target: Target): Read | Promise<Read> {
    if (needsKeyCheck(this.#store, target.route)) {
      const routing = this.#store.calls.knownRouting;
      if (routing === undefined) return this.#fetchWhenRouted(target);
      checkStoreKey(this.#store, target.route, routing);
    }
    if (this.#route === undefined) this.#route = target.route;
    else {
      const routing = this.#store.calls.knownRouting;
      if (routing === undefined) return this.#fetchWhenRouted(target);
      sameShard(routing, this.#route, target.route);
    }
    const checked = this.#pendingReads === 0 ? this.reads.checksToSend : 0;
    const read = this.reads.fetch(target, checked);
    return isPromise(read) ? this.#joinLater(target, read, checked) : this.reads.join(target, read, checked);
  }

  async #fetchWhenRouted(target: Target): Promise<Read> {
    await this.#attempts.wait(async (step) => this.#store.calls.routing(step));
    return this.#fetch(target);
  }

  #joinLater(target: Target, fetched: Promise<Read>, checked: number): Promise<Read> {
    const { reads } = this;
    const onError = (error: SynodError): Promise<Read> =>
      error?.code === 'ERR_SYNOD_PAYLOAD_TOO_LARGE' ? reads.readUnchecked(target) : Promise.reject(error);
    return fetched.then((read) => reads.join(target, read, checked), checked > 0 ? onError : undefined);
  }

  async #awaitEntry(key: AnyKey, pending: Promise<Read>): Promise<Entry<unknown> | undefined> {
    let read: Read;
    this.#pendingReads += 1;
    try {
      read = await pending;
    } catch (error) {
      this.#failure ??= error;
      throw error;
    } finally {
      if (--this.#pendingReads === 0) this.#onIdle?.();
    }
    return this.#entryOf(key, read.value, read.revision);
  }

  /** A value that cannot be decoded is still checked, so its error need not fail the commit. */
  #entryOf(key: AnyKey, field: Field | undefined, revision: number): Entry<unknown> | undefined {
    if (field === undefined) return undefined;
    const codec = this.#store.codecOf(key);
    try {
      return { value: decodeField(codec, field), revision };
    } catch (cause) {
      throw undecodable(key, cause);
    }
  }

  #routeOf(key: AnyKey, name: Field): string {
    return typeof name === 'string' ? name : this.#store.keys.route(key);
  }

  put(key: AnyKey, value: unknown, options: PutOptions | undefined): void {
    if (this.#isReturned) throw this.#tooLate('tx.put', key);
    const field = encodeField(this.#store.codecOf(key), value);
    this.#write(key, putField(fieldOfKey(this.#store.keys, key), field, options, false));
  }

  delete(key: AnyKey): void {
    if (this.#isReturned) throw this.#tooLate('tx.delete', key);
    this.#write(key, itemOf(ITEM_DELETE, fieldOfKey(this.#store.keys, key)));
  }

  #write(key: AnyKey, operation: Operation): void {
    const { size } = this.#writes;
    if (this.#writes.set(idOfKey(operation.key), operation).size > size)
      this.#routes.push(this.#routeOf(key, operation.key));
  }

  #tooLate(call: string, key: AnyKey): SynodError {
    const error = new SynodError(
      'ERR_SYNOD_CLOSED',
      `The transaction has ended: ${call}(${show(key)}) came after its function had returned. Await all of its work inside its function.`,
    );
    this.#failure ??= error;
    return error;
  }

  hasWritten(name: Field): boolean {
    return this.#writes.has(idOfKey(name));
  }

  /**
   * Ends the writes, and waits for the reads that the function has left behind and for the code that awaits them. That
   * code thus makes its late writes before the commit, which they then prevent.
   */
  finish(): Promise<void> {
    this.#isReturned = true;
    return this.#pendingReads === 0 ? afterMicrotasks() : this.#finishReads();
  }

  async #finishReads(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve;
    });
    await afterMicrotasks();
  }

  /** True once `finish` need not be called again. */
  get isIdle(): boolean {
    return this.#pendingReads === 0;
  }

  /** Rejects all further calls. */
  close(): void {
    this.#isReturned = true;
    this.#lateReadsLeft = 0;
    this.#entries = undefined;
  }

  /** Sends the buffered writes. `checks` must begin with those of the reads. Returns undefined if there is nothing to send. */
  commit(held: Lock | undefined, checks: readonly InlineItem[]): Promise<AtomicAnswer> | undefined {
    this.close();
    if (this.#failure !== undefined) throw this.#failure;
    const route = this.#route ?? this.#routes[0];
    if (route === undefined || (this.#writes.size === 0 && held === undefined)) return undefined;
    // Resharding may have moved a key since it was read. A check for its absence would then pass in the wrong shard.
    for (const read of this.reads.checks) if (read.operand === 0) this.#routes.push(read.route);
    const command = { checks, operations: [...this.#writes.values()], routes: this.#routes };
    return this.#attempts.commit(this.#store, route, command, held);
  }
}
