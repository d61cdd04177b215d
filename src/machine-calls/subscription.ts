/** The iterator that `subscribe` returns. Each pending `next()` waits at the follower of its query (query-follower.ts). */

import { onAbort } from '../api/deadline.ts';
import { checkOptionNames } from '../api/option-names.ts';
import type { SubscribeOptions, Subscription } from '../api/typed-calls.ts';
import { SynodError } from '../base/errors.ts';
import { invalid } from '../store/check-options.ts';
import { type ByteHost, KvCalls } from '../store/kv-calls.ts';
import { abortedIf, retry } from '../store/retrying.ts';
import type { TypedProtocol } from '../wire/typed-protocol.ts';
import { type EncodedQuery, QueryFollower, type Waiter } from './query-follower.ts';

export type { EncodedQuery };

const OVER = { value: undefined, done: true } as const;

type Step = IteratorResult<unknown, undefined>;

/** It is no generator, because that would cost each subscriber several promises per answer. */
export class QuerySubscription implements Subscription<unknown> {
  readonly #calls: KvCalls;
  readonly #key: string;
  readonly #encode: () => Promise<EncodedQuery>;
  readonly #signal: AbortSignal | undefined;
  /** The pending calls of `next`. Only the first waits at the follower. */
  readonly #pending: { resolve(step: Step): void; reject(error: unknown): void }[] = [];
  readonly #waiter: Waiter = {
    last: undefined,
    resolve: (reply) => this.#deliver(reply),
    reject: (error) => this.#fail(error),
  };
  #protocol: TypedProtocol | undefined;
  #follower: QueryFollower | undefined;
  #stopListening: (() => void) | undefined;
  #isEnded = false;

  /** `encode` is called again after a transient error, because a client may have to ask a node for the codec. */
  constructor(host: ByteHost, key: string, encode: () => Promise<EncodedQuery>, options: SubscribeOptions | undefined) {
    this.#signal = checkedSignal(options);
    this.#calls = KvCalls.of(host);
    this.#key = key;
    this.#encode = encode;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<Step> {
    return new Promise((resolve, reject) => {
      if (this.#isEnded || this.#signal?.aborted) return resolve(OVER);
      if (this.#pending.push({ resolve, reject }) > 1) return;
      if (this.#follower === undefined) this.#open().catch(this.#waiter.reject);
      else this.#follower = this.#follower.join(this.#waiter);
    });
  }

  /** Unlike the `return` of a generator, this does not wait for the next answer if `next()` is pending. */
  async return(): Promise<Step> {
    this.#end();
    return OVER;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#end();
  }

  async #open(): Promise<void> {
    this.#stopListening = this.#signal && onAbort(this.#signal, () => this.#end());
    const query = await retry(this.#calls, this.#encode, { signal: abortedIf(() => this.#isEnded) });
    if (this.#isEnded) return;
    if (!query.protocol.isStoreBacked) throw notStoreBacked();
    this.#protocol = query.protocol;
    this.#follower = new QueryFollower(this.#calls, this.#key, query).join(this.#waiter);
  }

  #deliver(reply: Uint8Array): void {
    this.#waiter.last = reply;
    try {
      const value = this.#protocol?.decodeReply(reply);
      this.#pending.shift()?.resolve({ value, done: false });
    } catch (error) {
      this.#fail(error);
    }
    if (this.#pending.length > 0) this.#follower = this.#follower?.join(this.#waiter);
  }

  #fail(error: unknown): void {
    this.#pending.shift()?.reject(this.#protocol?.decodeError(error) ?? error);
    this.#end();
  }

  #end(): void {
    this.#isEnded = true;
    this.#stopListening?.();
    this.#follower?.leave(this.#waiter);
    for (const { resolve } of this.#pending.splice(0)) resolve(OVER);
  }
}

function checkedSignal(options: SubscribeOptions | undefined): AbortSignal | undefined {
  checkOptionNames('subscribe', options, ['signal']);
  const signal = options?.signal ?? undefined;
  if (signal === undefined || typeof signal.addEventListener === 'function') return signal;
  throw invalid('signal', 'an AbortSignal', signal);
}

export function notStoreBacked(): SynodError {
  const text =
    "subscribe needs a machine with state: 'store'. For other machines, call read, or watch keys of the store.";
  return new SynodError('ERR_SYNOD_CONFIG', text);
}
