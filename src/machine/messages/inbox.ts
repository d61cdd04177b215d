/**
 * Applies the messages of a DELIVER command that follow the channel's cursor. The cursor passes a message whatever the
 * machine does with it, so it is right even on a replica that has diverged, and a trim needs no confirmation.
 *
 *   command ─▶ apply ─ throws ─▶ a return to the sender ─▶ onReturn ─ absent or throws ─▶ failed          job ─▶ queue
 *                └─ sends while the backlog is full ─▶ discarded and deferred ─▶ resume, before a later batch
 */

import { json } from '../../api/codecs/codecs.ts';
import { align } from '../../base/bits.ts';
import { SynodError } from '../../base/errors.ts';
import { DEFERRED_MESSAGES_FROM, OWNED_JOBS_FROM } from '../../base/rules.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { item } from '../../wire/kv/encode.ts';
import {
  DELIVER_HEADER_BYTES,
  type DeferredReport,
  DONE,
  FIRST_PENDING,
  MALFORMED,
  OPERATION_BYTES,
  WAITING,
} from '../../wire/kv/message-commands.ts';
import {
  type Cursor,
  channelKey,
  encodeCursor,
  encodeMessage,
  FAILED_TIMER,
  failedId,
  isAfter,
  isForQueues,
  MESSAGE_FAILURE,
  MESSAGE_RETURN,
  type Position,
  RecordReader,
  rangeOfKind,
  rankOf,
  readCursor,
  readNumbers,
} from '../../wire/kv/message-format.ts';
import { hasPrefix } from '../../wire/kv/partition-format.ts';
import { RESERVED_DELIVERED } from '../../wire/kv/reserved-kinds.ts';
import { emptyCommand } from '../command-batch.ts';
import type { HostedCommand, SendPermit } from '../hosted-machine.ts';
import type { Backlog } from './backlog.ts';
import { DeferredMessages } from './deferred.ts';
import type { FailedMessages } from './failed.ts';
import { type Generations, readStamp, senderGeneration } from './generations.ts';
import type { Jobs } from './jobs.ts';
import { NO_HANDLER } from './message-writer.ts';
import { MalformedWrite, type ReservedStore } from './reserved-store.ts';
import type { StagedMessages } from './staged-messages.ts';

/** The user's machine, as the inbox calls it. */
export interface Recipient {
  /** Runs `apply` or `onReturn` for a message. Returns the code of its refusal, or undefined if it may be committed. */
  attempt(message: RecordReader, call: HostedCommand): string | number | undefined;
  /** Stores the writes, timers and messages of the last attempt, and returns their checksum. */
  commit(call: HostedCommand): number;
  /** Returns the `type` of an encoded command, if it has one. */
  typeOf(body: Uint8Array): unknown;
  /** True if the routing key has a handler for an encoded reply while `version` is active. */
  takesReply(key: string, body: Uint8Array, version: number): boolean;
  warn(kind: string, describe: () => string): void;
}

export interface InboxParts {
  store: ReservedStore;
  backlog: Backlog;
  staged: StagedMessages;
  failed: FailedMessages;
  generations: Generations;
  jobs: Jobs;
  recipient: Recipient;
  shard: number;
}

interface Delivery {
  status: number;
  cursor: Cursor;
  digest: number;
  deferred?: DeferredReport;
}

/** The most deferred messages that run before one batch. A replayed log must run the same ones. */
const RESUMED_PER_BATCH = 500;
const NOT_TAKEN = 'onReturn is missing or threw';
const OVERFLOWED = 'cannot wait, because failed or multiplying messages fill the backlog';
const UNHANDLED_REPLY = 'that key has no handler for this reply';
const TYPE_LENGTH_MAX = 100;
const NO_CURSOR = new Uint8Array(0);

export class Inbox {
  /** The sums of the counts in all cursors. */
  lost = 0;
  orphaned = 0;
  /** For `simulate`: how often this instance has called the machine, and the last message that it has kept as failed. */
  handled = 0;
  lastFailure: string | undefined;
  readonly #parts: InboxParts;
  readonly #deferred: DeferredMessages;
  /** What a message's handler gets in place of a command. Its session is negative, which that of no command is. */
  readonly #call = emptyCommand();

