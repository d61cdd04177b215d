/**
 * How the messages of a store-backed machine are stored. Each pair of shards is a channel, whose messages are numbered
 * from 1 without gaps. All of it is in reserved keys, in which numbers are big-endian.
 *
 *   in the source   MESSAGE │ target, 4 bytes │ number, 8 bytes ─▶ a record
 *                   TRIMMED │ target, 4 bytes                   ─▶ the position of the last message that was removed, and
 *                                                                  the target's report while it defers messages
 *   in the target   DELIVERED │ source, 4 bytes                 ─▶ the cursor: the position of the last message taken
 *                   DEFERRED │ source │ pair of keys │ position ─▶ a record that the cursor has passed, and that waits
 *                   DEFERRED_ORDER │ source │ DEPTH_COUNTED − depth │ position ─▶ its pair of keys
 *   in any shard    FAILED │ id, 24 bytes                       ─▶ the record of a return that the sender did not take, or
 *                                                                  of a timer whose handler threw
 *                   HOLD │ id                                   ─▶ nothing, with an expiry
 *
 *   record   0 AT_MS, a double   8 VERSION, a double   16 KIND   17 DEPTH   18, 20, 22 the next three lengths
 *            24 from │ to │ extra │ body
 */

import { highWord } from '../../base/bits.ts';
import { ONCE_KEY, RESERVED_BYTES } from './layout.ts';
import { reservedKey } from './reserved-keys.ts';
import {
  type RESERVED_DEFERRED,
  RESERVED_DEFERRED_ORDER,
  type RESERVED_DELIVERED,
  type RESERVED_FAILED,
  type RESERVED_HOLD,
  RESERVED_MESSAGE,
  type RESERVED_TRIMMED,
} from './reserved-kinds.ts';

/** A command for the routing key `to`. */
export const MESSAGE_COMMAND = 1;
/** A job for the queue `to`. `extra` is the JSON of `[id, delayMs]`. */
export const MESSAGE_JOB = 2;
/** A command that `from` has refused, on its way back to its sender `to`. `extra` is the JSON of the error's code. */
export const MESSAGE_RETURN = 3;
/**
 * A return that its sender keeps as failed without calling `onReturn`, because Synod has refused it or no handler takes the
 * reply. Among the failed messages, only such a reply has this kind.
 */
export const MESSAGE_FAILURE = 4;
/**
 * A failed timer of the routing key `to`. `from` is its name, `extra` the JSON of the error's code, and `body` its stored
 * value. It is in no channel. From RULES_13 on.
 */
export const FAILED_TIMER = 5;
/** Deletes the jobs of the partition `from` for its restore (wire/kv/job-owners). It has no `to`. From OWNED_JOBS_FROM on. */
export const MESSAGE_PURGE = 6;
/** A job of a backup for the queue `to`. `extra` is the JSON of its delay, and `body` a `RestoredJob`. */
export const MESSAGE_RESTORED_JOB = 7;
/** True for the messages that go to the queues, and not to a handler. */
export const isForQueues = (kind: number): boolean => kind === MESSAGE_JOB || kind >= MESSAGE_PURGE;
/** The first byte of a failed timer's id. The id of a message begins with its date, and so sorts before it. */
export const FAILED_TIMER_ID_BYTE = 0xff;

/**
 * Up to this value, a message's depth counts the handlers that have led to it while their shards had a backlog. Beyond
 * it, only growth counts (machine/messages/backlog). The depth is 0 before RULES_07.
 */
export const DEPTH_COUNTED = 8;
export const DEPTH_MAX = 24;

/** The deferred message with the lowest rank runs first: the deepest, and among those the oldest. */
export const rankOf = (depth: number, atMs: number): number => (DEPTH_COUNTED - depth) * 2 ** 48 + atMs;

export const KIND_AT = 16;
export const DEPTH_AT = 17;
export const RECORD_HEADER_BYTES = 24;
export const FAILED_ID_BYTES = 24;
const SHARD_BYTES = 4;
const NUMBER_AT = RESERVED_BYTES + SHARD_BYTES;
export const MESSAGE_KEY_BYTES = NUMBER_AT + 8;

/**
 * A message's place in its channel. `atMs` is the date of the send, and never decreases within a channel. A source that
 * has lost writes reuses numbers, but at a later date, so its new messages are not taken for repetitions.
 */
export interface Position {
  number: number;
  atMs: number;
}

export interface Cursor extends Position {
  /** The number of messages that the target had applied before it lost writes, and that the source had removed. */
  lost: number;
  /** The number of messages that the target has applied, and whose sending the source has lost since. */
  orphaned: number;
}

export function isAfter(atMs: number, number: number, position: Position): boolean {
  return atMs > position.atMs || (atMs === position.atMs && number > position.number);
}

export const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

/** Doubles pass through here, because a view of a small array would make V8 move that array out of the heap. */
const double = new Float64Array(1);
const doubleBytes = new Uint8Array(double.buffer);

