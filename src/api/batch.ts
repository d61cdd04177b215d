/**
 * Runs many independent calls and returns one promise for all of them. `proposeMany`, `putMany`, `getMany` and
 * `deleteMany` share this code.
 */

import { inspect, types } from 'node:util';

import { type ErrorCode, SynodError } from '../base/errors.ts';
import { copyBytes, type Receiver, type Sender } from './calls.ts';
import { refuseOptions } from './option-names.ts';
import type { CallOptions } from './options.ts';
import { OPTION_NAMES } from './options.ts';

/**
 * The maximum number of entries of one batch that are in flight at once. A larger batch is sent in parts, so that it
 * neither overflows the queue of waiting calls nor blocks the thread.
 */
export const BATCH_WINDOW = 4096;
const PREFETCH_ENTRIES = 64;
/** Receives a result of `prefetch`, so that V8 cannot drop its reads. */
const prefetched = new Int32Array(1);

/**
 * Reads the keys of the entries from `from` to `end` into the CPU cache. In this short loop their cache misses overlap,
 * whereas sending waits for each in turn.
 */
function prefetch(entries: readonly unknown[], from: number, end: number): void {
  let sum = 0;
  try {
    for (let index = from; index < end; index++) {
      const entry = entries[index];
      const key: unknown = Array.isArray(entry) ? entry[0] : entry;
      if (typeof key === 'string') sum += key.length;
    }
  } catch {
    // reason: an entry that cannot be read fails when it is sent.
  }
  prefetched[0] = sum;
}

/**
 * The error of a batch call in which at least one entry failed. The other entries have taken effect.
 *
 * `code` is `ERR_SYNOD_OUTCOME_UNKNOWN` if that is the code of any entry, and otherwise the code of the first failed
 * entry, whose error is the `cause`. `retryable` is true only if every entry failed with a retryable error.
 *
 * @example
 * const failed = entries.filter((_, index) => error.results[index].status === 'rejected');
 */
export class BatchError<Value = unknown> extends SynodError {
  static override [Symbol.hasInstance](value: unknown): value is BatchError {
    return value instanceof SynodError && 'results' in value;
  }

  /** The outcome of each entry, in the order of the entries and in the format of `Promise.allSettled`. */
  readonly results: readonly PromiseSettledResult<Value>[];
  declare readonly retryable: boolean;

  constructor(results: readonly PromiseSettledResult<Value>[]) {
    const errors = results.flatMap((result) => (result.status === 'rejected' ? [result.reason as SynodError] : []));
    const first = results.findIndex(({ status }) => status === 'rejected');
    const summary = `${errors.length} of ${results.length} entries failed; error.results has the outcome of each.`;
    super(codeOfBatch(errors), `${summary} Entry ${first}: ${errors[0]?.message ?? errors[0]}`, { cause: errors[0] });
    // Make `results` non-enumerable, so that logging the error does not print the value of every entry.
    this.results = results;
    Object.defineProperty(this, 'results', { enumerable: false });
    this.retryable = errors.length === results.length && errors.every((error) => error?.retryable === true);
  }
}

function codeOfBatch(errors: readonly unknown[]): ErrorCode {
  // An error that is not a SynodError can only come from the application's codec, so it counts as ERR_SYNOD_VALUE.
  const codes = errors.map((error) => (error instanceof SynodError ? error.code : 'ERR_SYNOD_VALUE'));
  return codes.includes('ERR_SYNOD_OUTCOME_UNKNOWN') ? 'ERR_SYNOD_OUTCOME_UNKNOWN' : codes[0];
}

/** How one kind of batch sends an entry and decodes its reply. If either method throws, only that entry fails. */
export interface BatchSteps<Entry, Value, Options> {
  send(entry: Entry, receiver: Receiver<number>, index: number, options: Options | undefined): void;
  decode(bytes: Uint8Array, offset: number, length: number, index: number): Value;
}

class Batch<Entry, Value, Options extends CallOptions> implements Receiver<number> {
  readonly #entries: readonly Entry[];
  readonly #steps: BatchSteps<Entry, Value, Options>;
  readonly #options: Options | undefined;
  readonly #deadline: number | undefined;
  readonly #values: Value[];
  readonly #resolve: (values: Value[]) => void;
  readonly #reject: (error: BatchError<Value>) => void;
  #errors: Map<number, unknown> | undefined;
  #sent = 0;
  #settled = 0;

  constructor(
    entries: readonly Entry[],
    steps: BatchSteps<Entry, Value, Options>,
    options: Options | undefined,
    resolve: (values: Value[]) => void,
    reject: (error: BatchError<Value>) => void,
  ) {
    this.#entries = entries;
    this.#steps = steps;
    this.#options = options;
    // The meaning of a timeout of 0 depends on the handle, so it is passed on with every part.
    this.#deadline =
      typeof options?.timeout === 'number' && options.timeout !== 0 ? performance.now() + options.timeout : undefined;
    this.#values = new Array(entries.length);
    this.#resolve = resolve;
    this.#reject = reject;
  }

