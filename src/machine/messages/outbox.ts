/**
 * The messages that a shard has sent and not yet trimmed. They are keys of its kv machine. This class mirrors only their
 * dates and sizes, and rebuilds those after a restore. A trimmed message stays pending while its target reports it as
 * deferred.
 *
 *   append ─▶ | trimmed | pending … sent | ─ collect ─▶ DELIVER commands          trim ◀─ the target's cursor
 */

import { align } from '../../base/bits.ts';
import { type Item, item } from '../../wire/kv/encode.ts';
import { ENTRY_HEADER_BYTES, EXPIRIES_MAX, ITEM_PUT, PAGE_HEADER_BYTES } from '../../wire/kv/layout.ts';
import {
  DELIVER_HEADER_BYTES,
  type DeferredReport,
  encodeOperation,
  encodeReport,
  FIRST_PENDING,
  NONE_DEFERRED,
  OP_DELIVER,
  readReport,
} from '../../wire/kv/message-commands.ts';
import {
  channelKey,
  encodeNumbers,
  encodePosition,
  isAfter,
  messageKey,
  type Position,
  rangeOfKind,
  rankOf,
  readCursor,
  readNumbers,
  rewriteMessageKey,
  shardOfKey,
} from '../../wire/kv/message-format.ts';
import { RESERVED_MESSAGE, RESERVED_TRIMMED } from '../../wire/kv/reserved-kinds.ts';
import { KeyBuffer } from '../kv-port.ts';
import type { ReservedStore } from './reserved-store.ts';

/** About what the kv machine needs for a message besides its record. The limits of a backlog count it. */
export const MESSAGE_OVERHEAD_BYTES = 64;

interface Channel {
  trimmed: Position;
  deferred: DeferredReport;
  /** The dates and record sizes of the stored messages, in order. */
  dates: number[];
  sizes: number[];
}

const key = new KeyBuffer(messageKey(0, 0));
const date = new Float64Array(1);
const dateWords = new Int32Array(date.buffer);

function putChannel(target: number, { trimmed, deferred }: Channel): Item {
  const position = encodePosition(trimmed);
  const value = deferred.count === 0 ? position : Buffer.concat([position, encodeReport(deferred)]);
  return item.put(channelKey(RESERVED_TRIMMED, target), value);
}

export class Outbox {
  /** The number of messages that this shard has ever sent. */
  sent = 0;
  pending = 0;
  /** The size of the pending messages that are stored here, and of those that their targets have deferred. */
  storedBytes = 0;
  deferredBytes = 0;
  /** The lowest rank of a deferred message. */
  deferredRank = Number.POSITIVE_INFINITY;
  /** The shards for which messages are pending. */
  readonly targets = new Set<number>();
  readonly #store: ReservedStore;
  readonly #shard: number;
  readonly #channels = new Map<number, Channel>();

  constructor(store: ReservedStore, shard: number) {
    this.#store = store;
    this.#shard = shard;
  }

  rebuild(): void {
    this.#channels.clear();
    this.targets.clear();
    this.sent = this.pending = this.storedBytes = this.deferredBytes = 0;
    this.deferredRank = Number.POSITIVE_INFINITY;
    for (const { key, value } of this.#store.list(rangeOfKind(RESERVED_TRIMMED))) {
      const { number, atMs } = readCursor(value);
      if (!Number.isSafeInteger(number) || number < 0) continue;
      this.#channelTo(shardOfKey(key)).trimmed = { number, atMs };
      this.sent += number;
      this.#noteDeferred(shardOfKey(key), readReport(value, 2));
    }
    for (const { key, value } of this.#store.list(rangeOfKind(RESERVED_MESSAGE)))
      this.#note(shardOfKey(key), this.#channelTo(shardOfKey(key)), readNumbers(value, 1)[0], value.length);
  }

  #channelTo(target: number): Channel {
    let channel = this.#channels.get(target);
    if (channel === undefined) {
      channel = { trimmed: { number: 0, atMs: 0 }, deferred: NONE_DEFERRED, dates: [], sizes: [] };
      this.#channels.set(target, channel);
    }
    return channel;
  }

