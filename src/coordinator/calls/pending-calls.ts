/**
 * Tracks the calls of one lane that wait for their replies, by request number. For each call it stores the receiver of
 * the reply, the receiver's context and a deadline, in arrays that grow as needed.
 */
import type { Receiver } from '../../api/calls.ts';
import { replyOrder } from '../../api/reply-order.ts';

export interface PendingCall {
  receiver: Receiver<unknown>;
  context: unknown;
  /** The time at which the call times out, on the clock of `performance.now()`. */
  deadline: number;
}

/**
 * The placeholder deadline of a call that uses the default timeout. `published()` replaces it with the real deadline
 * when the call is sent.
 */
export const DEFAULT_DEADLINE = Number.MAX_VALUE;

const INITIAL_CAPACITY = 64;
const NEVER = Number.POSITIVE_INFINITY;
const NOOP_RECEIVER: Receiver<unknown> = { reply() {}, fail() {}, isGone: () => true };

export function failAll(calls: readonly PendingCall[], error: unknown): void {
  for (const { receiver, context } of calls) receiver.fail(context, error);
}

export class PendingCalls {
  /** The number of callers' calls that the pending requests carry (traffic.ts). */
  calls = 0;
  #mask = INITIAL_CAPACITY - 1;
  /**
   * Two array entries per pending call: the receiver of its reply at `2 * index`, and the receiver's context at `2 *
   * index + 1`.
   */
  #slots = new Array<unknown>(2 * INITIAL_CAPACITY).fill(undefined);
  #deadlines = new Float64Array(INITIAL_CAPACITY).fill(NEVER);
  #callCounts = new Int32Array(INITIAL_CAPACITY);
  #tickets = new Int32Array(INITIAL_CAPACITY);

  /**
   * Registers a call under its request number. `oldest` is the lowest request number whose reply has not arrived. The
   * arrays grow to span all numbers from `oldest` on, even if the oldest call has already timed out.
   */
  add<C>(number: number, oldest: number, receiver: Receiver<C>, context: C, deadline: number, calls = 1): void {
    while (number - oldest > this.#mask) this.#grow(oldest);
    const index = number & this.#mask;
    this.#slots[2 * index] = receiver;
    this.#slots[2 * index + 1] = context;
    this.#deadlines[index] = deadline;
    this.#callCounts[index] = calls;
    this.#tickets[index] = replyOrder.takeTicket();
    this.calls += calls;
  }

  #grow(oldest: number): void {
    const capacity = this.#mask + 1;
    const mask = 2 * capacity - 1;
    const slots = new Array<unknown>(4 * capacity).fill(undefined);
    const deadlines = new Float64Array(2 * capacity).fill(NEVER);
    const callCounts = new Int32Array(2 * capacity);
    const tickets = new Int32Array(2 * capacity);
    for (let number = oldest; number < oldest + capacity; number++) {
      const from = number & this.#mask;
      const to = number & mask;
      slots[2 * to] = this.#slots[2 * from];
      slots[2 * to + 1] = this.#slots[2 * from + 1];
      deadlines[to] = this.#deadlines[from];
      callCounts[to] = this.#callCounts[from];
      tickets[to] = this.#tickets[from];
    }
    this.#mask = mask;
    this.#slots = slots;
    this.#deadlines = deadlines;
    this.#callCounts = callCounts;
    this.#tickets = tickets;
  }

  /**
   * Sets `deadline` for the `count` calls starting at request number `first`, except for calls that have their own
   * timeout.
   */
  published(first: number, count: number, deadline: number): void {
    for (let i = 0; i < count; i++) {
      const index = (first + i) & this.#mask;
      if (this.#deadlines[index] === DEFAULT_DEADLINE) this.#deadlines[index] = deadline;
    }
  }

  /**
   * Passes a reply to the receiver of the call with request number `number`. The reply is dropped if that call has
   * already failed, for example by timing out. Returns the number of callers' calls that were answered.
   */
  reply(number: number, bytes: Uint8Array, offset: number, length: number): number {
    const index = number & this.#mask;
    const calls = this.#callCounts[index];
    const receiver = this.#slots[2 * index] as Receiver<unknown> | undefined;
    const context = this.#slots[2 * index + 1];
    this.#clear(index);
    if (receiver === undefined) return calls;
    replyOrder.select(this.#tickets[index], receiver);
    receiver.reply(context, bytes, offset, length);
    return calls;
  }

  /**
   * Removes and returns a call without settling it. If the call has already failed, the returned receiver does nothing.
   */
  remove(number: number): PendingCall {
    const index = number & this.#mask;
    const receiver = (this.#slots[2 * index] as Receiver<unknown> | undefined) ?? NOOP_RECEIVER;
    const call = { receiver, context: this.#slots[2 * index + 1], deadline: this.#deadlines[index] };
    this.#clear(index);
    return call;
  }

  /** Stops counting a request whose caller has left, if `receiver` still holds `number`. The request stays pending. */
  uncount(number: number, receiver: Receiver<unknown>): void {
    const index = number & this.#mask;
    if (this.#slots[2 * index] !== receiver) return;
    this.calls -= this.#callCounts[index];
    this.#callCounts[index] = 0;
  }

  /** False if the call has been answered or has failed. */
  has(number: number): boolean {
    return this.#slots[2 * (number & this.#mask)] !== undefined;
  }

  deadlineOf(number: number): number {
    return this.#deadlines[number & this.#mask];
  }

  /** Tells a call that its query is running. If its receiver takes such notices, it does not time out before `untilMs`. */
  noteRunning(number: number, untilMs: number): void {
    const index = number & this.#mask;
    const receiver = this.#slots[2 * index] as Receiver<unknown> | undefined;
    if (receiver?.onRunning?.() === true) this.#deadlines[index] = Math.max(this.#deadlines[index], untilMs);
  }

  /** Counts the calls from number `first` to `last` that have already failed, or whose callers have left. */
  countGone(first: number, last: number): number {
    let count = 0;
    for (let number = first; number <= last; number++) {
      const index = number & this.#mask;
      const receiver = (this.#slots[2 * index] as Receiver<unknown> | undefined) ?? NOOP_RECEIVER;
      if (receiver.isGone?.(this.#slots[2 * index + 1]) === true) count += 1;
    }
    return count;
  }

  /** Removes and returns the calls whose deadline is at or before `now`, in order from `oldest`. */
  removeExpired(oldest: number, now: number): PendingCall[] {
    const expired: PendingCall[] = [];
    for (let number = oldest; number <= oldest + this.#mask; number++) {
      const index = number & this.#mask;
      if (this.#slots[2 * index] !== undefined && this.#deadlines[index] <= now) expired.push(this.remove(number));
    }
    return expired;
  }

  /** The earliest deadline of any pending call, or infinity if no call has a deadline. */
  get nextDeadline(): number {
    let next = NEVER;
    for (let index = 0; index <= this.#mask; index++) next = Math.min(next, this.#deadlines[index]);
    return next;
  }

  #clear(index: number): void {
    this.#slots[2 * index] = undefined;
    this.#slots[2 * index + 1] = undefined;
    this.#deadlines[index] = NEVER;
    this.calls -= this.#callCounts[index];
    this.#callCounts[index] = 0;
  }
}