/** Writes the doubles from `bytes[at]` on. */
export function writeNumbers(bytes: Uint8Array, at: number, numbers: readonly number[]): void {
  for (let n = 0; n < numbers.length; n++) {
    double[0] = numbers[n];
    for (let i = 0; i < 8; i++) bytes[at + 8 * n + i] = doubleBytes[i];
  }
}

export function encodeNumbers(...numbers: number[]): Uint8Array {
  const bytes = new Uint8Array(8 * numbers.length);
  writeNumbers(bytes, 0, numbers);
  return bytes;
}

export const encodePosition = ({ number, atMs }: Position): Uint8Array => encodeNumbers(number, atMs);

export const numbersOfCursor = ({ number, atMs, lost, orphaned }: Cursor): number[] => [number, atMs, lost, orphaned];

export const encodeCursor = (cursor: Cursor): Uint8Array => encodeNumbers(...numbersOfCursor(cursor));

/** Reads the double at `bytes[at]`, which is 0 if `bytes` lacks it. */
function readNumber(bytes: Uint8Array, at: number): number {
  if (at + 8 > bytes.length) return 0;
  for (let i = 0; i < 8; i++) doubleBytes[i] = bytes[at + i];
  return double[0];
}

export function readNumbers(bytes: Uint8Array, count: number, at = 0): number[] {
  const numbers: number[] = [];
  for (let n = 0; n < count; n++) numbers.push(readNumber(bytes, at + 8 * n));
  return numbers;
}

/** Reads a cursor, or a position, whose counts are then 0. */
export function readCursor(value: Uint8Array, at = 0): Cursor {
  const numbers = readNumbers(value, 4, at);
  return { number: numbers[0], atMs: numbers[1], lost: numbers[2], orphaned: numbers[3] };
}

export interface KeyRange {
  from: Uint8Array;
  to: Uint8Array;
}

export const rangeOfKind = (kind: number): KeyRange => ({
  from: reservedKey(kind, 0),
  to: reservedKey(kind + 1, 0),
});

/** Returns the RESERVED_* constant of one of this file's keys, or 0 for any other key. */
export function messageKeyKind(key: Uint8Array): number {
  const kind = key[RESERVED_BYTES - 1];
  if (!(kind >= RESERVED_MESSAGE && kind <= RESERVED_DEFERRED_ORDER)) return 0;
  return ONCE_KEY.every((byte, at) => at === RESERVED_BYTES - 1 || key[at] === byte) ? kind : 0;
}

/** Returns the key of a position or cursor. `shard` is the channel's other end. */
export function channelKey(kind: typeof RESERVED_TRIMMED | typeof RESERVED_DELIVERED, shard: number): Uint8Array {
  const key = reservedKey(kind, SHARD_BYTES);
  writeWord(key, RESERVED_BYTES, shard);
  return key;
}

export function messageKey(target: number, number: number): Uint8Array {
  const key = reservedKey(RESERVED_MESSAGE, MESSAGE_KEY_BYTES - RESERVED_BYTES);
  rewriteMessageKey(key, target, number);
  return key;
}

export function rewriteMessageKey(key: Uint8Array, target: number, number: number): void {
  writeWord(key, RESERVED_BYTES, target);
  writeWord(key, NUMBER_AT, highWord(number));
  writeWord(key, NUMBER_AT + 4, number);
}

/** Returns the channel's other end, from a result of `channelKey`, `messageKey` or `deferredKey`. */
export const shardOfKey = (key: Uint8Array): number => readWord(key, RESERVED_BYTES);

export const numberOfKey = (key: Uint8Array): number => readLong(key, NUMBER_AT);

type DeferredKind = typeof RESERVED_DEFERRED | typeof RESERVED_DEFERRED_ORDER;

function keyOfWords(kind: number, words: readonly number[]): Uint8Array {
  const key = reservedKey(kind, 4 * words.length);
  for (let i = 0; i < words.length; i++) writeWord(key, RESERVED_BYTES + 4 * i, words[i]);
  return key;
}

/** `group` stands for the pair of keys or for the depth. Within it, the keys sort by position. */
export const deferredKey = (
  kind: DeferredKind,
  source: number,
  group: number,
  { atMs, number }: Position,
): Uint8Array => keyOfWords(kind, [source, group, highWord(atMs), atMs, highWord(number), number]);

/** Returns the range of one group of a source's keys. */
export function deferredRange(kind: DeferredKind, source: number, group: number): KeyRange {
  return { from: keyOfWords(kind, [source, group]), to: keyOfWords(kind, [source, group, -1]) };
}

export function readDeferredKey(key: Uint8Array): Position {
  return { atMs: readLong(key, NUMBER_AT + 4), number: readLong(key, NUMBER_AT + 12) };
}

