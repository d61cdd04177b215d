/**
 * Sends the commands of a Redis client to the engine, so that they take effect in request order within each shard.
 *
 * A call is either logged, which means that it goes through the replicated log, or a query, which bypasses the log.
 * Writes are logged and reads are normally queries, so two rules keep them in order:
 *
 *   1. A read that follows an unanswered logged call is logged too.
 *   2. A logged call waits until the earlier queries are answered. A single GET before a write spares it that wait by
 *      being logged itself.
 *
 * Consecutive GETs and SETs are collected into packs (get-pipeline.ts, set-pipeline.ts). All other commands come as a
 * `Plan`. A method that returns false has not taken its command, which must be offered again later.
 */

import type { Receiver } from '../../api/calls.ts';
import type { SynodError } from '../../base/errors.ts';
import { REPLY_BYTES_MAX } from '../../base/limits.ts';
import { ITEM_COPY, ITEM_SPLICE } from '../../wire/kv/layout.ts';
import { KV_GET } from '../../wire/kv/single-key.ts';
import { type Client, type Plan, parseShortTtl, wordAt } from './command.ts';
import type { Connection } from './connection.ts';
import { prefixOf } from './databases.ts';
import { formatValue } from './get-pack.ts';
import { type GetHost, GetPipeline } from './get-pipeline.ts';
import type { RequestParser } from './parser.ts';
import { PlanCall, type PlanHost } from './plan-call.ts';
import type { Part, RedisBackend } from './redis-backend.ts';
import { errorReply, type Reply } from './replies.ts';
import type { ReplyQueue } from './reply-queue.ts';
import { type SetHost, SetPipeline } from './set-pipeline.ts';

/** The most unanswered commands of a connection, and the most bytes of their requests and of their expected replies. */
const WINDOW = 1000;
const WINDOW_BYTES = 1 << 22;
/** The indexes of the arguments that give the unit, the time and the value. */
const SET_PLACES = [3, 4, 2];
const SETEX_PLACES = [0, 2, 3];
const SET_UNITS = new Map<string, 'ex' | 'px'>().set('ex', 'ex').set('px', 'px');
const SETEX_UNITS = new Map<string, 'ex' | 'px'>().set('setex', 'ex').set('psetex', 'px');

type ClientConnection = Connection & Pick<Client, 'database' | 'nil'> & { readonly isGone: () => boolean };

export class OrderedCalls implements GetHost, SetHost, PlanHost {
  readonly connection: ClientConnection;
  readonly replies: ReplyQueue;
  readonly #backend: RedisBackend;
  readonly #gets: GetPipeline;
  readonly #sets: SetPipeline;
  /** The number of unanswered logged calls. */
  #logged = 0;
  /** The number of unanswered queries, apart from those of `#gets`. */
  #planQueries = 0;
  /** The slot of the GET that `tryLoggedGet` is sending, until it is refused. */
  #triedSlot = -1;
  readonly #onLoggedGet: Receiver<number> = {
    reply: (slot, bytes, offset, length) =>
      this.#fillLoggedGet(slot, formatValue(bytes, offset, length, this.connection.nil)),
    fail: (slot, error) => {
      if (slot === this.#triedSlot) this.#triedSlot = -1;
      else this.#fillLoggedGet(slot, errorReply(error, false));
    },
  };

  constructor(connection: ClientConnection, replies: ReplyQueue, backend: RedisBackend) {
    this.connection = connection;
    this.replies = replies;
    this.#backend = backend;
    this.#gets = new GetPipeline(backend, this);
    this.#sets = new SetPipeline(backend, this);
  }

  /** True while a call that was sent is unanswered. */
  get isPending(): boolean {
    return this.#logged + this.#queries > 0;
  }

  /** True if the next command must wait, because too many are unanswered. */
  get isWindowFull(): boolean {
    const { connection, replies } = this;
    return (
      replies.length + this.#gets.packed >= WINDOW || connection.requestBytes + replies.expectedBytes >= WINDOW_BYTES
    );
  }

