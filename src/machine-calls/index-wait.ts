/** Repeats a query while the node answers that an index is not up to date. A wait in the node would hold up other reads. */
import { setTimeout as sleep } from 'node:timers/promises';
import { BYTES_RECEIVER, callQuery, copyBytes, forward, type Receiver, type Sender, senderOf } from '../api/calls.ts';
import { type Limits, optionsWithin, waitWithin } from '../api/deadline.ts';
import type { CallOptions, ReadOptions } from '../api/options.ts';
import { SynodError } from '../base/errors.ts';
import { readUtf8, SHORT_LENGTH } from '../base/utf8.ts';
import { type ByteHost, KvCalls } from '../store/kv-calls.ts';
import { TYPED_INDEX_PENDING } from '../wire/typed-protocol.ts';

const POLL_MS_MAX = 50;

export interface WaitingQuery {
  host: ByteHost;
  route: string;
  query: Uint8Array;
  options: ReadOptions | undefined;
}

/** Asks again until the reply no longer begins with `pending`. `late` creates the error for the end of the limits. */
export async function awaitIndex(
  { host, route, query, options }: WaitingQuery,
  pending: number,
  limits: Limits,
  late: () => SynodError,
): Promise<Uint8Array> {
  for (let pollMs = 1; ; pollMs = Math.min(2 * pollMs, POLL_MS_MAX)) {
    await waitWithin(sleep(pollMs), limits, { late });
    const rest = Number.isFinite(limits.deadline) ? { ...options, ...optionsWithin(limits) } : options;
    try {
      const reply = await callQuery(senderOf(host), route, query, BYTES_RECEIVER, rest);
      if (reply[0] !== pending) return reply;
    } catch (error) {
      // The last attempt has almost no time left, which says nothing about the node.
      const wasHurried = performance.now() >= limits.deadline - POLL_MS_MAX;
      const isTransient = error instanceof SynodError && error.retryable && error.code !== 'ERR_SYNOD_ABORTED';
      throw wasHurried && isTransient ? late() : error;
    }
  }
}

interface SentQuery extends WaitingQuery {
  receiver: Receiver<unknown>;
  context: unknown;
  sentMs: number;
}

const FIRST_REPLY: Receiver<SentQuery> = {
  reply(sent, bytes, offset, length) {
    if (length === 0 || bytes[offset] !== TYPED_INDEX_PENDING) {
      sent.receiver.reply(sent.context, bytes, offset, length);
      return;
    }
    const text = readUtf8(bytes, offset + 1, offset + length);
    const limits = KvCalls.of(sent.host).limits(sent.options);
    limits.deadline -= performance.now() - sent.sentMs;
    const late = (): SynodError => new SynodError('ERR_SYNOD_TIMEOUT', text);
    forward(awaitIndex(sent, TYPED_INDEX_PENDING, limits, late), sent.receiver, sent.context);
  },
  fail: ({ receiver, context }, error) => receiver.fail(context, error),
};

/** Sends the calls of a machine whose queries may use `context.index`, or wait for timers (machine/hosting/catch-up). */
export class IndexAwaitingSender implements Sender {
  readonly #host: ByteHost;
  readonly #sender: Sender;

  constructor(host: ByteHost) {
    this.#host = host;
    this.#sender = senderOf(host);
  }

  sendCommand<C>(key: string, command: Uint8Array, receiver: Receiver<C>, context: C, options?: CallOptions): void {
    this.#sender.sendCommand(key, command, receiver, context, options);
  }

  sendQuery<C>(route: string, payload: Uint8Array, receiver: Receiver<C>, context: C, options?: ReadOptions): void {
    // A longer `Uint8Array` would be allocated outside the heap, which costs far more than a part of the `Buffer` pool.
    const query = payload.length > SHORT_LENGTH ? Buffer.from(payload) : copyBytes(payload, 0, payload.length);
    const sent = { host: this.#host, route, query, options, receiver, context, sentMs: performance.now() };
    this.#sender.sendQuery(route, payload, FIRST_REPLY, sent, options);
  }
}
