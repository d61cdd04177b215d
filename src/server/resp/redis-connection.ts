/**
 * A connection of a Redis client. Replies are written in request order, and commands take effect in that order within
 * each shard. Reads normally bypass the replicated log, so two rules keep them in order with writes. A read that
 * follows an unanswered write is sent through the log too. A write waits until the earlier reads that bypassed the log
 * are answered.
 */
import type { Socket } from 'node:net';
import type { Receiver } from '../../api/calls.ts';
import { REQUEST_SLACK_BYTES } from '../../api/resp-runs.ts';
import type { SynodError } from '../../base/errors.ts';
import { type ItemResult, readAtomic } from '../../machine/kv/protocol/decode.ts';
import { isReadOnly } from '../../machine/kv/protocol/encode.ts';
import {
  KV_CONFLICT,
  KV_GET,
  KV_NOT_FOUND,
  KV_OK,
  KV_PUT,
  KV_REPLY_BYTES,
} from '../../machine/kv/protocol/single-key.ts';
import { AccessDenied } from '../http/rejections.ts';
import { type Client, type Command, checkKey, type Plan, type Steps, word } from './command.ts';
import { COMMANDS } from './command-table.ts';
import { Connection, replyDropped } from './connection.ts';
import type { RespContext } from './context.ts';
import { formatValues, type GetPack } from './get-pack.ts';
import { shardOfBytes } from './key-routing.ts';
import type { RequestParser } from './parser.ts';
import type { Part, RedisBackend } from './redis-backend.ts';
import { CommandError, errorLine, errorReply, LOADING, OK, reject } from './replies.ts';
import { Transaction } from './transaction.ts';

/**
 * The maximum number of unanswered commands per connection. With the default `payloadBytesMax`, this many replies fit
 * within a connection's memory limit (`connectionBytesMax`).
 */
const WINDOW = 1000;
const REQUEST_BYTES_MAX = 1 << 22;
/** The command names GET and SET, each as three upper-case ASCII bytes packed into a little-endian number. */
const GET = 0x544547;
const SET = 0x544553;
const REJECTED = errorLine('ERR the kv machine rejected the command');
const CONTROL = new Set(['multi', 'exec', 'discard', 'watch', 'quit']);

let lastId = 0;
let lastBytes: Uint8Array | undefined;
let lastView: Buffer;

export class RedisConnection extends Connection implements Client {
  protocol: 2 | 3 = 2;
  name = '';
  readonly id = ++lastId;
  readonly #backend: RedisBackend;
  /**
   * The replies that have not been written to the socket yet, in request order. Index 0 belongs to request number
   * `#first`. A string is a finished reply. A number is a placeholder for an unanswered command, and is the size of its
   * request in bytes.
   */
  readonly #replies: (string | number)[] = [];
  #first = 0;
  /**
   * `#logged` counts the unanswered calls that go through the replicated log, and `#queries` counts those that bypass
   * it.
   */
  #logged = 0;
  #queries = 0;
  /** The consecutive GETs that have been accepted and will be sent together as one query. */
  #pack: GetPack | undefined;
  /**
   * The number of unanswered GETs that have no entry of their own in `#replies`, because a batch of GETs shares a
   * single entry. They still count toward the limit on unanswered commands.
   */
  #packed = 0;
  /**
   * Whether consecutive GETs may be combined into one query. It becomes false once a combined query has failed, usually
   * because its reply was too large. Otherwise this connection could keep reading large values twice: first combined,
   * then key by key.
   */
  #mayPack = true;
  #isHeld = false;
  #transaction = new Transaction();
  readonly #onSet = this.#shortReceiver(true, true);
  readonly #onLoggedGet = this.#shortReceiver(false, true);
  readonly #onGet = this.#shortReceiver(false, false);

  constructor(context: RespContext, socket: Socket, backend: RedisBackend) {
    super(context, socket, undefined);
    this.#backend = backend;
  }

  get nil(): string {
    return this.protocol === 3 ? '_\r\n' : '$-1\r\n';
  }

  get payloadBytesMax(): number {
    return this.context.payloadBytesMax;
  }

  get isAuthenticated(): boolean {
    return this.identity !== undefined;
  }

  get isLoading(): boolean {
    return this.context.target.routing instanceof Promise;
  }

  protected get isIdle(): boolean {
    return this.#replies.length === 0;
  }

  protected override get stateBytes(): number {
    return this.socket.destroyed ? 0 : this.#transaction.bytes;
  }

