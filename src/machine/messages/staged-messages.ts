/**
 * The messages and jobs that the running handler has sent. They are staged here as encoded records, because they reach
 * the outbox only if the handler's command commits (U1 in messaging.ts).
 *
 *   MessageWriter ─▶ begin, write ─▶ staged records ─┬─ commit ─▶ Outbox
 *                                                    └─ discard, or truncate for a nested call that throws
 */

import { align } from '../../base/bits.ts';
import type { SynodError } from '../../base/errors.ts';
import {
  DEPTH_AT,
  KIND_AT,
  MESSAGE_JOB,
  type Message,
  RECORD_HEADER_BYTES,
  RecordReader,
  viewOf,
  writeRecordHeader,
} from '../../wire/kv/message-format.ts';
import { mixReply } from '../command-batch.ts';
import { commandBudget, MESSAGE_COST } from '../environment/command-budget.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import type { Backlog } from './backlog.ts';
import { MESSAGE_OVERHEAD_BYTES, type Outbox } from './outbox.ts';

const BUFFER_BYTES = 1 << 12;
/** A buffer that has grown beyond this size is freed after its command. */
const KEPT_BUFFER_BYTES_MAX = 1 << 17;

/** The staged records. All machines of a thread share this buffer, because only one handler runs at a time. */
let bytes = new Uint8Array(BUFFER_BYTES);
let words = new Int32Array(bytes.buffer);
let view = viewOf(bytes);

function resize(length: number): void {
  const before = bytes;
  bytes = new Uint8Array(length);
  bytes.set(before.subarray(0, length));
  words = new Int32Array(bytes.buffer);
  view = viewOf(bytes);
}

/** Rounds a record's size up to a power of two, so that a longer key or number seldom counts as growth. */
const roomFor = (size: number): number => 1 << (32 - Math.clz32(size + MESSAGE_OVERHEAD_BYTES - 1));

export class StagedMessages {
  readonly #outbox: Outbox;
  readonly #backlog: Backlog;
  /** The target shard and the record's size of each of the first `#count` messages. */
  #targets: number[] = [];
  #sizes: number[] = [];
  #count = 0;
  /** The offset of the next record. */
  #end = 0;
  /** The error with which the backlog has refused a send of the current command, even if the machine has caught it. */
  refusal: SynodError | undefined;
  /** The sender of the message or return that is being handled, as the handler sees it. `send` accepts it unchanged. */
  replyKey: string | undefined;
  /** The generation of that key's partition (machine/messages/generations). */
  replyGeneration = 0;

  constructor(outbox: Outbox, backlog: Backlog) {
    this.#outbox = outbox;
    this.#backlog = backlog;
  }

  get count(): number {
    return this.#count;
  }

  /** The size of the staged records, with their padding. */
  get byteLength(): number {
    return this.#end;
  }

  /** Begins a record for the shard `target`, whose parts have these lengths. Returns the offset at which to `write` them. */
  begin(
    head: Pick<Message, 'kind' | 'version'>,
    target: number,
    from: number,
    to: number,
    extra: number,
    body: number,
  ): number {
    const at = this.#end;
    const size = RECORD_HEADER_BYTES + from + to + extra + body;
    this.#end += align(size, 4);
    if (this.#end > bytes.length) resize(2 * this.#end);
    words[at >> 2] = words[(at >> 2) + 1] = words[(this.#end >> 2) - 1] = 0;
    writeRecordHeader(view, at, head, from, to, extra);
    this.#targets[this.#count] = target;
    this.#sizes[this.#count++] = size;
    return at + RECORD_HEADER_BYTES;
  }

  /** Copies `source[from, to)` to the offset `at` of the record that was begun last, and returns the next offset. */
  write(at: number, source: Uint8Array, from: number, to: number): number {
    const target = bytes;
    if (to - from > 64) target.set(source.subarray(from, to), at);
    else for (let i = from; i < to; i++) target[at + i - from] = source[i];
    return at + to - from;
  }

  /** Adds a return or a retried message. Each replaces another message, so the limits of the backlog do not apply. */
  add(target: number, message: Omit<Message, 'atMs'>): void {
    const { from, to, extra, body } = message;
    let at = this.begin(message, target, from.length, to.length, extra.length, body.length);
    for (const part of [from, to, extra, body]) at = this.write(at, part, 0, part.length);
  }

  /**
   * Returns how much more room the messages take than `cause`, the message whose handler has sent them. Jobs do not
   * count, because they are never deferred.
   */
  growthOver(cause: RecordReader): number {
    let growth = -roomFor(cause.end - cause.start);
    for (let i = 0, at = 0; i < this.#count; at += align(this.#sizes[i++], 4))
      if (bytes[at + KIND_AT] !== MESSAGE_JOB) growth += roomFor(this.#sizes[i]);
    return growth;
  }

  /**
   * Under a backlog, gives the messages a depth that ranks them before `cause`, the message whose handler has sent them
   * at `depth` (backlog.ts). A key that works through a list by sending itself the next step keeps its depth, so that it
   * waits for the work that it hands out.
   */
  setDepth(cause: RecordReader, depth: number): void {
    const backlog = this.#backlog;
    if (backlog.bytes + this.#end < backlog.limit) return;
    const record = new RecordReader(bytes);
    const mayLoop = this.#count > 1 && cause.isToSelf && !backlog.isOverflowing;
    const next = backlog.depthAfter(depth, this.growthOver(cause));
    const toSelf: number[] = [];
    for (let i = 0, at = 0; i < this.#count; at += align(this.#sizes[i++], 4)) {
      bytes[at + DEPTH_AT] = next;
      if (mayLoop && record.read(at, at + this.#sizes[i]) && record.isToSelf) toSelf.push(at);
    }
    if (toSelf.length === 1) bytes[toSelf[0] + DEPTH_AT] = depth;
  }

  /** Drops the messages, and forgets `refusal` and `replyKey`. */
  discard(): void {
    this.refusal = undefined;
    this.replyKey = undefined;
    if (this.#count > 0) this.#clear();
  }

  /** Undoes the messages after the first `count`. A refusal of the backlog stays. */
  truncate(count: number): void {
    while (this.#count > count) {
      const size = this.#sizes[--this.#count];
      this.#end -= align(size, 4);
      commandBudget.refund(MESSAGE_COST, size);
    }
    if (count === 0) this.#clear();
  }

  #clear(): void {
    if (bytes.length > KEPT_BUFFER_BYTES_MAX) {
      resize(BUFFER_BYTES);
      this.#targets = [];
      this.#sizes = [];
    }
    this.#count = 0;
    this.#end = 0;
  }

  /** Moves the messages to the outbox, and returns their checksum, which is 0 if there are none. */
  commit(call: Pick<HostedCommand, 'calendarMs'>): number {
    return this.#count === 0 ? 0 : this.#append(call.calendarMs ?? 0);
  }

  #append(calendarMs: number): number {
    const digest = mixReply(this.#count, words, 0, this.#end, 0);
    for (let i = 0, word = 0; i < this.#count; word += align(this.#sizes[i++], 4) >> 2)
      this.#outbox.append(this.#targets[i], words, word, this.#sizes[i], calendarMs);
    this.discard();
    return digest;
  }
}