  get #queries(): number {
    return this.#planQueries + this.#gets.queries;
  }

  sendLogged<C>(shard: number, payload: Uint8Array, receiver: Receiver<C>, context: C): void {
    this.#logged += 1;
    this.#backend.sender.sendCommand(this.#backend.routeOf(shard), payload, receiver, context);
  }

  /** Returns the reply to a failed call. If it was dropped because the client had left, later requests are dropped too. */
  failure(error: unknown, isWrite: boolean): string {
    if ((error as SynodError).code === 'ERR_SYNOD_ABORTED') this.connection.end();
    return errorReply(error, isWrite);
  }

  // --- GET ----------------------------------------------------------------------------------------------------------

  get({ bytes, starts, ends, size }: RequestParser): true {
    const backend = this.#backend;
    const { connection, replies } = this;
    const [from, to] = [starts[1], ends[1]];
    const shard = backend.shardOfKey(connection.database, bytes, from, to);
    if (this.#gets.extend(shard, from, to, size, REPLY_BYTES_MAX / 2 / replies.valueBytes)) {
      replies.expectValues(1);
      return true;
    }
    this.#gets.send();
    const prefix = prefixOf(connection.database);
    const payload = backend.encodeShort(KV_GET, prefix, bytes, from, to, 0, 0);
    replies.expectValues(1);
    if (this.#logged > 0) this.sendLogged(shard, payload, this.#onLoggedGet, replies.reserve(size));
    else this.#gets.begin(shard, bytes, prefix, from, to, size);
    return true;
  }

  tryLoggedGet(shard: number, payload: Uint8Array, slot: number): boolean {
    if (this.#planQueries > 0) return false;
    this.#triedSlot = slot;
    this.sendLogged(shard, payload, this.#onLoggedGet, slot);
    const isSent = this.#triedSlot === slot;
    if (!isSent) this.#logged -= 1;
    this.#triedSlot = -1;
    return isSent;
  }

  #fillLoggedGet(slot: number, reply: Reply): void {
    this.replies.countValues(1, reply.length);
    this.#logged -= 1;
    this.replies.fill(slot, reply, false);
  }

  /** Sends the collected GETs. They have no slot yet, so this must precede any other reply or command. */
  flushGets(isBeforeWrite = false): void {
    this.#gets.send(isBeforeWrite);
  }

  /** Reads the next key of the oldest slot again, if the reply to its pack was too large. */
  rereadOldest(): void {
    this.#gets.reread(this.replies.firstSlot);
  }

  // --- SET without a condition --------------------------------------------------------------------------------------

  set(request: RequestParser): boolean {
    return this.#set(this.#shardOf(request), request, 2, 0);
  }

  /** Like `set`, for SET with EX or PX, SETEX and PSETEX. Returns undefined if the request needs a plan. */
  setWithTtl(request: RequestParser, isSet: boolean): boolean | undefined {
    const { bytes, starts, ends } = request;
    const [unitAt, timeAt, valueAt] = isSet ? SET_PLACES : SETEX_PLACES;
    const unit = (isSet ? SET_UNITS : SETEX_UNITS).get(wordAt(bytes, starts[unitAt], ends[unitAt]));
    const ttlMs = unit === undefined ? 0 : parseShortTtl(bytes, starts[timeAt], ends[timeAt], unit);
    if (ttlMs === 0) return undefined;
    const shard = this.#shardOf(request);
    return this.#sets.takesTtl(prefixOf(this.connection.database), request)
      ? this.#set(shard, request, valueAt, ttlMs)
      : undefined;
  }

  #set(shard: number, request: RequestParser, valueAt: number, ttlMs: number): boolean {
    this.#gets.send(true);
    if (this.#queries > 0) return false;
    this.#sets.add(shard, prefixOf(this.connection.database), request, valueAt, ttlMs);
    return true;
  }

  finishSets(slots: readonly number[], reply: string): void {
    this.#logged -= 1;
    for (const slot of slots) this.replies.fill(slot, reply, true);
  }

  #shardOf({ bytes, starts, ends }: RequestParser): number {
    return this.#backend.shardOfKey(this.connection.database, bytes, starts[1], ends[1]);
  }

  /** Sends the SETs that have been collected. It must precede any other command. */
  flushSets(): void {
    this.#sets.send();
  }

  // --- other commands -----------------------------------------------------------------------------------------------

  /** `size` is the memory that the request needs until it is answered. */
  sendPlan(given: Plan, size: number): boolean {
    const plan = this.#logged > 0 ? given : (given.asQuery ?? given);
    const call = new PlanCall(plan, this);
    // A part of MGET may have to be read again in halves. In the log, a later write could get in between.
    if (plan.maySplit && call.values > 1 && this.#logged > 0) return false;
    call.isLogged = call.isWrite || plan.needsClock === true || this.#logged > 0;
    if (call.isLogged && this.#queries > 0) return false;
    const parts = this.#backend.split(plan);
    call.slot = this.replies.reserve(size + this.#impliedBytes(plan));
    this.replies.expectValues(call.values);
    call.send(parts);
    return true;
  }

  sendPart(call: PlanCall, part: Part): void {
    const payload = this.#backend.encodePart(call.plan, part);
    if (call.isLogged) this.sendLogged(part.shard, payload, call, part);
    else {
      this.#planQueries += 1;
      this.#backend.sender.sendQuery(this.#backend.routeOf(part.shard), payload, call, part);
    }
  }

  finishPlan({ slot, values, isWrite }: PlanCall, reply: Reply): void {
    if (values > 0) this.replies.countValues(values, reply.length);
    this.replies.fill(slot, reply, isWrite);
  }

  countAnswer(isLogged: boolean): void {
    if (isLogged) this.#logged -= 1;
    else this.#planQueries -= 1;
  }

  /**
   * The most bytes that a plan stores beyond those of its request. They count toward the connection's window, because
   * the memory limit is checked when a command is sent, and so does not see the commands in flight.
   */
  #impliedBytes({ operations }: Plan): number {
    let bytes = 0;
    for (const { kind, operand = 0 } of operations) {
      if (kind === ITEM_COPY) bytes += this.connection.context.payloadBytesMax;
      else if (kind === ITEM_SPLICE) bytes += Math.max(0, operand);
    }
    return Math.min(bytes, WINDOW_BYTES);
  }
}
