/**
 * Implements `context.send` and `context.enqueue`. They check their arguments and the backlog, and encode the message at
 * once, so that a mistake fails the sending command. The result waits in staged-messages.ts for that command to commit.
 */

import { inspect } from 'node:util';
import { json } from '../../api/codecs/codecs.ts';
import { refuseJsonLoss } from '../../api/codecs/json-loss.ts';
import { groupOfKey, tagOf } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import {
  DEFERRED_MESSAGES_FROM,
  DROPS_FROM,
  JOB_GROUPS_FROM,
  MESSAGES_FROM,
  releaseOf,
  SCOPED_KEYS_FROM,
} from '../../base/rules.ts';
import { encodeUtf8 } from '../../base/utf8.ts';
import { MESSAGE_COMMAND, MESSAGE_FAILURE, MESSAGE_JOB, RECORD_HEADER_BYTES } from '../../wire/kv/message-format.ts';
import { NAME_CHARACTERS_MAX } from '../../wire/kv/queue-jobs.ts';
import {
  type CallerDefinition,
  EXTENDED_BYTES,
  KEYED_HEADER_BYTES,
  keyEnd,
  type TypedProtocol,
} from '../../wire/typed-protocol.ts';
import { commandBudget, MESSAGE_COST } from '../environment/command-budget.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import type { Backlog } from './backlog.ts';
import type { Generations } from './generations.ts';
import { jobOptions } from './job-options.ts';
import { MESSAGE_OVERHEAD_BYTES, type Outbox } from './outbox.ts';
import { StagedMessages } from './staged-messages.ts';
import { checkTargetKey, handlerProtocol, refuseBrace, targetPartition } from './target-keys.ts';

/** The largest encoded command or job. */
export const MESSAGE_BYTES_MAX = 1 << 16;
/** The code of a message for which its receiver has no handler. */
export const NO_HANDLER = 'ERR_SYNOD_VALUE';

const backlogErrors = new WeakSet<object>();

/** True for the error with which a send was refused because the backlog is at its limit. */
export const isBacklogError = (thrown: unknown): boolean => backlogErrors.has(thrown as object);

/** The command, timer or message whose function is running. Its routing key is `bytes[keyAt, keyEnd)`. */
export interface Origin {
  readonly call: HostedCommand | undefined;
  readonly bytes: Uint8Array;
  readonly keyAt: number;
  readonly keyEnd: number;
  readonly partition?: string | undefined;
}

export interface MessageWriterParts {
  definition: CallerDefinition;
  origin: Origin;
  outbox: Outbox;
  backlog: Backlog;
  generations: Generations;
  shard: number;
  shards: number | undefined;
}

export class MessageWriter {
  readonly staged: StagedMessages;
  readonly #parts: MessageWriterParts;
  #protocol: TypedProtocol | undefined;
  /** The id of the job that was enqueued last. Reset it before the handler whose jobs are of interest. */
  jobId: string | undefined;

  constructor(parts: MessageWriterParts) {
    this.#parts = parts;
    this.staged = new StagedMessages(parts.outbox, parts.backlog);
  }

  /** Stages the message for `context.send`. Its record has the parts: own key, target key, generations, command. */
  readonly send = (given: string, command: unknown, options?: unknown): void => {
    const { staged } = this;
    const call = this.#currentCall('send');
    const key = this.#qualifiedKey(given, options, call.rules >= SCOPED_KEYS_FROM);
    const target = this.shardOf(key);
    this.#protocol ??= handlerProtocol(this.#parts.definition);
    const payload = this.#protocol.encodeMessage(key, command, call.version ?? 0);
    const bodyAt = keyEnd(payload, EXTENDED_BYTES, payload.length);
    checkSize('command', payload.length - bodyAt);
    const toAt = EXTENDED_BYTES + KEYED_HEADER_BYTES;
    const { origin, generations } = this.#parts;
    const isReply = given === staged.replyKey && key === given && origin.partition !== undefined;
    const receiver = isReply && call.rules >= DROPS_FROM ? staged.replyGeneration : undefined;
    const stamp = generations.stamp(origin.bytes, origin.keyAt, origin.keyEnd, receiver);
    let at = this.#beginRecord(call, MESSAGE_COMMAND, target, bodyAt - toAt, stamp.length, payload.length - bodyAt);
    at = staged.write(at, payload, toAt, bodyAt);
    at = staged.write(at, stamp, 0, stamp.length);
    staged.write(at, payload, bodyAt, payload.length);
  };

