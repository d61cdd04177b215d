/**
 * Traces calls for subscribers of `node:diagnostics_channel`, and samples their latency for the monitor. A call that is
 * neither traced nor sampled costs a flag check and a counter.
 *
 *   propose, read ─▶ CallTracer ─▶ synod:propose, synod:read (start, end, asyncStart, asyncEnd, error)
 *                            └──▶ histogram ─▶ monitor
 *
 * A trace lives as long as its call, so tracing thousands of calls in flight keeps the garbage collector busy. Above
 * TRACES_PER_SECOND, only a sample is traced, and each trace says how many calls it represents.
 */
import { tracingChannel } from 'node:diagnostics_channel';
import { types } from 'node:util';
import type { Receiver } from '../api/calls.ts';
import type { CallOptions } from '../api/options.ts';
import type { SynodError } from '../base/errors.ts';
import { Histogram, type StageHistogram } from '../base/histogram.ts';
import { isAtomic } from './atomic-protocol.ts';
import { withoutId } from './kv/request.ts';
import { nameOfKvCall } from './kv/trace-names.ts';

/**
 * The object that subscribers of the tracing channels receive for each traced call. It contains none of the
 * application's keys or values.
 */
export interface CallTrace {
  /**
   * The name of the kv operation, such as 'put', 'get' or 'transaction'. For a custom state machine it is 'propose',
   * 'read', 'proposeAtomic' or 'readAtomic'.
   */
  operation: string;
  /** The shard to which the call was sent. It is -1 at a remote client that has not yet reached a node. */
  shard: number;
  /**
   * The number of calls that this trace stands for: the traced call itself, plus the calls that sampling skipped since
   * the previous trace.
   */
  calls: number;
  /** The duration of the call in milliseconds. It is set once the call has settled. */
  durationMs?: number;
  /** Why the call failed. It is absent if the call got a reply, even one with a handler's refusal or bug. */
  error?: SynodError;
}

type Operation = 'propose' | 'read';

/** The destination to which the commands or queries for one shard are sent. */
export interface Callee {
  readonly shard: number;
  send<C>(bytes: Uint8Array, receiver: Receiver<C>, context: C, options?: CallOptions): void;
}

const CHANNELS = { propose: tracingChannel('synod:propose'), read: tracingChannel('synod:read') } as const;
/** One in this many calls is timed for the monitor. It must be a power of two. */
const TIMED_EACH = 64;
const TRACES_PER_SECOND = 10_000;
/**
 * Tracing is rate-limited by a token bucket with one token per traced call. This is the size of the bucket, which
 * equals one second's worth of tokens.
 */
const TRACES_KEPT = TRACES_PER_SECOND;
const REFILL_MS = 10;
const BOUNDS_MS = [0.25, 1, 2.5, 10, 25, 100, 250, 1000, 2500, 10_000];

export class CallTracer {
  readonly #latency = new Histogram();
  readonly #durations = { within: BOUNDS_MS.map(() => 0), count: 0, sumMs: 0 };
  /** True if the kv machine runs beside a user's machine, in which case kv commands carry a prefix. */
  isKvBeside: boolean;
  #calls = 0;
  /** The number of timed calls in flight. */
  #timed = 0;
  /** The tokens left in the bucket that limits the tracing rate. Tracing a call uses one token. */
  #traces = TRACES_KEPT;
  #refill: NodeJS.Timeout | undefined;
  /** The number of calls since the last trace, by operation. */
  readonly #untraced = { propose: 0, read: 0 };

  constructor(isKvBeside = false) {
    this.isKvBeside = isKvBeside;
  }

