/**
 * Applies the messages of a DELIVER command that follow the channel's cursor. The cursor passes a message whatever the
 * machine does with it, so it is right even on a replica that has diverged, and a trim needs no confirmation.
 *
 *   command ─▶ apply ─ throws ─▶ a return to the sender ─▶ onReturn ─ absent or throws ─▶ failed          job ─▶ queue
 */
import { readUtf8 } from '../../api/calls.ts';
import { json } from '../../api/codecs.ts';
import type { Command } from '../../api/state-machine.ts';
import { decodeAt } from '../../api/typed-protocol.ts';
import { align } from '../../base/bits.ts';
import { encodeUtf8 } from '../../base/utf8.ts';
import { emptyCommand } from '../command-batch.ts';
import { item } from '../kv/protocol/encode.ts';
import { ONCE_KEY } from '../kv/protocol/layout.ts';
import {
  DELIVER_HEADER_BYTES,
  DONE,
  FIRST_PENDING,
  MALFORMED,
  OPERATION_BYTES,
  WAITING,
} from '../kv/protocol/message-commands.ts';
import {
  type Cursor,
  channelKey,
  encodeCursor,
  failedId,
  isAfter,
  MESSAGE_JOB,
  MESSAGE_RETURN,
  RESERVED_DELIVERED,
  RecordReader,
  rangeOfKind,
  readCursor,
  readNumbers,
} from '../kv/protocol/message-format.ts';
import { addJob } from '../kv/protocol/queue-jobs.ts';
import type { Drafts } from './drafts.ts';
import type { FailedMessages } from './failed.ts';
import type { ReservedStore } from './reserved-store.ts';

/** The user's machine, as the inbox calls it. */
export interface Recipient {
  /** Runs `apply` or `onReturn` for a message. Returns the code of its refusal, or undefined if it may be committed. */
  attempt(message: RecordReader, call: Command): string | number | undefined;
  /** Stores the writes, timers and messages of the last attempt, and returns their checksum. */
  commit(call: Command): number;
  warn(kind: string, describe: () => string): void;
}

export interface InboxParts {
  store: ReservedStore;
  drafts: Drafts;
  failed: FailedMessages;
  recipient: Recipient;
  shard: number;
}

const RECIPE_PREFIX = Uint8Array.from(ONCE_KEY.slice(0, -1));
const NO_CURSOR = new Uint8Array(0);
/** What a message's handler gets in place of a command. Its session is negative, which that of no command is. */
const call = emptyCommand();

export class Inbox {
  /** The sums of the counts in all cursors. */
  lost = 0;
  orphaned = 0;
  /** For `simulate`: how often this instance has called the machine, and the last message that it has kept as failed. */
  handled = 0;
  lastFailure: string | undefined;
  readonly #parts: InboxParts;

  constructor(parts: InboxParts) {
    this.#parts = parts;
  }

  rebuild(): void {
    this.lost = this.orphaned = 0;
    for (const { value } of this.#parts.store.list(rangeOfKind(RESERVED_DELIVERED))) {
      const { lost, orphaned } = readCursor(value);
      this.lost += lost;
      this.orphaned += orphaned;
    }
  }

  /** `payload` is the DELIVER command of `batch`. */
  deliver(payload: Uint8Array, batch: Command): { status: number; cursor: Cursor; digest: number } {
    const { store, shard } = this.#parts;
    const [source, target, first, previousMs] = readNumbers(payload.subarray(OPERATION_BYTES), 4);
    const key = channelKey(RESERVED_DELIVERED, source);
    const cursor = readCursor(store.get(key) ?? NO_CURSOR);
    if (target !== shard) return { status: MALFORMED, cursor, digest: 0 };
    if (previousMs !== FIRST_PENDING && isAfter(previousMs, first - 1, cursor))
      return { status: WAITING, cursor, digest: 0 };
    const { logTimeMs, calendarMs, slot, version = 0, rules } = batch;
    Object.assign(call, { logTimeMs, calendarMs, slot, version, rules, session: -1 - source });
    const message = new RecordReader(payload);
    let [status, digest, count] = [DONE, 0, 0];
    for (let at = DELIVER_HEADER_BYTES, number = first; at + 4 <= payload.length; number++) {
      const end = at + 4 + message.view.getUint32(at, true);
      if (end > payload.length || !message.read(at + 4, end)) status = MALFORMED;
      else if (message.version > version) status = WAITING;
      if (status !== DONE) break;
      at = align(end, 4);
      if (!isAfter(message.atMs, number, cursor)) continue;
      if (number !== cursor.number + 1) this.#noteLoss(source, cursor, number);
      cursor.number = call.number = number;
      cursor.atMs = message.atMs;
      count += 1;
      digest = Math.imul(digest ^ count, 0x9e3779b1) ^ this.#apply(message, source, cursor);
    }
    if (count > 0) store.write([item.put(key, encodeCursor(cursor))]);
    return { status, cursor, digest };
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

  /** Returns a checksum of the message's effects. */
  #apply(message: RecordReader, source: number, cursor: Cursor): number {
    const { recipient, drafts, failed, shard } = this.#parts;
    if (message.kind === MESSAGE_JOB) return this.#addJob(message);
    this.handled += 1;
    const code = recipient.attempt(message, call);
    if (code === undefined) return recipient.commit(call);
    drafts.discard();
    if (message.kind === MESSAGE_RETURN) {
      failed.add(failedId(source, shard, cursor), message.bytes.subarray(message.start, message.end));
      this.lastFailure = describeFailure(message);
      const remedy = 'It is kept as failed, like any further ones. Retry or remove them with failedMessages.';
      recipient.warn('failed', () => `${this.lastFailure} ${remedy}`);
      return 1;
    }
    const { from, to, body, version } = message.message;
    drafts.add(source, { kind: MESSAGE_RETURN, version, from: to, to: from, extra: json.encode(code), body });
    return drafts.commit(call);
  }

  #addJob({ bytes, toAt, extraAt, bodyAt, end }: RecordReader): number {
    const [id, delayMs] = decodeAt(json, bytes, extraAt, bodyAt) as [string, number];
    const queue = readUtf8(bytes, toAt, extraAt);
    // These are the keys of `recipeKeys` in client/store/keyspace.
    const keyOf = (key: string): Uint8Array => Buffer.concat([RECIPE_PREFIX, encodeUtf8(`queue\0${queue}\0${key}`)]);
    this.#parts.store.write(addJob(keyOf, { id, payload: bytes.subarray(bodyAt, end), delayMs }));
    return 0;
  }
}

function describeFailure({ bytes, fromAt, toAt, extraAt, bodyAt }: RecordReader): string {
  const [receiver, sender] = [readUtf8(bytes, fromAt, toAt), readUtf8(bytes, toAt, extraAt)].map((key) =>
    JSON.stringify(key),
  );
  return `a message from ${sender} to ${receiver} was refused with the code ${readUtf8(bytes, extraAt, bodyAt)}, and onReturn is missing or threw.`;
}
