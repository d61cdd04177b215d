/**
 * Groups the calls of one event loop iteration into batches, by shard and by mode (write, or a read's consistency
 * level). A batch is one request with one deadline, so calls share a batch only if they have the same timeout and
 * signal.
 */

import type { Receiver } from '../api/calls.ts';
import type { Limits } from '../api/deadline.ts';
import { SignalUse } from '../api/signal-timeout.ts';
import { type CommandCursor, commandCursor, isSingleKey } from '../wire/kv/cursor.ts';
import {
  ITEM_APPEND,
  ITEM_DELETE,
  ITEM_INCREMENT,
  ITEM_PUT,
  ITEM_STAMP,
  ITEM_TAKE,
  ITEM_TOUCH,
  KV_ATOMIC,
  KV_ONCE,
} from '../wire/kv/layout.ts';
import { KV_GET } from '../wire/kv/single-key.ts';
import { RUN_MODES, RUN_RECORDS_MAX, type RunMode } from '../wire/resp-runs.ts';
import type { Result, Target } from './transport.ts';

/** The most payload bytes in one batch. A run is a single command, and must fit a `payloadBytesMax` of 64 KiB. */
export const BATCH_BYTES_MAX = 1 << 15;
/** The operations whose result is not much longer than the operation itself. */
const SHORT_RESULTS = [ITEM_PUT, ITEM_DELETE, ITEM_INCREMENT, ITEM_TOUCH, ITEM_TAKE, ITEM_APPEND, ITEM_STAMP];

/**
 * How a call is sent: as a kv command inside a run, as it is and repeatedly (a query, or a command that has an id), as
 * it is and to one node only, repeatedly and ahead of the writes that wait (a renewal), or repeatedly and with a timeout
 * that progress extends (the query of a watch or subscription).
 */
export type Delivery = 'run' | 'repeatable' | 'once' | 'urgent' | 'persistent';

export class Batch implements Limits {
  readonly target: Target;
  readonly mode: RunMode;
  readonly delivery: Delivery;
  readonly timeoutMs: number;
  readonly madeAt = performance.now();
  readonly deadline: number;
  readonly signal: AbortSignal | undefined;
  /** The routing key of each call. It is kept so that the call can be routed again if the shard count changes. */
  readonly keys: string[] = [];
  /** The place of each write in call order (write-order.ts). */
  readonly serials: number[] = [];
  readonly payloads: Uint8Array[] = [];
  readonly receivers: Receiver<unknown>[] = [];
  readonly contexts: unknown[] = [];
  bytes = 0;
  signalUse?: SignalUse;
  /** Its window, and the amounts that the window and its neighbor had been offered before it (request-window.ts). */
  window: object | undefined = undefined;
  offeredBefore = 0;
  neighborOfferedBefore = 0;
  /** Set if the same iteration of the event loop adds a further batch to its queue of writes. */
  followedBy: Delivery | undefined = undefined;

  constructor(target: Target, mode: RunMode, delivery: Delivery, timeoutMs: number, signal: AbortSignal | undefined) {
    this.target = target;
    this.mode = mode;
    this.delivery = delivery;
    this.timeoutMs = timeoutMs;
    this.deadline = this.madeAt + timeoutMs;
    this.signal = signal;
  }

  /** Adds a call to the batch. The payload is copied, because the caller may reuse its buffer. */
  add<C>(key: string, payload: Uint8Array, receiver: Receiver<C>, context: C): void {
    const copy = Buffer.allocUnsafe(payload.length);
    copy.set(payload);
    this.keys.push(key);
    this.payloads.push(copy);
    this.receivers.push(receiver);
    this.contexts.push(context);
    this.bytes += payload.length;
  }

  /** Records that the call which was just added uses the batch's signal. */
  noteSignal(ownTimeout: number | undefined): void {
    if (this.signal !== undefined) this.signalUse = new SignalUse(this.signal, ownTimeout);
  }

  settle(index: number, result: Result): void {
    if (result instanceof Uint8Array) this.receivers[index].reply(this.contexts[index], result, 0, result.length);
    else this.receivers[index].fail(this.contexts[index], result);
  }
}

export class Batcher {
  readonly #send: (batch: Batch) => void;
  #open = new Map<number, Batch>();
  #isScheduled = false;

  constructor(send: (batch: Batch) => void) {
    this.#send = send;
  }

  /**
   * Returns the batch to which `payload` must be added. If the shard's open batch cannot take the payload, that batch
   * is sent first, so that the calls keep their order.
   */
  batchFor(
    target: Target,
    mode: RunMode,
    delivery: Delivery,
    payload: Uint8Array,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Batch {
    const name = target.shard * RUN_MODES.length + RUN_MODES.indexOf(mode);
    // All replies to a run share one size limit, so a command whose reply may contain values gets a batch
    // of its own.
    const isAlone = delivery === 'run' && !hasShortReply(payload);
    const open = this.#open.get(name);
    if (open !== undefined) {
      const hasRoom = open.payloads.length < RUN_RECORDS_MAX && open.bytes + payload.length <= BATCH_BYTES_MAX;
      const hasSameLimits = open.timeoutMs === timeoutMs && open.signal === signal;
      if (!isAlone && hasRoom && hasSameLimits && open.target === target && open.delivery === delivery) return open;
      if (open.target === target && delivery !== 'urgent') open.followedBy = delivery;
      this.#send(open);
    }
    const batch = new Batch(target, mode, delivery, timeoutMs, signal);
    if (isAlone) batch.bytes = BATCH_BYTES_MAX;
    this.#open.set(name, batch);
    if (!this.#isScheduled) setImmediate(this.#flush);
    this.#isScheduled = true;
    return batch;
  }

  readonly #flush = (): void => {
    const batches = this.#open.values();
    // `clear` would keep the batches alive; see base/in-flight-map.ts.
    this.#open = new Map();
    this.#isScheduled = false;
    for (const batch of batches) this.#send(batch);
  };
}

export const hasShortReply = (command: Uint8Array): boolean => commandCursor.walk(command, 0, command.length, isShort);

function isShort(cursor: CommandCursor): boolean {
  if (cursor.isInRun || !cursor.nextCommand() || cursor.wrapper === KV_ONCE) return false;
  if (cursor.op !== KV_ATOMIC) return isSingleKey(cursor.op) && cursor.op !== KV_GET;
  while (cursor.nextItem()) if (!cursor.isCheck && !SHORT_RESULTS.includes(cursor.kind)) return false;
  return true;
}