  /** Checks a routing key that a handler has given, and prefixes it with its partition, if it has one. */
  #qualifiedKey(given: string, options: unknown, isScoped: boolean): string {
    checkTargetKey('send', given);
    const own = this.#parts.origin.partition;
    const partition = targetPartition(options, own, isScoped);
    const isReply = given === this.staged.replyKey && options === undefined;
    if (isScoped && !isReply) refuseBrace('send', given, own !== undefined);
    return partition === undefined || (partition === own && given.startsWith('{')) ? given : `{${partition}}${given}`;
  }

  /** Stages the job for `context.enqueue`. Its record has the parts: own key, queue, id and options, job. */
  readonly enqueue = (queue: string, job: unknown, options: unknown = {}): string => {
    const call = this.#currentCall('enqueue');
    checkQueueName(queue);
    const { rules } = call;
    const settings = jobOptions(options, rules);
    refuseJsonLoss(job, 'The job', 'job');
    const body = json.encode(job);
    checkSize('job', body.length);
    const { shard, outbox } = this.#parts;
    const id = `${(call.calendarMs ?? 0).toString(36)}-${shard}-${outbox.sent + this.staged.count + 1}`;
    const [to, extra] = [encodeUtf8(queue), json.encode([id, ...settings])];
    let at = this.#beginRecord(call, MESSAGE_JOB, this.shardOf(queue), to.length, extra.length, body.length);
    for (const part of [to, extra, body]) at = this.staged.write(at, part, 0, part.length);
    this.jobId = id;
    // A handler may return this, and old logs must replay with their replies.
    return rules >= JOB_GROUPS_FROM ? id : (undefined as never);
  };

  /**
   * Makes a failed message of a reply for which its receiver has no handler. It does not pass through `onReturn`, which
   * could ignore it, take it for one of the key's own messages, or send it again for ever.
   */
  failReply(receiver: string, reply: unknown): void {
    const { origin, generations, definition, shard } = this.#parts;
    const { version = 0 } = this.#currentCall('send');
    const body = (definition.codec ?? json).encode(reply);
    checkSize('reply', body.length);
    const from = encodeUtf8(this.#qualifiedKey(receiver, undefined, true));
    const to = origin.bytes.subarray(origin.keyAt, origin.keyEnd);
    const stamp = generations.stamp(from, 0, from.length, generations.of(to) || undefined);
    const extra = Buffer.concat([json.encode(NO_HANDLER), stamp]);
    this.staged.add(shard, { kind: MESSAGE_FAILURE, version, from, to, extra, body });
  }

  shardOf(key: string): number {
    const { shards } = this.#parts;
    if (shards === undefined) throw new Error('Messages need the same release of Synod to run the machine.');
    return groupOfKey(tagOf(key), shards);
  }

  #currentCall(method: string): HostedCommand {
    const { call } = this.#parts.origin;
    if (call === undefined) throw new Error(`${method} can only be called inside apply, onTimer and onReturn.`);
    if (call.rules >= MESSAGES_FROM) return call;
    throw new SynodError(
      'ERR_SYNOD_UPGRADING',
      `${method} needs release ${releaseOf(MESSAGES_FROM)} or later. Start every member with it.`,
    );
  }

  /** Begins a record from the current routing key, whose other parts have these lengths. Returns the offset of `to`. */
  #beginRecord(call: HostedCommand, kind: number, target: number, to: number, extra: number, body: number): number {
    const { staged } = this;
    const { origin } = this.#parts;
    const from = origin.keyEnd - origin.keyAt;
    const sentBytes = staged.byteLength + from + to + extra + body + (staged.count + 1) * MESSAGE_OVERHEAD_BYTES;
    this.#checkLimits(call, sentBytes);
    commandBudget.charge(MESSAGE_COST, RECORD_HEADER_BYTES + from + to + extra + body);
    const at = staged.begin({ kind, version: call.version ?? 0 }, target, from, to, extra, body);
    return staged.write(at, origin.bytes, origin.keyAt, origin.keyEnd);
  }

  /** Throws unless the backlog can take `sentBytes`, which is all that the command has sent, with this message. */
  #checkLimits({ session, rules }: HostedCommand, sentBytes: number): void {
    const { backlog, outbox, shard } = this.#parts;
    if (sentBytes > backlog.limit)
      throw new RangeError(`The command sends more than ${backlog.limit} bytes of messages and jobs. Split it.`);
    // Timers and messages, which have no session, wait for the backlog. Earlier rules refuse them at twice the limit.
    if (session <= 0 && rules >= DEFERRED_MESSAGES_FROM) return;
    if (backlog.bytes + sentBytes <= (session > 0 ? 1 : 2) * backlog.limit) return;
    const error = backlogError(shard, outbox.pending, backlog.failures);
    if (rules >= DEFERRED_MESSAGES_FROM) this.staged.refusal = error;
    throw error;
  }
}

function backlogError(shard: number, pending: number, { count: failed, timerCount }: Backlog['failures']): SynodError {
  const calls = timerCount > 0 ? 'failedMessages and failedTimers' : 'failedMessages';
  const remedy = failed > pending ? `Retry or remove the failed ones with ${calls}.` : 'Try again later.';
  const error = new SynodError(
    'ERR_SYNOD_FULL',
    `Shard ${shard} cannot send, because it has ${pending} pending and ${failed} failed messages. The command had no effect. ${remedy}`,
  );
  backlogErrors.add(error);
  return error;
}

function checkSize(what: string, length: number): void {
  if (length <= MESSAGE_BYTES_MAX) return;
  throw new RangeError(
    `The ${what} has ${length} bytes, and the limit is ${MESSAGE_BYTES_MAX}. Send less, or in parts.`,
  );
}

function checkQueueName(name: unknown): void {
  const hasLength = typeof name === 'string' && name.length > 0 && name.length <= NAME_CHARACTERS_MAX;
  if (hasLength && !name.includes('\0') && !/\p{Surrogate}/u.test(name)) return;
  throw new TypeError(
    `Invalid queue: expected a name of 1 to ${NAME_CHARACTERS_MAX} characters, without U+0000 or lone surrogates, got ${inspect(name)}.`,
  );
}
