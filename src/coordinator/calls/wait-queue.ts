/**
 * Holds the calls that wait to enter a lane, oldest first. No worker has seen them, so each can fail without effect.
 *
 * Normally a call waits here only for space. Under overload, the worker leaves the calls beyond its window in the lane
 * (replica/requests/lane-window.ts), which costs a burst nothing. If one of them nears its deadline or is aborted, or an
 * urgent call arrives, they move here. The lane is then *metered* until the queue is empty: it gets only what the worker
 * takes at once, and a call that would be late is refused unsent.
 */
import type { SynodError } from '../../base/errors.ts';
import { LANE_BOTTLENECK_WORD, LANE_LATENCY_MS_WORD } from '../../rings/layout.ts';
import { AbortableCall } from './abortable-call.ts';
import { aborted, abortedInOverload, full, notTaken, overloaded } from './errors.ts';
import type { LaneClient } from './lane-client.ts';
import { failAll, type PendingCall } from './pending-calls.ts';

export interface QueuedCall extends PendingCall {
  bytes: Uint8Array;
}

export interface WaitQueuePorts {
  /** Writes a call into the lane. Returns false if there is no space. */
  enter(call: QueuedCall): boolean;
  /** Returns an error if the state has no room for the command. */
  refusal(command: Uint8Array): SynodError | undefined;
  /** Returns a sentence that names an outage, if one is known. */
  timeoutCause(): string | undefined;
  onRefused(count: number, bottleneck: number): void;
}

/**
 * A call that has had to wait is sent only if it has this many recent latencies left. Otherwise the oldest call would
 * always enter the log just before its deadline, and none would succeed.
 */
const LATENCIES_LEFT_MIN = 2;
/** A caller that has only stopped sending looks as if it were gone, so its calls are dropped only after this long. */
const GONE_AFTER_MS = 1000;

export class WaitQueue {
  readonly #lane: LaneClient;
  readonly #sizeMax: number;
  readonly #ports: WaitQueuePorts;
  /** A call with a signal is keyed by its `AbortableCall`, so that it can be removed when it is aborted. */
  #calls = new Map<object, QueuedCall>();
  #isMetered = false;
  #meteredAt = 0;
  /** The calls that were refused because of overload and that `onRefused` has not been told of. */
  #refused = 0;

  constructor(lane: LaneClient, sizeMax: number, ports: WaitQueuePorts) {
    this.#lane = lane;
    this.#sizeMax = sizeMax;
    this.#ports = ports;
  }

  get size(): number {
    return this.#calls.size;
  }

  get isMetered(): boolean {
    return this.#isMetered;
  }

  /** The least time that a call which has had to wait must have left. */
  get marginMs(): number {
    return LATENCIES_LEFT_MIN * this.#lane.words[LANE_LATENCY_MS_WORD];
  }

  /** True if a new call may enter the lane without waiting here. */
  letsPass(isUrgent: boolean): boolean {
    return this.#isMetered ? isUrgent : this.#calls.size === 0;
  }