  protected execute(request: RequestParser): boolean {
    if (this.#isHeld || this.#replies.length + this.#packed >= WINDOW || this.requestBytes >= REQUEST_BYTES_MAX)
      return false;
    const { bytes, count } = request;
    const at = request.starts[0];
    const code = request.ends[0] - at === 3 ? (bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16)) & 0xdfdfdf : 0;
    const role = this.#transaction.queued === undefined ? this.identity?.role : undefined;
    try {
      if (code === GET && count === 2 && role !== undefined) return this.#get(request);
      this.#sendPack();
      if (code === SET && count === 3 && role !== undefined && role !== 'read') return this.#set(request);
      return this.#dispatch(request);
    } catch (error) {
      if (this.#transaction.queued !== undefined) this.#transaction.isAborted = true;
      return this.#reply(errorReply(error, false));
    }
  }

  // --- fast path for GET, and for SET without options ----------------------------------------------------------------

  #set({ bytes, starts, ends, size }: RequestParser): boolean {
    const backend = this.#backend;
    checkKey(bytes, starts[1], ends[1]);
    const shard = shardOfBytes(bytes, starts[1], ends[1], backend.routing);
    if (this.#queries > 0 || !this.#isUpgraded(shard)) return false;
    const payload = backend.encodeShort(KV_PUT, bytes, starts[1], ends[1], starts[2], ends[2]);
    this.#send(shard, payload, true, this.#onSet, this.#reserve(size));
    return true;
  }

  #get({ bytes, starts, ends, size }: RequestParser): true {
    const backend = this.#backend;
    const [from, to] = [starts[1], ends[1]];
    checkKey(bytes, from, to);
    const shard = shardOfBytes(bytes, from, to, backend.routing);
    if (this.#pack?.shard === shard && this.#pack.add(from, to, size)) {
      this.#packed += 1;
      return true;
    }
    this.#sendPack();
    const payload = backend.encodeShort(KV_GET, bytes, from, to, 0, 0);
    const isLogged = this.#logged > 0;
    if (isLogged || !this.#mayPack) {
      this.#send(shard, payload, isLogged, isLogged ? this.#onLoggedGet : this.#onGet, this.#reserve(size));
      return true;
    }
    this.#pack = backend.newPack(shard, bytes);
    this.#pack.add(from, to, size);
    return true;
  }

  protected override onExecuted(): void {
    this.#sendPack();
  }