  #note(target: number, { dates, sizes }: Channel, atMs: number, size: number): void {
    if (dates.length === 0) this.targets.add(target);
    dates.push(atMs);
    sizes.push(size);
    this.sent += 1;
    this.pending += 1;
    this.storedBytes += size + MESSAGE_OVERHEAD_BYTES;
  }

  /** Stores the record of `size` bytes at `words[word]`, which is padded with zeros, and sets its date. */
  append(target: number, words: Int32Array, word: number, size: number, calendarMs: number): void {
    const channel = this.#channelTo(target);
    const { trimmed, dates } = channel;
    date[0] = Math.max(calendarMs, trimmed.atMs, dates.length === 0 ? 0 : dates[dates.length - 1]);
    rewriteMessageKey(key.bytes, target, trimmed.number + dates.length + 1);
    const { port, logTimeMs } = this.#store;
    port.begin(logTimeMs);
    const at = port.add(ITEM_PUT, key, size) >> 2;
    const request = port.buffers.request.words;
    request[at] = dateWords[0];
    request[at + 1] = dateWords[1];
    for (let i = 2; 4 * i < size; i++) request[at + i] = words[word + i];
    port.commit();
    this.#note(target, channel, date[0], size);
  }

  /**
   * Removes the messages up to the target's cursor. Returns false if the cursor names a message that this shard does not
   * have, because it has lost writes. Its further messages are then dated after the cursor, whatever the clock says.
   */
  trim(target: number, cursor: Position): boolean {
    const channel = this.#channels.get(target);
    if (channel === undefined) return true;
    const { trimmed, dates, sizes } = channel;
    const isPassed = (i: number): boolean => i < dates.length && !isAfter(dates[i], trimmed.number + i + 1, cursor);
    if (!isPassed(0)) return true;
    const cursorAt = cursor.number - trimmed.number - 1;
    const isKnown = dates[cursorAt] === cursor.atMs;
    let count = 0;
    while (isPassed(count) && count < cursorAt + Number(isKnown)) count += 1;
    const last = trimmed.number + count;
    channel.trimmed = { number: last, atMs: isKnown ? cursor.atMs : cursor.atMs + 1 };
    const operations = [putChannel(target, channel)];
    for (let first = trimmed.number + 1; first <= last; first += EXPIRIES_MAX)
      operations.push(
        item.clear(messageKey(target, first), messageKey(target, Math.min(first + EXPIRIES_MAX, last + 1))),
      );
    this.#store.write(operations);
    dates.splice(0, count);
    for (const size of sizes.splice(0, count)) this.storedBytes -= size + MESSAGE_OVERHEAD_BYTES;
    this.pending -= count;
    if (dates.length + channel.deferred.count === 0) this.targets.delete(target);
    if (!isKnown) this.#redate(target, channel);
    return isKnown;
  }

  /** Stores the target's report, unless it is a late one that does not cover all trimmed messages. */
  setDeferred(target: number, report: DeferredReport): void {
    const channel = this.#channels.get(target);
    if (channel === undefined || report.through < channel.trimmed.number) return;
    if (report.count === 0 && channel.deferred.count === 0) return;
    if (Buffer.compare(encodeReport(report), encodeReport(channel.deferred)) === 0) return;
    if (this.#noteDeferred(target, report)) this.#store.write([putChannel(target, channel)]);
  }

  /** Returns false if nothing was or is deferred, or if the report is damaged. */
  #noteDeferred(target: number, report: DeferredReport): boolean {
    const channel = this.#channelTo(target);
    if (report.count === 0 && channel.deferred.count === 0) return false;
    const figures = Object.values({ ...report, rank: Math.abs(report.rank) });
    if (!figures.every((figure) => Number.isSafeInteger(figure) && figure >= 0)) return false;
    this.pending += report.count - channel.deferred.count;
    this.deferredBytes += report.bytes - channel.deferred.bytes;
    channel.deferred = report;
    if (channel.dates.length + report.count > 0) this.targets.add(target);
    else this.targets.delete(target);
    this.deferredRank = Number.POSITIVE_INFINITY;
    for (const { deferred } of this.#channels.values())
      if (deferred.count > 0) this.deferredRank = Math.min(this.deferredRank, deferred.rank);
    return true;
  }

  /** Returns the size of the deferred messages with this depth, provided that none is deeper. */
  deferredBytesAt(depth: number): number {
    let bytes = 0;
    for (const { deferred } of this.#channels.values())
      if (deferred.rank < rankOf(depth - 1, 0)) bytes += deferred.deepestBytes;
    return bytes;
  }

  #redate(target: number, { trimmed, dates }: Channel): void {
    for (let i = 0; dates[i] < trimmed.atMs; i++) {
      dates[i] = trimmed.atMs;
      this.#store.write([item.splice(messageKey(target, trimmed.number + i + 1), 0, encodeNumbers(trimmed.atMs))]);
    }
  }

  /** Returns the number of the first stored message to `target`. */
  firstPending(target: number): number {
    return (this.#channels.get(target)?.trimmed.number ?? 0) + 1;
  }

  /** The date of the oldest pending message, or 0 if there is none. */
  get oldestMs(): number {
    let oldest = 0;
    for (const target of this.targets) {
      const first = this.oldestMsTo(target);
      if (oldest === 0 || first < oldest) oldest = first;
    }
    return oldest;
  }

  oldestMsTo(target: number): number {
    const { deferred, dates } = this.#channelTo(target);
    return deferred.count > 0 ? deferred.oldestMs : (dates[0] ?? 0);
  }

  /**
   * Returns up to `limit` commands that deliver the first `messagesMax` pending messages to `target`. Each has at most `bytesMax`
   * bytes, unless its only message needs more. If all are deferred, one command asks for the target's report.
   */
  collect(target: number, bytesMax: number, limit: number, messagesMax = Number.POSITIVE_INFINITY): Uint8Array[] {
    const { trimmed, deferred, dates, sizes } = this.#channelTo(target);
    if (sizes.length === 0 && deferred.count > 0)
      return [encodeOperation(OP_DELIVER, [this.#shard, target, trimmed.number + 1, FIRST_PENDING])];
    const commands: Uint8Array[] = [];
    const count = Math.min(sizes.length, messagesMax);
    for (let first = 0, end = 0; first < count && commands.length < limit; first = end) {
      let length = DELIVER_HEADER_BYTES;
      do length += 4 + align(sizes[end++], 4);
      while (end < count && length + 4 + align(sizes[end], 4) <= bytesMax);
      const number = trimmed.number + first + 1;
      const command = new Uint8Array(length);
      const previousMs = first === 0 ? FIRST_PENDING : dates[first - 1];
      command.set(encodeOperation(OP_DELIVER, [this.#shard, target, number, previousMs]));
      this.#copyRecords(target, number, number + end - first, new Int32Array(command.buffer));
      commands.push(command);
    }
    return commands;
  }

  /** Copies the messages with the numbers in [first, end) into a DELIVER command. */
  #copyRecords(target: number, first: number, end: number, command: Int32Array): void {
    const { words } = this.#store.port.buffers.reply;
    const to = messageKey(target, end);
    let at = DELIVER_HEADER_BYTES >> 2;
    for (let number = first; number < end && this.#store.readPage(messageKey(target, number), to); number += words[1]) {
      for (let left = words[1], word = PAGE_HEADER_BYTES >> 2; left > 0; left--) {
        const size = words[word + 1];
        word += (ENTRY_HEADER_BYTES + align(words[word], 4)) >> 2;
        command[at++] = size;
        for (let i = 0; i < size; i += 4) command[at++] = words[word++];
      }
    }
  }
}