/** Returns the key of a failed message or of a hold. */
export function keyWithId(kind: typeof RESERVED_FAILED | typeof RESERVED_HOLD, id: Uint8Array): Uint8Array {
  const key = reservedKey(kind, id.length);
  key.set(id, RESERVED_BYTES);
  return key;
}

/** Names a failed return after its channel and position. Such ids sort by date, and stay unique after resharding. */
export function failedId(source: number, target: number, { atMs, number }: Position): Uint8Array {
  const id = new Uint8Array(FAILED_ID_BYTES);
  for (const [i, word] of [highWord(atMs), atMs, source, target, highWord(number), number].entries())
    writeWord(id, 4 * i, word);
  return id;
}

function writeWord(bytes: Uint8Array, at: number, word: number): void {
  bytes[at] = word >>> 24;
  bytes[at + 1] = word >>> 16;
  bytes[at + 2] = word >>> 8;
  bytes[at + 3] = word;
}

function readWord(bytes: Uint8Array, at: number): number {
  return ((bytes[at] << 24) | (bytes[at + 1] << 16) | (bytes[at + 2] << 8) | bytes[at + 3]) >>> 0;
}

const readLong = (bytes: Uint8Array, at: number): number => readWord(bytes, at) * 2 ** 32 + readWord(bytes, at + 4);

/** A message. It is stored in the shard of the routing key `from`, and goes to that of `to`. */
export interface Message {
  kind: number;
  atMs: number;
  /** The machine's version that was active at the send. */
  version: number;
  from: Uint8Array;
  to: Uint8Array;
  extra: Uint8Array;
  /** The command in the machine's codec, or the job as JSON. */
  body: Uint8Array;
}

/** Writes what precedes a record's four parts, except for its date. The depth becomes 0. */
export function writeRecordHeader(
  view: DataView,
  at: number,
  { kind, version }: Pick<Message, 'kind' | 'version'>,
  fromLength: number,
  toLength: number,
  extraLength: number,
): void {
  view.setFloat64(at + 8, version, true);
  view.setUint16(at + KIND_AT, kind, true);
  view.setUint16(at + 18, fromLength, true);
  view.setUint16(at + 20, toLength, true);
  view.setUint16(at + 22, extraLength, true);
}

export function encodeMessage(message: Message): Uint8Array {
  const { atMs, from, to, extra, body } = message;
  const record = new Uint8Array(Buffer.concat([new Uint8Array(RECORD_HEADER_BYTES), from, to, extra, body]));
  const view = viewOf(record);
  view.setFloat64(0, atMs, true);
  writeRecordHeader(view, 0, message, from.length, to.length, extra.length);
  return record;
}

/** Reads the records in a buffer without copying them. Each part ends where the next begins. */
export class RecordReader {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  kind = 0;
  depth = 0;
  atMs = 0;
  version = 0;
  start = 0;
  fromAt = 0;
  toAt = 0;
  extraAt = 0;
  bodyAt = 0;
  end = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
    this.view = viewOf(bytes);
  }

  /** Moves to the record in `bytes[start, end)`. Returns false if it is malformed. */
  read(start: number, end: number): boolean {
    if (end - start < RECORD_HEADER_BYTES) return false;
    const { view } = this;
    this.atMs = view.getFloat64(start, true);
    this.version = view.getFloat64(start + 8, true);
    this.kind = view.getUint8(start + KIND_AT);
    this.depth = view.getUint8(start + DEPTH_AT);
    this.start = start;
    this.fromAt = start + RECORD_HEADER_BYTES;
    this.toAt = this.fromAt + view.getUint16(start + 18, true);
    this.extraAt = this.toAt + view.getUint16(start + 20, true);
    this.bodyAt = this.extraAt + view.getUint16(start + 22, true);
    this.end = end;
    const isKnown = this.kind >= MESSAGE_COMMAND && this.kind <= MESSAGE_RESTORED_JOB;
    return this.bodyAt <= end && isKnown && this.depth <= DEPTH_MAX;
  }

  /** True if the current record is a command from a key to itself. */
  get isToSelf(): boolean {
    const { bytes, kind, fromAt, toAt, extraAt } = this;
    return (
      kind === MESSAGE_COMMAND && Buffer.compare(bytes.subarray(fromAt, toAt), bytes.subarray(toAt, extraAt)) === 0
    );
  }

  /** The current record. Its parts are views of `bytes`. */
  get message(): Message {
    const { bytes, kind, atMs, version, fromAt, toAt, extraAt, bodyAt, end } = this;
    const [from, to] = [bytes.subarray(fromAt, toAt), bytes.subarray(toAt, extraAt)];
    return { kind, atMs, version, from, to, extra: bytes.subarray(extraAt, bodyAt), body: bytes.subarray(bodyAt, end) };
  }
}

/** Returns undefined if the record is malformed. */
export function readMessage(record: Uint8Array): Message | undefined {
  const reader = new RecordReader(record);
  return reader.read(0, record.length) ? reader.message : undefined;
}
