/**
 * The interfaces through which every command and query is sent. A `Sender` copies the payload before it returns, and
 * later hands the reply to a `Receiver`, which decodes it without copying it first. There are receivers that settle a
 * promise, fill in a batch, or write to a socket. A lane is a shared-memory queue to a worker thread.
 *
 *   payload ─▶ Sender ─▶ lane or network ─▶ Receiver.reply(context, bytes, offset, length)
 */
import { copyRange } from '../base/copy-range.ts';
import type { CallOptions, ReadOptions } from './options.ts';
import { replyOrder } from './reply-order.ts';

/**
 * Receives the outcome of commands and queries; `context` identifies the call. For each call, either `reply` or `fail`
 * is called once, possibly before the `Sender` method returns. Neither method may throw.
 */
export interface Receiver<Context> {
  /**
   * Delivers a call's reply, which is `bytes[offset, offset + length)`. Those bytes are valid only until this method
   * returns or sends another command or query.
   */
  reply(context: Context, bytes: Uint8Array, offset: number, length: number): void;
  fail(context: Context, error: unknown): void;
  /** @internal True if `reply` resolves promises only through `replyOrder` (api/reply-order). */
  readonly keepsOrder?: boolean;
  /** The number of calls that a command stands for, if it is not one. */
  callsOf?(context: Context): number;
  /**
   * True if the caller may have left, for example by closing its connection. Its command is then not sent again or
   * late, and fails with ERR_SYNOD_ABORTED unless it was applied.
   */
  isGone?(context: Context): boolean;
  /** @internal Called while a worker runs the query (api/running-query). True means that the call must not time out yet. */
  onRunning?(): boolean;
}

/** Sends commands and queries to the shard of `key`. The caller may reuse the payload as soon as a method returns. */
export interface Sender {
  sendCommand<C>(key: string, command: Uint8Array, receiver: Receiver<C>, context: C, options?: CallOptions): void;
  sendQuery<C>(key: string, query: Uint8Array, receiver: Receiver<C>, context: C, options?: ReadOptions): void;
}

/** Sends commands and queries like `Sender`, but returns each reply as a promise. */
export interface PromiseCalls {
  propose(key: string, command: Uint8Array, options?: CallOptions): Promise<Uint8Array>;
  read(key: string, query: Uint8Array, options?: ReadOptions): Promise<Uint8Array>;
}

/** Builds a call's result from `bytes[offset, offset + length)`. The result must not keep a view of `bytes`. */
export type Decode<Value> = (bytes: Uint8Array, offset: number, length: number) => Value;

export type Resolve<Value> = (value: Value | PromiseLike<Value>) => void;

/**
 * Settles promises with decoded replies. One instance serves all calls with the same decoder, and a pending call keeps
 * only its `resolve` function alive.
 */
export class PromiseReceiver<Value> implements Receiver<Resolve<Value>> {
  readonly keepsOrder = true;
  readonly decode: Decode<Value>;

  constructor(decode: Decode<Value>) {
    this.decode = decode;
  }

  reply(resolve: Resolve<Value>, bytes: Uint8Array, offset: number, length: number): void {
    try {
      replyOrder.resolve(resolve, this.decode(bytes, offset, length));
    } catch (error) {
      this.fail(resolve, error);
    }
  }

  fail(resolve: Resolve<Value>, error: unknown): void {
    resolve(Promise.reject(error));
  }
}

/**
 * The internal option of a call that needs no place in call order, such as a renewal. Under overload, it overtakes
 * the calls that wait. It is registered, because a bundler may load a second copy of this module.
 */
export const URGENT = Symbol.for('synod.urgent');

/** It may run before the options are validated. */
export const isUrgent = (options: unknown): boolean =>
  typeof options === 'object' && options !== null && URGENT in options;

export const urgent = (options?: CallOptions): CallOptions => ({ ...options, ...{ [URGENT]: true } });

/**
 * The internal option of a read that is repeated until it succeeds, as for a watch or a subscription. A remote client
 * awaits it beyond the timeout while answers arrive, because a repeat would only queue behind the abandoned answer.
 * No handle times it out while a worker is running it, because a repeat would block another worker.
 */
const PERSISTENT = Symbol.for('synod.persistent');

export const isPersistent = (options: unknown): boolean =>
  typeof options === 'object' && options !== null && PERSISTENT in options;