  /** Queues a call with a copy of its bytes, or fails it if the queue is full. */
  add(call: QueuedCall, isUrgent: boolean): void {
    const overtakes = isUrgent && this.#isMetered;
    // The calls that wait in place of the lane's free space do not count.
    const sizeMax = this.#sizeMax + (this.#isMetered ? this.#lane.writer.roomFor(call.bytes.length) : 0);
    if ((overtakes ? 0 : this.size) >= sizeMax) {
      this.#refused += 1;
      call.receiver.fail(call.context, full(this.#sizeMax));
      return;
    }
    call.bytes = pooledCopy(call.bytes);
    if (overtakes) this.addFirst([call]);
    else this.#append(call);
  }

  /** Queues calls ahead of those that wait. */
  addFirst(calls: readonly QueuedCall[]): void {
    for (const call of calls.concat(this.takeAll())) this.#append(call);
  }

  #append(call: QueuedCall): void {
    this.#calls.set(call.receiver instanceof AbortableCall ? call.receiver : call, call);
  }

  takeAll(): QueuedCall[] {
    const calls = [...this.#calls.values()];
    this.#calls = new Map();
    return calls;
  }

  /** Begins to meter the lane, if any call waits. */
  meter(): void {
    if (this.#isMetered || this.size === 0) return;
    this.#isMetered = true;
    this.#meteredAt = performance.now();
  }

  /** Ends the metering if no call waits, and reports the refusals. */
  endPoll(): void {
    this.#isMetered &&= this.size > 0;
    if (this.#refused === 0) return;
    if (this.#ports.timeoutCause() === undefined)
      this.#ports.onRefused(this.#refused, this.#lane.words[LANE_BOTTLENECK_WORD]);
    this.#refused = 0;
  }

  /** Fails a call whose signal was aborted. Returns false if it does not wait here. */
  abort(call: AbortableCall): boolean {
    if (!this.#calls.delete(call)) return false;
    const isRefused = this.#isMetered && call.hasTimedOut && this.#ports.timeoutCause() === undefined;
    if (isRefused) this.#refused += 1;
    call.fail(undefined, isRefused ? abortedInOverload(this.#lane.shard) : aborted());
    return true;
  }

  /** Fails the calls whose callers have left. */
  dropGone(): void {
    const gone: QueuedCall[] = [];
    for (const [key, call] of this.#calls)
      if (call.receiver.isGone?.(call.context) === true && this.#calls.delete(key)) gone.push(call);
    if (gone.length > 0) failAll(gone, aborted());
  }

  /**
   * Moves calls into the lane for as long as they fit. A call is refused if the state has filled up while it waited, or if
   * the lane is metered and the call has too little time left. Returns the number of calls handled.
   */
  admit(): number {
    let handled = 0;
    const refused: [QueuedCall, SynodError][] = [];
    const late: QueuedCall[] = [];
    const now = performance.now();
    const soonest = this.#isMetered ? now + this.marginMs : 0;
    const dropsGone = this.#isMetered && now - this.#meteredAt > GONE_AFTER_MS;
    for (const [key, call] of this.#calls) {
      if (call.deadline < soonest) {
        this.#calls.delete(key);
        late.push(call);
        continue;
      }
      if (this.#isMetered && this.#lane.writer.isWindowFull) break;
      const isGone = dropsGone && call.receiver.isGone?.(call.context) === true;
      const refusal = isGone ? aborted() : this.#ports.refusal(call.bytes);
      if (refusal !== undefined) refused.push([call, refusal]);
      else if (!this.#ports.enter(call)) break;
      this.#calls.delete(key);
      handled += 1;
    }
    for (const [{ receiver, context }, refusal] of refused) receiver.fail(context, refusal);
    this.refuseLate(late);
    return handled + late.length;
  }

  /** Removes the calls whose deadline has passed. Returns them, and the earliest deadline of the others. */
  removeExpired(now: number): { late: QueuedCall[]; nextDeadline: number } {
    const late: QueuedCall[] = [];
    let nextDeadline = Number.POSITIVE_INFINITY;
    for (const [key, call] of this.#calls) {
      if (call.deadline > now) nextDeadline = Math.min(nextDeadline, call.deadline);
      else if (this.#calls.delete(key)) late.push(call);
    }
    return { late, nextDeadline };
  }

  /** Fails removed calls whose time is up. An outage fills the window too, but has a known cause. */
  refuseLate(calls: readonly QueuedCall[]): void {
    if (calls.length === 0) return;
    const { shard, words } = this.#lane;
    const cause = this.#ports.timeoutCause();
    const isRefused = this.#isMetered && cause === undefined;
    if (isRefused) this.#refused += calls.length;
    failAll(calls, isRefused ? overloaded(shard, words[LANE_BOTTLENECK_WORD]) : notTaken(shard, cause));
  }
}

/** The copy is allocated from Node's buffer pool, which avoids a `malloc` per call. */
function pooledCopy(bytes: Uint8Array): Uint8Array {
  const copy = Buffer.allocUnsafe(bytes.length);
  copy.set(bytes);
  return copy;
}
