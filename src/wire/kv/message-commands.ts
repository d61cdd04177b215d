/**
 * The commands that move a store-backed machine's messages (wire/kv/message-format). They are addressed to
 * the machine itself but have no routing key, so a replica rejects them without a change of state in a batch from
 * before MESSAGES_FROM.
 *
 *   command   0xfc 's' 'y' 'n' 'm' 0 0 OPERATION │ doubles │ bytes
 *   DELIVER   source, target, the first message's number, the date of the message before it or FIRST_PENDING │
 *             for each message: its length, 4 bytes │ its record, padded to a multiple of 4
 *             Without messages, it only asks for the report.
 *   TRIM      target, number, date: the target's cursor, and then its report
 *   HOLD      ttlMs │ id          RELEASE, RETRY, REMOVE   │ id          SUMMARY, a query
 *
 *   reply     OUTCOME, 8 bytes │ doubles: the cursor and the report after DELIVER, or the figures of SUMMARY
 *   report    the fields of DeferredReport, from RULES_07 on
 */
import { type Cursor, encodeNumbers, type Position, readCursor, readNumbers, writeNumbers } from './message-format.ts';

export const MESSAGE_COMMAND_BYTE = 0xfc;
const PREFIX = Uint8Array.of(MESSAGE_COMMAND_BYTE, 0x73, 0x79, 0x6e, 0x6d, 0, 0);
export const OPERATION_BYTES = 8;
const NOTHING = new Uint8Array(0);

export const OP_DELIVER = 1;
export const OP_TRIM = 2;
export const OP_HOLD = 3;
export const OP_RELEASE = 4;
/** Callers may send the operations from here on. Only the engine may send the others. */
export const OP_RETRY = 5;
export const OP_REMOVE = 6;
export const OP_SUMMARY = 7;

export const DELIVER_HEADER_BYTES = OPERATION_BYTES + 4 * 8;
/** Stands for the date of the previous message if the source has removed all earlier ones. */
export const FIRST_PENDING = -1;

/** The outcomes differ from the first byte of every other reply (wire/typed-protocol). */
export const DONE = 32;
/** A backup holds the shard's deliveries and trims. */
export const HELD = 33;
/** The next message needs a later version of the machine, or an earlier message that has not arrived. */
export const WAITING = 34;
/** There is no such hold or failed message. */
export const ABSENT = 35;
export const MALFORMED = 36;
/** The batch is from before MESSAGES_FROM. */
export const UNSUPPORTED = 0;

/** Returns the OP_* constant of the payload `bytes[offset, offset + length)`, or 0 if it is no such command. */
export function operationOf(bytes: Uint8Array, offset = 0, length = bytes.length): number {
  if (bytes[offset] !== MESSAGE_COMMAND_BYTE || length < OPERATION_BYTES) return 0;
  for (let i = 1; i < PREFIX.length; i++) if (bytes[offset + i] !== PREFIX[i]) return 0;
  return bytes[offset + OPERATION_BYTES - 1];
}

export function encodeOperation(operation: number, numbers: number[], bytes?: Uint8Array): Uint8Array {
  const command = new Uint8Array(OPERATION_BYTES + 8 * numbers.length + (bytes?.length ?? 0));
  command.set(PREFIX);
  command[OPERATION_BYTES - 1] = operation;
  writeNumbers(command, OPERATION_BYTES, numbers);
  if (bytes !== undefined) command.set(bytes, command.length - bytes.length);
  return command;
}

/** The messages of a channel that its target has deferred (machine/messages/deferred). */
export interface DeferredReport {
  /** The number of the last message that the report covers. */
  through: number;
  count: number;
  bytes: number;
  /** The lowest rank among them. */
  rank: number;
  oldestMs: number;
  /** The size of those that have the greatest depth. */
  deepestBytes: number;
}

export const NONE_DEFERRED: DeferredReport = { through: 0, count: 0, bytes: 0, rank: 0, oldestMs: 0, deepestBytes: 0 };

export function numbersOfReport({ through, count, bytes, rank, oldestMs, deepestBytes }: DeferredReport): number[] {
  return [through, count, bytes, rank, oldestMs, deepestBytes];
}

export const encodeReport = (report: DeferredReport): Uint8Array => encodeNumbers(...numbersOfReport(report));

/** Reads the report that starts `skipped` doubles after the byte offset `at`. An absent report covers no message. */
export function readReport(numbers: Uint8Array, skipped: number, at = 0): DeferredReport {
  const [through, count, bytes, rank, oldestMs, deepestBytes] = readNumbers(numbers, 6, at + 8 * skipped);
  return { through, count, bytes, rank, oldestMs, deepestBytes };
}

export const encodeTrim = (target: number, { number, atMs }: Position, deferred = NONE_DEFERRED): Uint8Array =>
  encodeOperation(OP_TRIM, [target, number, atMs, ...numbersOfReport(deferred)]);

/** Stops a shard's deliveries and trims until `encodeRelease(id)`, or for `ttlMs` of log time. `id` has up to 64 bytes. */
export const encodeHold = (id: Uint8Array, ttlMs: number): Uint8Array => encodeOperation(OP_HOLD, [ttlMs], id);
export const encodeRelease = (id: Uint8Array): Uint8Array => encodeOperation(OP_RELEASE, [], id);
export const encodeSummary = (): Uint8Array => encodeOperation(OP_SUMMARY, []);

export function readOutcome(reply: Uint8Array): { status: number; cursor: Cursor; deferred: DeferredReport } {
  const status = reply[0] >= DONE && reply[0] <= MALFORMED ? reply[0] : UNSUPPORTED;
  const numbers = status === UNSUPPORTED ? NOTHING : reply;
  return {
    status,
    cursor: readCursor(numbers, OPERATION_BYTES),
    deferred: readReport(numbers, 4, OPERATION_BYTES),
  };
}

/** `sent` counts all messages of the shard since it was created, including jobs and returns. */
export function readSummary(reply: Uint8Array): { sent: number; pending: number; failed: number } {
  const [sent, pending, failed] = readNumbers(reply.subarray(OPERATION_BYTES), 3);
  return { sent, pending, failed };
}