export const persistent = (options?: ReadOptions): ReadOptions => ({ ...options, ...{ [PERSISTENT]: true } });

let lastResolve: unknown;

function captureResolve(resolve: unknown): void {
  lastResolve = resolve;
}

/**
 * Creates a promise without allocating an executor closure. The caller must call `takeResolve` immediately afterwards
 * to get the promise's `resolve` function.
 */
export function newPromise<Value>(): Promise<Value> {
  return new Promise<Value>(captureResolve);
}

/** Returns the `resolve` function of the promise that `newPromise` has just created. */
export function takeResolve<Value>(): Resolve<Value> {
  const resolve = lastResolve as Resolve<Value>;
  lastResolve = undefined;
  return resolve;
}

/** Sends a command and returns a promise of its decoded reply. */
export function callCommand<Value, Options extends CallOptions>(
  sender: Pick<Sender, 'sendCommand'>,
  key: string,
  command: Uint8Array,
  receiver: PromiseReceiver<Value>,
  options?: Options,
): Promise<Value> {
  const promise = newPromise<Value>();
  sender.sendCommand(key, command, receiver, takeResolve<Value>(), options);
  return promise;
}

/** Sends a query and returns a promise of its decoded reply. */
export function callQuery<Value>(
  sender: Pick<Sender, 'sendQuery'>,
  key: string,
  query: Uint8Array,
  receiver: PromiseReceiver<Value>,
  options?: ReadOptions,
): Promise<Value> {
  const promise = newPromise<Value>();
  sender.sendQuery(key, query, receiver, takeResolve<Value>(), options);
  return promise;
}

/**
 * Byte arrays of up to this size are copied with a loop. V8 allocates such small arrays on its own heap, where a loop
 * is faster than a bulk copy.
 */
const LOOP_BYTES_MAX = 64;

/** Copies `bytes[offset, offset + length)` into a new plain `Uint8Array`. */
export function copyBytes(bytes: Uint8Array, offset: number, length: number): Uint8Array {
  const copy = new Uint8Array(length);
  if (length > LOOP_BYTES_MAX) copyRange(bytes, offset, copy, 0, length);
  else for (let i = 0; i < length; i++) copy[i] = bytes[offset + i];
  return copy;
}

/** A receiver that resolves a call's promise with a copy of the reply bytes. */
export const BYTES_RECEIVER = new PromiseReceiver(copyBytes);

/** Receives the replies to the engine's own commands and queries, which stand for no call. */
export const INTERNAL_RECEIVER = Object.assign(new PromiseReceiver(copyBytes), { callsOf: () => 0 });

/**
 * Caches a `Buffer` view of each shared-memory ring in which replies arrive, so that decoding a string does not
 * allocate a view.
 */

/** Passes the outcome of a promise to a receiver. */
export function forward<C>(call: Promise<Uint8Array>, receiver: Receiver<C>, context: C): void {
  call.then(
    (reply) => receiver.reply(context, reply, 0, reply.length),
    (error) => receiver.fail(context, error),
  );
}

/** Returns only the timeout and the signal from a call's options, or undefined if neither is set. */
export function limitOptions(options: CallOptions | null | undefined): CallOptions | undefined {
  const { timeout, signal } = options ?? {};
  if (timeout === undefined) return signal === undefined ? undefined : { signal };
  return signal === undefined ? { timeout } : { timeout, signal };
}

/** Leaves out the options of a store's call, which `read` would refuse. */
function readOptions(options: ReadOptions | undefined): ReadOptions | undefined {
  const consistency = options?.consistency;
  return consistency === undefined ? limitOptions(options) : { ...limitOptions(options), consistency };
}

/**
 * Returns `host` itself if it implements `Sender`. Otherwise returns a `Sender` that calls the host's promise-based
 * `propose` and `read` methods.
 */
export function senderOf(host: PromiseCalls & Partial<Sender>): Sender {
  if (typeof host.sendCommand === 'function' && typeof host.sendQuery === 'function') return host as Sender;
  return {
    sendCommand: (key, command, receiver, context, options) =>
      forward(host.propose(key, new Uint8Array(command), limitOptions(options)), receiver, context),
    sendQuery: (key, query, receiver, context, options) =>
      forward(host.read(key, new Uint8Array(query), readOptions(options)), receiver, context),
  };
}