  #sendPack(): void {
    const pack = this.#pack;
    if (pack === undefined) return;
    this.#pack = undefined;
    const slot = this.#reserve(pack.size);
    if (pack.count === 1) {
      this.#sendKey(pack, 0, this.#onGet, slot);
      return;
    }
    const receiver: Receiver<number> = {
      reply: (_slot, bytes, offset, length) => {
        // Version 1 of the key-value state machine rejects a multi-key read. In that case, read the keys one by one.
        if (bytes[offset] !== KV_OK) this.#unpack(pack, slot);
        else if (this.canHoldReply(length)) this.#fillPack(pack, slot, formatValues(bytes, offset, length, this.nil));
        else receiver.fail(slot, replyDropped(false));
      },
      fail: (_slot, error) => {
        // The combined values may exceed the size limit of a reply although each alone fits, so retry key by key.
        if ((error as SynodError).retryable === false) this.#unpack(pack, slot);
        else this.#fillPack(pack, slot, errorReply(error, false).repeat(pack.count));
      },
    };
    this.#send(pack.shard, pack.encode(), false, receiver, slot);
  }

  #sendKey({ shard, input, bounds }: GetPack, index: number, receiver: Receiver<number>, context: number): void {
    const payload = this.#backend.encodeShort(KV_GET, input, bounds[2 * index], bounds[2 * index + 1], 0, 0);
    this.#send(shard, payload, false, receiver, context);
  }

  /**
   * Retries a failed batch of GETs with one query per key. The batch counts as unanswered until all these queries
   * return, so later writes still wait for it.
   */
  #unpack(pack: GetPack, slot: number): void {
    this.#mayPack = false;
    const replies = new Array<string>(pack.count);
    let [left, held] = [pack.count, 0];
    const receiver = this.#shortReceiver(false, false, (index, reply) => {
      replies[index] = this.#affordable(reply, false);
      held += replies[index].length;
      this.replyBytes += replies[index].length;
      if (--left > 0) return;
      this.replyBytes -= held;
      this.#fillPack(pack, slot, replies.join(''));
    });
    for (let index = 0; index < pack.count; index++) this.#sendKey(pack, index, receiver, index);
  }

  #fillPack(pack: GetPack, slot: number, replies: string): void {
    this.#countAnswer(false);
    this.#packed -= pack.count - 1;
    this.#store(slot, replies);
  }

  #shortReceiver(
    isSet: boolean,
    isLogged: boolean,
    take = (slot: number, reply: string): void => this.#fill(slot, reply, isSet),
  ): Receiver<number> {
    const done = (slot: number, reply: string): void => {
      this.#countAnswer(isLogged);
      take(slot, reply);
    };
    return {
      reply: (slot, bytes, offset, length) => {
        if (bytes[offset] !== KV_OK) return done(slot, bytes[offset] === KV_NOT_FOUND ? this.nil : REJECTED);
        if (isSet) return done(slot, OK);
        if (bytes !== lastBytes) lastView = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
        lastBytes = bytes;
        const value = lastView.toString('latin1', offset + KV_REPLY_BYTES, offset + length);
        done(slot, `$${value.length}\r\n${value}\r\n`);
      },
      fail: (slot, error) => done(slot, errorReply(error, isSet)),
    };
  }

  #dispatch(request: RequestParser): boolean {
    const name = word(request.argument(0));
    const args = Array.from({ length: request.count - 1 }, (_, i) => request.argument(i + 1));
    const command = COMMANDS.get(name);
    if (command === undefined) reject(`ERR unknown command '${name}'; Synod supports only strings, and no scripts`);
    if (args.length < command.arity[0] || args.length > command.arity[1])
      reject(`ERR wrong number of arguments for '${name}' command`);
    if (command.role !== undefined) this.authorize(name, command.role);
    const { queued } = this.#transaction;
    if (CONTROL.has(name) || (name === 'unwatch' && queued === undefined)) return this.#control(name, args, request);
    if (queued !== undefined) return this.#queue(name, command, args);
    // HELLO can change the protocol version, so it waits for earlier commands, whose replies must use the old version.
    if (name === 'hello' && this.#logged + this.#queries > 0) return false;
    const work = command.compile(args, this);
    if (typeof work === 'string') return this.#reply(work);
    if (typeof work === 'function') return this.#runSteps(work, command.role === 'operate', request.size);
    return this.#runPlan(work, request.size);
  }

  // --- transactions -------------------------------------------------------------------------------------------------

  #queue(name: string, command: Command, args: Buffer[]): boolean {
    if (command.notInMulti) reject(`ERR '${name}' is not allowed inside MULTI`);
    this.#transaction.queued?.push({ name, command, args: this.#retain(args) });
    return this.#reply('+QUEUED\r\n');
  }

  #retain(args: Buffer[]): Buffer[] {
    const max = this.isServerFull ? 0 : this.payloadBytesMax + REQUEST_SLACK_BYTES;
    if (this.#transaction.bytes > max) reject(`ERR the transaction holds more than ${max} bytes`);
    return this.#transaction.retain(args);
  }

  #control(name: string, args: Buffer[], { size }: RequestParser): boolean {
    const transaction = this.#transaction;
    const isOpen = transaction.queued !== undefined;
    if (name === 'quit') this.end();
    else if (name === 'watch')
      return isOpen ? this.#reply(errorLine('ERR WATCH inside MULTI is not allowed')) : this.#watch(args, size);
    else if (name === 'multi') {
      if (isOpen) return this.#reply(errorLine('ERR MULTI calls can not be nested'));
      transaction.queued = [];
    } else if (name !== 'unwatch' && !isOpen) reject(`ERR ${name.toUpperCase()} without MULTI`);
    else if (name === 'exec') return this.#exec(size);
    else this.#transaction = new Transaction();
    return this.#reply(OK);
  }

  #watch(keys: Buffer[], size: number): boolean {
    const transaction = this.#transaction;
    const { bytes } = transaction;
    transaction.unconfirmedWatches += 1;
    if (this.#runPlan(transaction.watch(this.#retain(keys)), size)) return true;
    transaction.unconfirmedWatches -= 1;
    transaction.bytes = bytes;
    return false;
  }

  #exec(size: number): boolean {
    const transaction = this.#transaction;
    if (transaction.unconfirmedWatches > 0 && this.#logged + this.#queries > 0) return false;
    this.#transaction = new Transaction();
    if (transaction.isAborted) reject('EXECABORT Transaction discarded because of previous errors.');
    // Authorize the queued commands again, because the client's role may have been lowered since they were queued.
    for (const { name, command } of transaction.queued ?? []) this.authorize(name, command.role ?? 'read');
    const plan = transaction.compile(this);
    if (typeof plan === 'string' ? this.#reply(plan) : this.#runPlan(plan, size)) return true;
    this.#transaction = transaction;
    return false;
  }

  // --- calls --------------------------------------------------------------------------------------------------------

  #isUpgraded(shard: number): boolean {
    const attempt = this.#backend.upgrade(shard);
    if (attempt !== undefined) this.#holdUntil(attempt);
    return attempt === undefined;
  }

  #holdUntil(work: Promise<unknown>): void {
    this.#isHeld = true;
    void work.then(() => {
      this.#isHeld = false;
      this.wake();
    });
  }

  #runSteps(steps: Steps, isWrite: boolean, size: number): boolean {
    if (this.#logged + this.#queries > 0) return false;
    if (this.isLoading) reject(LOADING);
    const slot = this.#reserve(size);
    const reply = steps(this.#backend.keyspace).catch((error) => errorReply(error, isWrite));
    this.#holdUntil(reply.then((text) => this.#fill(slot, text, isWrite)));
    return true;
  }

  #runPlan(plan: Plan, size: number): boolean {
    const isWrite = !isReadOnly(plan.operations);
    const isLogged = isWrite || plan.needsClock === true || this.#logged > 0;
    if (isLogged && this.#queries > 0) return false;
    const parts = this.#backend.split(plan);
    if (!parts.every(({ shard }) => this.#isUpgraded(shard))) return false;
    const receiver = this.#planReceiver(plan, parts.length, isWrite, isLogged, this.#reserve(size));
    for (const part of parts) this.#send(part.shard, part.payload, isLogged, receiver, part);
    return true;
  }

  #planReceiver(plan: Plan, count: number, isWrite: boolean, isLogged: boolean, slot: number): Receiver<Part> {
    const results: ItemResult[] = [];
    let [left, held, hasPassedChecks] = [count, 0, true];
    let failure: unknown;
    const done = (): void => {
      this.#countAnswer(isLogged);
      if (--left > 0) return;
      this.replyBytes -= held;
      if (failure === undefined) this.#fill(slot, plan.decode(results, hasPassedChecks), isWrite);
      else if (isWrite && count > 1) this.#fill(slot, errorLine('UNKNOWN only some keys may have been deleted'), true);
      else this.#fill(slot, errorReply(failure, isWrite), isWrite);
    };
    const fail = (_part: Part, error: unknown): void => {
      failure ??= error;
      done();
    };
    const reply: Receiver<Part>['reply'] = (part, bytes, offset, length) => {
      if (!this.canHoldReply(length)) return fail(part, replyDropped(isWrite));
      const answer = readAtomic(new Uint8Array(bytes.subarray(offset, offset + length)));
      if (answer.status !== KV_OK && answer.status !== KV_CONFLICT)
        return fail(part, new CommandError('ERR the kv machine rejected the command'));
      hasPassedChecks = answer.status === KV_OK;
      for (const [i, result] of answer.results.entries()) results[part.indexes?.[i] ?? i] = result;
      held += length;
      this.replyBytes += length;
      done();
    };
    return { reply, fail };
  }

  #send<C>(shard: number, payload: Uint8Array, isLogged: boolean, receiver: Receiver<C>, context: C): void {
    const { sender } = this.#backend;
    if (isLogged) {
      this.#logged += 1;
      sender.sendCommand(this.#backend.routeOf(shard), payload, receiver, context);
    } else {
      this.#queries += 1;
      sender.sendQuery(this.#backend.routeOf(shard), payload, receiver, context);
    }
  }

  #countAnswer(isLogged: boolean): void {
    if (isLogged) this.#logged -= 1;
    else this.#queries -= 1;
  }

  // --- replies ------------------------------------------------------------------------------------------------------

  #reserve(size: number): number {
    this.requestBytes += size;
    return this.#first + this.#replies.push(size) - 1;
  }

  #affordable(reply: string, isWrite: boolean): string {
    return this.canHoldReply(reply.length) || reply[0] === '-' ? reply : errorReply(replyDropped(isWrite), isWrite);
  }

  #fill(slot: number, reply: string, isWrite: boolean): void {
    this.#store(slot, this.#affordable(reply, isWrite));
  }

  #store(slot: number, reply: string): void {
    this.requestBytes -= this.#replies[slot - this.#first] as unknown as number;
    this.#replies[slot - this.#first] = reply;
    this.replyBytes += reply.length;
    this.wake();
  }

  #reply(reply: string): true {
    this.#sendPack();
    this.#replies.push(reply);
    this.replyBytes += reply.length;
    this.wake();
    return true;
  }

  protected writeReady(): void {
    const replies = this.#replies;
    let [output, ready] = ['', 0];
    while (ready < replies.length && typeof replies[ready] === 'string') output += replies[ready++];
    if (ready === 0) return;
    replies.splice(0, ready);
    this.#first += ready;
    this.replyBytes -= output.length;
    if (this.socket.writable) this.socket.write(output, 'latin1', this.onWritten);
  }

  protected sendFatal(error: Error): void {
    // If access is denied, the connection closes without an error message. The ioredis client library would throw an
    // uncaught exception on an error reply that belongs to no command.
    if (!(error instanceof AccessDenied)) this.#reply(errorReply(error, false));
  }
}
