/**
 * The calls of a read lane whose queries a worker is running. A caller that would repeat its read gets notices, and its
 * read does not time out meanwhile. If the lane moves to another replica, the call stays with the old one, and is sent
 * again only if that replica lets go of it without an answer.
 */
import { isPersistent, type Receiver } from '../../api/calls.ts';
import { type ObservedReadOptions, ON_RUNNING } from '../../api/running-query.ts';
import { REPLY_OK, REPLY_QUERY_SKIPPED } from '../../rings/layout.ts';
import { NOTICE_MS } from '../../wire/resp-runs.ts';
import { replyError } from './errors.ts';
import type { LaneClient } from './lane-client.ts';
import type { LeftQuery } from './left-query.ts';
import type { PendingCall, PendingCalls } from './pending-calls.ts';
import type { QueuedCall } from './wait-queue.ts';

/** A notice postpones a deadline until the next notice is overdue. */
const POSTPONED_MS = 2 * NOTICE_MS;

class ObservedCall<C> implements Receiver<C> {
  readonly #receiver: Receiver<C>;
  readonly #onRunning: (() => void) | undefined;

  constructor(receiver: Receiver<C>, onRunning: (() => void) | undefined) {
    this.#receiver = receiver;
    this.#onRunning = onRunning;
  }

  reply(context: C, bytes: Uint8Array, offset: number, length: number): void {
    this.#receiver.reply(context, bytes, offset, length);
  }

  fail(context: C, error: unknown): void {
    this.#receiver.fail(context, error);
  }

  callsOf(context: C): number {
    return this.#receiver.callsOf?.(context) ?? 1;
  }

  isGone(context: C): boolean {
    return this.#receiver.isGone?.(context) === true;
  }

  onRunning(): boolean {
    this.#onRunning?.();
    return true;
  }
}

/** Returns a receiver that takes notices if the options of the read ask for that. */
export function observed<C>(receiver: Receiver<C>, options: ObservedReadOptions | undefined): Receiver<C> {
  const onRunning = options?.[ON_RUNNING];
  return onRunning === undefined && !isPersistent(options) ? receiver : new ObservedCall(receiver, onRunning);
}

interface LeftCall extends QueuedCall {
  query: LeftQuery;
  noticeAtMs: number;
}

export class RunningQueries {
  readonly #lane: LaneClient;
  readonly #pending: PendingCalls;
  readonly #resend: (call: QueuedCall) => void;
  readonly #left = new Set<LeftCall>();
  /** The query that the lane's worker was running at the last check, and the time of its next notice. */
  #number = 0;
  #noticeAtMs = 0;

  constructor(lane: LaneClient, pending: PendingCalls, resend: (call: QueuedCall) => void) {
    this.#lane = lane;
    this.#pending = pending;
    this.#resend = resend;
    lane.onLeft = (query) => {
      const bytes = lane.writer.copyPayload(query.number);
      this.#left.add({ ...pending.remove(query.number), bytes, query, noticeAtMs: 0 });
    };
  }

  /** The number of calls that wait for a replica that the lane has left. */
  get leftCount(): number {
    return this.#left.size;
  }

  /** Gives notice to the call that the lane's worker is running, if it is slow or about to time out. */
  observe(now: number): void {
    const number = this.#lane.runningQuery;
    if (number !== this.#number) this.#noticeAtMs = now + NOTICE_MS;
    this.#number = number;
    if (number === 0 || now < Math.min(this.#noticeAtMs, this.#pending.deadlineOf(number))) return;
    this.#noticeAtMs = now + NOTICE_MS;
    this.#pending.noteRunning(number, now + POSTPONED_MS);
  }

  /** Delivers the outcomes from the replicas that the lane has left. Returns the calls that have timed out there. */
  pollLeft(now: number): PendingCall[] {
    const expired: PendingCall[] = [];
    for (const call of this.#left) {
      // The notice precedes even the error of a crash, which a remote client gets only with the rest of its batch.
      if (now >= Math.min(call.noticeAtMs, call.deadline)) {
        call.noticeAtMs = now + NOTICE_MS;
        if (call.receiver.onRunning?.() === true) call.deadline = Math.max(call.deadline, now + POSTPONED_MS);
      }
      const hasOutcome = call.query.check();
      if (!hasOutcome && now < call.deadline && call.receiver.isGone?.(call.context) !== true) continue;
      this.#left.delete(call);
      if (hasOutcome) this.#deliver(call);
      else expired.push(call);
    }
    return expired;
  }

  #deliver(call: LeftCall): void {
    const { query, receiver, context } = call;
    const { status, bytes, applied } = query.outcome as NonNullable<LeftQuery['outcome']>;
    this.#lane.seen[0] = Math.max(this.#lane.seen[0], applied);
    if (status === REPLY_OK) receiver.reply(context, bytes, 0, bytes.length);
    else if (status === REPLY_QUERY_SKIPPED && receiver.isGone?.(context) !== true) this.#resend(call);
    else receiver.fail(context, replyError(status, true, bytes, 0, bytes.length));
  }

  takeLeft(): PendingCall[] {
    const calls = [...this.#left];
    this.#left.clear();
    return calls;
  }
}