  constructor(parts: InboxParts) {
    this.#parts = parts;
    this.#deferred = new DeferredMessages(parts.store);
  }

  rebuild(): void {
    this.#deferred.rebuild();
    this.lost = this.orphaned = 0;
    for (const { value } of this.#parts.store.list(rangeOfKind(RESERVED_DELIVERED))) {
      const { lost, orphaned } = readCursor(value);
      this.lost += lost;
      this.orphaned += orphaned;
    }
  }

  #prepareCall({ logTimeMs, calendarMs = 0, slot, version = 0, rules }: HostedCommand, source: number): void {
    const call = this.#call;
    call.logTimeMs = logTimeMs;
    call.calendarMs = calendarMs;
    call.slot = slot;
    call.version = version;
    call.rules = rules;
    call.session = -1 - source;
  }

  /** `payload` is the DELIVER command of `batch`. Each message is a step. */
  *deliver(payload: Uint8Array, batch: HostedCommand): Generator<void, Delivery> {
    const { store, shard } = this.#parts;
    const [source, target, first, previousMs] = readNumbers(payload, 4, OPERATION_BYTES);
    const key = channelKey(RESERVED_DELIVERED, source);
    const cursor = readCursor(store.get(key) ?? NO_CURSOR);
    if (target !== shard) return { status: MALFORMED, cursor, digest: 0 };
    const { version = 0, rules } = batch;
    const isEarly = previousMs !== FIRST_PENDING && isAfter(previousMs, first - 1, cursor);
    this.#prepareCall(batch, source);
    const message = new RecordReader(payload);
    let [status, digest, count] = [isEarly ? WAITING : DONE, 0, 0];
    for (let at = DELIVER_HEADER_BYTES, number = first; !isEarly && at + 4 <= payload.length; number++) {
      const end = at + 4 + message.view.getUint32(at, true);
      if (end > payload.length || !message.read(at + 4, end) || message.kind === FAILED_TIMER) status = MALFORMED;
      else if (rules < DEFERRED_MESSAGES_FROM && (message.depth > 0 || message.kind === MESSAGE_FAILURE))
        status = MALFORMED;
      else if (rules < OWNED_JOBS_FROM && message.kind > FAILED_TIMER) status = MALFORMED;
      else if (message.version > version || this.#awaitsRestore(message)) status = WAITING;
      if (status !== DONE) break;
      at = align(end, 4);
      if (!isAfter(message.atMs, number, cursor)) continue;
      if (number !== cursor.number + 1) this.#noteLoss(source, cursor, number);
      cursor.number = this.#call.number = number;
      cursor.atMs = message.atMs;
      count += 1;
      let effects = this.#receive(message, source, cursor);
      for (; this.#isInterrupted(); effects = this.#receive(message, source, cursor)) yield;
      digest = Math.imul(digest ^ count, 0x9e3779b1) ^ effects;
      yield;
    }
    if (count > 0) store.write([item.put(key, encodeCursor(cursor))]);
    if (rules < DEFERRED_MESSAGES_FROM) return { status, cursor, digest };
    // If this shard has lost writes, its cursor is behind the messages that the source has trimmed.
    const through = Math.max(cursor.number, previousMs === FIRST_PENDING ? first - 1 : 0);
    return { status, cursor, digest, deferred: this.#deferred.report(source, through) };
  }

  get nextAdmission(): SendPermit {
    const { next } = this.#deferred;
    return next === undefined ? 'wait' : this.#parts.backlog.admit(next.depth, next.atMs);
  }

  *resume(batch: HostedCommand, granted: SendPermit): Generator<void, number> {
    let digest = 0;
    for (let count = 1; count <= RESUMED_PER_BATCH; count++) {
      const [turn, admission] = [this.#deferred.next, count === 1 ? granted : this.nextAdmission];
      if (turn === undefined || admission === 'wait') break;
      const taken = this.#deferred.take(turn);
      if (taken === undefined) continue;
      const { message, position } = taken;
      this.#prepareCall(batch, turn.source);
      this.#call.number = position.number;
      let effects =
        this.#turnAway(message, turn.source, position, turn.depth) ??
        this.#runDeferred(message, turn.source, position, turn.depth, admission);
      for (; this.#isInterrupted(); effects = this.#runDeferred(message, turn.source, position, turn.depth, admission))
        yield;
      digest = Math.imul(digest ^ count, 0x9e3779b1) ^ effects;
      yield;
    }
    return digest;
  }

  #runDeferred(
    message: RecordReader,
    source: number,
    position: Position,
    depth: number,
    admission: SendPermit,
  ): number {
    const code = this.#attempt(message);
    if (this.#isInterrupted()) return 0;
    if (code === undefined) return this.#finish(message, source, position, depth, admission);
    return this.#refuse(message, source, position, depth, code);
  }

  /** What the restore turns away, or does not concern, must not keep its purge from the queues. */
  #awaitsRestore(message: RecordReader): boolean {
    if (this.#call.rules < OWNED_JOBS_FROM) return this.#isForUnpacking(message);
    if (isForQueues(message.kind) || !(this.#isForUnpacking(message) || this.#awaitsTimers(message))) return false;
    return this.#parts.generations.judge(message) === undefined;
  }

  /**
   * Like a caller, another partition must not overtake the overdue timers of a restored one. Its message passes if the
   * backlog grows, because the timers may need the channel, and the shard's other callers would soon be refused.
   */
  #awaitsTimers({ bytes, fromAt, toAt, extraAt }: RecordReader): boolean {
    const { store, backlog } = this.#parts;
    const { firing } = store.port.direct.restores;
    for (let i = 0; i < firing.length && backlog.bytes < backlog.limit / 2; i++)
      if (hasPrefix(bytes, firing[i], toAt, extraAt)) return !hasPrefix(bytes, firing[i], fromAt, toAt);
    return false;
  }

  #isForUnpacking({ bytes, toAt, extraAt }: RecordReader): boolean {
    return this.#parts.store.port.direct.restores.covers(bytes, toAt, extraAt);
  }

  /** Returns or discards a message for a dropped partition. Returns undefined for any other message. */
  #turnAway(message: RecordReader, source: number, position: Position, depth: number): number | undefined {
    // Only a message that was deferred before a restore's switch can meet its partition, whatever its date says.
    const verdict = this.#parts.generations.judge(message) ?? (this.#isForUnpacking(message) ? 'return' : undefined);
    if (verdict === 'return') return this.#refuse(message, source, position, depth, 'ERR_SYNOD_DROPPED');
    return verdict === 'discard' ? 4 : undefined;
  }

  /** Counts what a recovery has done to a channel whose next message has this unexpected number. */
  #noteLoss(source: number, cursor: Cursor, number: number): void {
    const count = Math.abs(number - cursor.number - 1);
    const kind = number > cursor.number ? 'lost' : 'orphaned';
    cursor[kind] += count;
    this[kind] += count;
    const what =
      kind === 'lost'
        ? `the effects of ${count} messages from shard ${source} are lost`
        : `${count} messages from shard ${source} have been applied, but the commands that sent them are lost`;
    const text = `${what}, because a recovery or restore has lost writes. Later messages are delivered. Check the application's data.`;
    this.#parts.recipient.warn(`${kind} ${source} ${number}`, () => text);
  }

  /** Handles a message that has just arrived. Like the methods below, it returns a checksum of the effects. */
  #receive(message: RecordReader, source: number, position: Position): number {
    const { recipient, staged, backlog } = this.#parts;
    const { kind, depth, atMs } = message;
    if (isForQueues(kind)) return this.#addJob(message);
    const turnedAway = this.#turnAway(message, source, position, depth);
    if (turnedAway !== undefined) return turnedAway;
    if (kind === MESSAGE_FAILURE) return this.#keep(message, source, position, reasonOfFailure(message));
    if (this.#deferred.holdsPairOf(source, message)) return this.#defer(message, source, position);
    const code = this.#attempt(message);
    if (this.#isInterrupted()) return 0;
    if (code !== undefined) return this.#refuse(message, source, position, depth, code);
    if (staged.count === 0 || this.#call.rules < DEFERRED_MESSAGES_FROM) return recipient.commit(this.#call);
    const { next } = this.#deferred;
    const admission = next !== undefined && next.rank <= rankOf(depth, atMs) ? 'wait' : backlog.admit(depth, atMs);
    if (admission === 'wait') return this.#defer(message, source, position);
    return this.#finish(message, source, position, depth, admission);
  }

  /** True if the last attempt has waited too long for the disk. It has had no effect, and is repeated in the next step. */
  #isInterrupted(): boolean {
    return this.#parts.store.port.direct.pager?.call.isInterrupted === true;
  }

  #attempt(message: RecordReader): string | number | undefined {
    this.handled += 1;
    this.#parts.staged.replyGeneration = senderGeneration(message);
    return this.#parts.recipient.attempt(message, this.#call);
  }

  #defer(message: RecordReader, source: number, position: Position): number {
    this.#deferred.add(source, position, message);
    return 2;
  }

  /** Commits an attempt that has succeeded, unless it sends and must not. */
  #finish(message: RecordReader, source: number, position: Position, depth: number, admission: SendPermit): number {
    const { recipient, staged, backlog } = this.#parts;
    const hasNoRoom =
      admission === 'fail' ? staged.count > 0 : !backlog.mayGrowAt(depth) && staged.growthOver(message) > 0;
    if (hasNoRoom) return this.#refuse(message, source, position, depth, 'ERR_SYNOD_FULL', MESSAGE_FAILURE);
    staged.setDepth(message, depth);
    return recipient.commit(this.#call);
  }

  #refuse(
    message: RecordReader,
    source: number,
    position: Position,
    depth: number,
    code: string | number,
    kind = MESSAGE_RETURN,
  ): number {
    const { staged } = this.#parts;
    staged.discard();
    if (message.kind === MESSAGE_RETURN)
      return this.#keep(message, source, position, kind === MESSAGE_RETURN ? NOT_TAKEN : OVERFLOWED);
    const { from, to, body, version } = message.message;
    const stamp = this.#parts.generations.stamp(to, 0, to.length, senderGeneration(message) || undefined);
    staged.add(source, { kind, version, from: to, to: from, extra: Buffer.concat([json.encode(code), stamp]), body });
    if (this.#call.rules >= DEFERRED_MESSAGES_FROM) staged.setDepth(message, depth);
    return staged.commit(this.#call);
  }

  #keep(message: RecordReader, source: number, position: Position, reason: string): number {
    const { recipient, failed, shard } = this.#parts;
    // A failed message is stored as a plain return. A reply keeps its kind, so that a retry cannot lead it to `onReturn`.
    const isReply = reason === UNHANDLED_REPLY;
    const kind = isReply ? MESSAGE_FAILURE : MESSAGE_RETURN;
    const extra = message.bytes.subarray(message.extraAt, readStamp(message).at);
    failed.add(failedId(source, shard, position), encodeMessage({ ...message.message, kind, extra }));
    this.lastFailure = `${describeFailure(message)}, and ${reason}${isReply ? this.#nameType(message) : ''}.`;
    const remedy =
      'It is kept as failed, like any further ones. Retry or remove them with failedMessages or synod failed.';
    recipient.warn(reason, () => `${this.lastFailure} ${remedy}`);
    return 1;
  }

  #nameType({ message }: RecordReader): string {
    return `, whose type is ${JSON.stringify(String(this.#parts.recipient.typeOf(message.body)).slice(0, TYPE_LENGTH_MAX))}`;
  }

  #addJob(message: RecordReader): number {
    try {
      this.#parts.jobs.receive(message, this.#call.rules);
      return 0;
    } catch (error) {
      // `enqueue` has checked every job, so this is a stored one that a caller wrote. The kv machine refuses it whole.
      if (!(error instanceof SynodError || error instanceof TypeError || error instanceof MalformedWrite)) throw error;
      this.#parts.recipient.warn('job', () => `the damaged record of a job was dropped: ${error.message}`);
      return 3;
    }
  }
}

const reasonOfFailure = ({ bytes, extraAt, bodyAt }: RecordReader): string =>
  readUtf8(bytes, extraAt, bodyAt).includes(NO_HANDLER) ? UNHANDLED_REPLY : OVERFLOWED;

function describeFailure({ bytes, fromAt, toAt, extraAt, bodyAt }: RecordReader): string {
  const [receiver, sender] = [readUtf8(bytes, fromAt, toAt), readUtf8(bytes, toAt, extraAt)].map((key) =>
    JSON.stringify(key),
  );
  return `a message from ${sender} to ${receiver} was refused with the code ${readUtf8(bytes, extraAt, bodyAt).trimEnd()}`;
}