  sendWindow(options = this.#options): void {
    const from = this.#sent;
    const end = Math.min(this.#entries.length, from + BATCH_WINDOW);
    this.#sent = end;
    for (let index = from; index < end; index++) {
      if (index % PREFETCH_ENTRIES === 0) prefetch(this.#entries, index, Math.min(end, index + PREFETCH_ENTRIES));
      try {
        this.#steps.send(this.#entries[index], this, index, options);
      } catch (error) {
        this.fail(index, error);
      }
    }
  }

  reply(index: number, bytes: Uint8Array, offset: number, length: number): void {
    try {
      this.#values[index] = this.#steps.decode(bytes, offset, length, index);
    } catch (error) {
      this.fail(index, error);
      return;
    }
    if (++this.#settled === this.#sent) this.#windowSettled();
  }

  fail(index: number, error: unknown): void {
    this.#errors ??= new Map();
    this.#errors.set(index, error);
    if (++this.#settled === this.#sent) this.#windowSettled();
  }

  #windowSettled(): void {
    if (this.#errors !== undefined) this.#giveUp('ERR_SYNOD_ABORTED', 'an earlier entry failed');
    else if (this.#sent === this.#entries.length) this.#resolve(this.#values);
    else setImmediate(() => this.#sendNextWindow());
  }

  #sendNextWindow(): void {
    const timeout = this.#deadline === undefined ? undefined : this.#deadline - performance.now();
    if (timeout === undefined) this.sendWindow();
    else if (timeout > 0) this.sendWindow({ ...(this.#options as Options), timeout });
    else this.#giveUp('ERR_SYNOD_TIMEOUT', 'the batch timed out');
  }

  #giveUp(code: ErrorCode, reason: string): void {
    const notSent = new SynodError(code, `The entry was not sent because ${reason}. It is safe to send it again.`);
    const results = Array.from(this.#values, (value, index): PromiseSettledResult<Value> => {
      if (index >= this.#sent) return { status: 'rejected', reason: notSent };
      if (this.#errors?.has(index)) return { status: 'rejected', reason: this.#errors.get(index) };
      return { status: 'fulfilled', value };
    });
    this.#reject(new BatchError(results));
  }
}

/**
 * Sends every entry and resolves with the results in order. If any entry fails, it rejects with a `BatchError` once all
 * entries that were sent have settled.
 */
export function runBatch<Entry, Value, Options extends CallOptions>(
  entries: Iterable<Entry>,
  steps: BatchSteps<Entry, Value, Options>,
  options: Options | undefined,
): Promise<Value[]> {
  return new Promise((resolve, reject) => {
    const list = listOf(entries);
    if (list.length === 0) resolve([]);
    else new Batch(list, steps, options, resolve, reject).sendWindow();
  });
}

/**
 * Copies the entries of a batch into a new array. Strings and typed arrays are rejected although they are iterable,
 * because passing one is a mistake of the caller. An iterator is read only up to `limit`.
 */
export function listOf<Entry>(entries: Iterable<Entry>, limit = Number.POSITIVE_INFINITY): Entry[] {
  if (Array.isArray(entries)) return entries.slice();
  if (typeof entries === 'object' && entries !== null && Symbol.iterator in entries && !ArrayBuffer.isView(entries)) {
    const list: Entry[] = [];
    const mayReuse = !(entries instanceof Map || entries instanceof Set);
    for (const entry of entries) if (list.push(mayReuse ? copyEntry(entry) : entry) >= limit) break;
    return list;
  }
  throw new SynodError('ERR_SYNOD_CONFIG', `Invalid batch: expected an array or an iterable, got ${show(entries)}.`);
}

/** Copies a key or a pair with its bytes, because a generator may fill the same array or buffer for its next entry. */
function copyEntry<Entry>(entry: Entry): Entry {
  const copy = (part: unknown): unknown => (types.isUint8Array(part) ? Uint8Array.prototype.slice.call(part) : part);
  return (Array.isArray(entry) ? entry.map(copy) : copy(entry)) as Entry;
}

/** Throws ERR_SYNOD_CONFIG unless `entry` is a `[key, value]` pair. */
export function checkPair(entry: unknown): void {
  if (Array.isArray(entry) && entry.length === 2) return;
  throw new SynodError('ERR_SYNOD_CONFIG', `Invalid entry: expected a [key, value] pair, got ${show(entry)}.`);
}

function show(value: unknown): string {
  return inspect(value, { depth: 0, maxStringLength: 40, maxArrayLength: 4, breakLength: Number.POSITIVE_INFINITY });
}

/**
 * Implements `proposeMany` on top of any `Sender`. A handle for a `defineMachine` machine passes `encode` and `decode`
 * to convert between the machine's values and bytes.
 */
export function proposeMany<Command = Uint8Array, Reply = Uint8Array>(
  sender: Pick<Sender, 'sendCommand'>,
  entries: Iterable<readonly [key: string, command: Command]>,
  options?: CallOptions,
  encode = (_key: string, command: Command) => command as Uint8Array,
  decode = copyBytes as (bytes: Uint8Array, offset: number, length: number) => Reply,
): Promise<Reply[]> {
  const refusal = refuseOptions('proposeMany', options, OPTION_NAMES.call);
  if (refusal !== undefined) return Promise.reject(refusal);
  const send: BatchSteps<readonly [string, Command], Reply, CallOptions>['send'] = (entry, to, index, given) => {
    checkPair(entry);
    sender.sendCommand(entry[0], encode(entry[0], entry[1]), to, index, given);
  };
  return runBatch(entries, { send, decode }, options);
}