  /** Sends the call, and traces or times it if it is sampled. */
  send<C>(
    operation: Operation,
    to: Callee,
    bytes: Uint8Array,
    receiver: Receiver<C>,
    context: C,
    options?: CallOptions,
  ): void {
    if (isTraced(operation) && this.#mayTrace(operation)) {
      this.#trace(operation, to, bytes, receiver, context, options);
      return;
    }
    this.#calls = (this.#calls + 1) & (TIMED_EACH - 1);
    const isTimed = this.#calls === 0 || (this.#timed === 0 && this.#latency.count < TIMED_EACH);
    to.send(bytes, isTimed ? this.#time(receiver) : receiver, context, options);
  }

  /**
   * Returns the median and p99 call latency in milliseconds since this method was last called, or nulls if no call was
   * timed since then.
   */
  latencies(): { p50: number | null; p99: number | null } {
    const latency = this.#latency;
    if (latency.count === 0) return { p50: null, p99: null };
    const found = { p50: latency.quantile(0.5), p99: latency.quantile(0.99) };
    latency.reset();
    return found;
  }

  /** The cumulative histogram of all timed calls, including failed ones. */
  get durations(): StageHistogram {
    return { ...this.#durations, boundsMs: [...BOUNDS_MS], within: [...this.#durations.within] };
  }

  #record(ms: number, error: SynodError | undefined): void {
    if (error === undefined) this.#latency.record(ms);
    const durations = this.#durations;
    durations.count += 1;
    durations.sumMs += ms;
    for (let i = BOUNDS_MS.length - 1; i >= 0 && ms <= BOUNDS_MS[i]; i--) durations.within[i] += 1;
  }

  #time<C>(receiver: Receiver<C>): Receiver<C> {
    const start = performance.now();
    this.#timed += 1;
    return observe(receiver, (error) => {
      this.#timed -= 1;
      this.#record(performance.now() - start, error);
    });
  }

  #mayTrace(operation: Operation): boolean {
    this.#untraced[operation] += 1;
    if (this.#traces === 0) return false;
    this.#traces -= 1;
    this.#refill ??= setInterval(() => this.#allow(), REFILL_MS).unref();
    return true;
  }

  #allow(): void {
    this.#traces = Math.min(TRACES_KEPT, this.#traces + (TRACES_PER_SECOND * REFILL_MS) / 1000);
    if (this.#traces < TRACES_KEPT) return;
    clearInterval(this.#refill);
    this.#refill = undefined;
  }

  #trace<C>(
    operation: Operation,
    to: Callee,
    given: Uint8Array,
    receiver: Receiver<C>,
    context: C,
    options?: CallOptions,
  ): void {
    const { start, end, asyncStart, asyncEnd, error: failed } = CHANNELS[operation];
    // The command is copied, because a subscriber may make a call of its own, which would overwrite the store's reused
    // command buffer.
    const isBytes = types.isUint8Array(given) && given.length > 0;
    const bytes = isBytes ? Buffer.from(given) : given;
    const own = isBytes && isAtomic(withoutId(bytes)) ? `${operation}Atomic` : operation;
    const name = (isBytes ? nameOfKvCall(bytes, this.isKvBeside) : undefined) ?? own;
    const trace: CallTrace = { operation: name, shard: to.shard, calls: this.#untraced[operation] };
    this.#untraced[operation] = 0;
    const from = performance.now();
    const settled = (error: SynodError | undefined): void => {
      trace.durationMs = performance.now() - from;
      this.#record(trace.durationMs, error);
      if (error !== undefined) failed.publish(Object.assign(trace, { error }));
      asyncStart.publish(trace);
      asyncEnd.publish(trace);
    };
    // The promise ensures that `asyncStart` and `asyncEnd` are published after `end`, and in the async context of the
    // caller.
    start.runStores(trace, () => {
      const outcome = new Promise<SynodError | undefined>((resolve) => {
        to.send(bytes, observe(receiver, resolve), context, options);
        end.publish(trace);
      });
      void outcome.then(settled);
    });
  }
}

export function isTraced(operation: Operation): boolean {
  return (operation === 'read' ? CHANNELS.read : CHANNELS.propose).hasSubscribers;
}

/** Calls `onSettled` before the receiver gets the outcome. */
function observe<C>(receiver: Receiver<C>, onSettled: (error: SynodError | undefined) => void): Receiver<C> {
  return {
    reply(context, bytes, offset, length) {
      onSettled(undefined);
      receiver.reply(context, bytes, offset, length);
    },
    fail(context, error) {
      onSettled(error as SynodError);
      receiver.fail(context, error);
    },
    callsOf: (context) => receiver.callsOf?.(context) ?? 1,
    isGone: (context) => receiver.isGone?.(context) === true,
  };
}
