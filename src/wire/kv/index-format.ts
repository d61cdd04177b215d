/**
 * The entries of an index, and the query that reads them. Neither is stored, but callers hold entries as cursors.
 *
 *   entry   parts │ 0 │ {routing key}name
 *   part    1 (null)   2 (false)   3 (true)   4 │ a double that sorts as bytes   5 │ each byte of UTF-8 plus 1 │ 0
 *   query   OP_INDEX │ limit, flags + offset × OFFSET_UNIT, the lengths of name and from │ name │ from │ to
 *   reply   that of RANGE with the indexed values, or one byte: WAITING, NO_ROOM, or ABSENT for an unknown index
 *
 * A bigint is a double if one equals it. Otherwise it is the next lower double │ 5 │ EXACT │ its digits │ 0, which
 * follows all entries with that double, and which a reader can step over as it does over a string. A Temporal moment is its
 * milliseconds, followed in the same way by any further nanoseconds. A plain date or time is a string.
 *
 * The parts of an entry are cut after PARTS_BYTES_MAX, so that a cursor and a reply can hold it. No query's parts are that
 * long, so every range is exact.
 *
 * If a reply has SKIPPED_WORD and ABSENT_TYPES_WORD at 0, the caller skips the entries itself, and checks no types.
 */
import { types } from 'node:util';
import { readShortUtf8 } from '../../api/codecs/small-json.ts';
import { show } from '../../api/invalid.ts';
import { isPlainTemporal, sortedTextOf } from '../../api/plain-temporal.ts';
import { isMoment, splitMoment, type TemporalMoment } from '../../api/temporal.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { encodeUtf8, isShortAscii } from '../../base/utf8.ts';
import { encodeOperation, OPERATION_BYTES } from './message-commands.ts';
import type { KeyRange } from './message-format.ts';

export const OP_INDEX = 8;
/** See machine/indexes/entry-history. */
export const OP_ENTRY_CHANGES = 9;
export const NO_ROOM = 37;
/**
 * The longest entry in a tree or a history. A bound is slightly longer, and must still fit
 * a key.
 */
export const SHORT_ENTRY_BYTES = KEY_BYTES_MAX - 4;
export const PARTS_BYTES_MAX = 1 << 13;
/** It has room for the end of a part that is cut, and for a bound after the entry. */
export const ENTRY_BYTES_MAX = PARTS_BYTES_MAX + 256 + KEY_BYTES_MAX;
export const NULL = 1;
const [FALSE, TRUE, NUMBER, STRING] = [2, 3, 4, 5];
const OPENING_BRACE = 0x7b;
export const CLOSING_BRACE = 0x7d;
const double = new DataView(new ArrayBuffer(8));

/** No byte of a string has this value. */
const EXACT = 0xff;
/** It follows every part that can continue an entry, but not the digits of a bigint. */
export const AFTER_PARTS = Uint8Array.of(STRING, EXACT);

const QUERY_PREFIX = encodeOperation(OP_INDEX, []);
const [LIMIT_AT, FLAGS_AT, NAME_LENGTH_AT, FROM_LENGTH_AT, NAME_AT] = [0, 8, 16, 24, 32].map(
  (at) => OPERATION_BYTES + at,
);
const OFFSET_UNIT = 16;
const OFFSET_MAX = 2 ** 32 / OFFSET_UNIT - 1;
/** The word of a reply's header that has the number of entries which were skipped for the offset. */
export const SKIPPED_WORD = 2;
/**
 * The word of a reply's header in which a `typeBit` is set if no entry of the shard that begins with the query's preceding
 * parts has that type there. All bits of a position may stay 0 if the query's own type is present.
 */
export const ABSENT_TYPES_WORD = 5;
/** The word of a reply's header that counts the entries whose part after the query's parts could not be sorted. */
export const UNSORTABLE_WORD = 3;

/** Dates and bigints count as numbers. */
export const PART_TYPES = ['boolean', 'number', 'string'] as const;
/** After the same parts, the entries with `PART_TYPES[i]` lie between the bounds `i` and `i + 1`. */
export const TYPE_BOUNDS = [Uint8Array.of(FALSE), Uint8Array.of(NUMBER), Uint8Array.of(STRING), AFTER_PARTS];
/** The types of this many leading parts fit one word. */
export const TYPED_PARTS_MAX = 10;
export const typeBit = (position: number, type: number): number => 1 << (PART_TYPES.length * position + type);

/** `limit` and `flags` are those of RANGE. */
export interface IndexQuery extends KeyRange {
  name: string;
  offset: number;
  limit: number;
  flags: number;
}

/** The result may be a part of the `Buffer` pool. */
export function encodeIndexQuery({ name, offset, limit, flags, from, to }: IndexQuery): Uint8Array {
  const text = encodeUtf8(name);
  const query = Buffer.allocUnsafe(NAME_AT + text.length + from.length + to.length);
  query.set(QUERY_PREFIX);
  query.writeDoubleLE(limit, LIMIT_AT);
  query.writeDoubleLE(flags + OFFSET_UNIT * Math.min(offset, OFFSET_MAX), FLAGS_AT);
  query.writeDoubleLE(text.length, NAME_LENGTH_AT);
  query.writeDoubleLE(from.length, FROM_LENGTH_AT);
  query.set(text, NAME_AT);
  query.set(from, NAME_AT + text.length);
  query.set(to, query.length - to.length);
  return query;
}

const malformed = (): Error => new Error('The query of the index is malformed.');

/** Reads a double, which must be an unsigned integer of 32 bits. */
function readCount(bytes: Uint8Array, at: number): number {
  for (let i = 0; i < 8; i++) double.setUint8(i, bytes[at + i]);
  const number = double.getFloat64(0, true);
  if (number >>> 0 !== number) throw malformed();
  return number >>> 0;
}

/** Reads the query `bytes[at, end)`. Its bounds are views of `bytes`. */
export function readIndexQuery(bytes: Uint8Array, at = 0, end = bytes.length): IndexQuery {
  const flags = readCount(bytes, at + FLAGS_AT);
  const fromAt = at + NAME_AT + readCount(bytes, at + NAME_LENGTH_AT);
  const toAt = fromAt + readCount(bytes, at + FROM_LENGTH_AT);
  if (toAt > end || Math.max(toAt - fromAt, end - toAt) > ENTRY_BYTES_MAX + 1) throw malformed();
  return {
    name: readShortUtf8(bytes, at + NAME_AT, fromAt),
    offset: Math.floor(flags / OFFSET_UNIT),
    limit: readCount(bytes, at + LIMIT_AT),
    flags: flags % OFFSET_UNIT,
    from: bytes.subarray(fromAt, toAt),
    to: bytes.subarray(toAt, end),
  };
}

export const describeBadPart = (part: unknown): string =>
  `Invalid part: expected a string, number, bigint, Date, Temporal date or time, boolean or null, got ${show(part)}.`;

function refusePart(part: unknown): never {
  throw new TypeError(describeBadPart(part));
}

/**
 * Writes the parts at `bytes[from]`, and returns the offset after them. If that exceeds PARTS_BYTES_MAX, they may have been
 * cut there. Undefined and NaN become null, and so does a part without an order, unless `onBadPart` throws. That
 * function also gets the offset after the part.
 */
export function writeParts(
  bytes: Uint8Array,
  from: number,
  parts: readonly unknown[],
  onBadPart: (part: unknown, end: number) => void = refusePart,
): number {
  if (!Array.isArray(parts)) throw new TypeError(`Invalid parts: expected an array, got ${show(parts)}.`);
  let at = from;
  for (const given of parts) {
    if (at > PARTS_BYTES_MAX) break;
    const part = typeof given === 'object' ? primitiveOf(given) : given;
    if (typeof part === 'string') {
      bytes[at++] = STRING;
      if (isShortAscii(part)) for (let i = 0; i < part.length; i++) bytes[at++] = part.charCodeAt(i) + 1;
      else {
        const text = encodeUtf8((part as string).slice(0, PARTS_BYTES_MAX + 2));
        for (let i = 0; i < text.length && at <= PARTS_BYTES_MAX; i++) bytes[at++] = text[i] + 1;
      }
      bytes[at++] = 0;
    } else if (typeof part === 'number' && !Number.isNaN(part)) at = writeNumber(bytes, at, part);
    else if (typeof part === 'boolean') bytes[at++] = part ? TRUE : FALSE;
    else if (typeof part === 'bigint') at = writeBigint(bytes, at, part);
    else if (isMoment(part)) at = writeMoment(bytes, at, part);
    else {
      if (part !== null && part !== undefined && !Number.isNaN(part)) onBadPart(part, at + 1);
      bytes[at++] = NULL;
    }
  }
  return at;
}

/** Returns the number or string as which an object sorts, or else the object. */
function primitiveOf(part: object | null): unknown {
  if (types.isDate(part)) return part.getTime();
  return isPlainTemporal(part) ? sortedTextOf(part) : part;
}

/** Returns the position in PART_TYPES of a valid part that is not null. */
export function typeOfPart(part: unknown): number {
  if (typeof part === 'string' || isPlainTemporal(part)) return PART_TYPES.indexOf('string');
  return PART_TYPES.indexOf(typeof part === 'boolean' ? 'boolean' : 'number');
}

function writeNumber(bytes: Uint8Array, from: number, part: number): number {
  let at = from;
  bytes[at++] = NUMBER;
  double.setFloat64(0, part + 0);
  for (let i = 0; i < 8; i++) bytes[at++] = double.getUint8(i) ^ (part < 0 ? 0xff : i === 0 ? 0x80 : 0);
  return at;
}

function writeMoment(bytes: Uint8Array, from: number, part: TemporalMoment): number {
  const [ms, ns] = splitMoment(part);
  let at = writeNumber(bytes, from, ms);
  if (ns === 0) return at;
  bytes[at++] = STRING;
  bytes[at++] = EXACT;
  for (let unit = 100_000; unit >= 1; unit /= 10) bytes[at++] = 1 + (Math.floor(ns / unit) % 10);
  bytes[at++] = 0;
  return at;
}

function writeBigint(bytes: Uint8Array, from: number, part: bigint): number {
  const nearest = Number(part);
  if (nearest <= part && nearest >= part) return writeNumber(bytes, from, nearest);
  const isNegative = part < 0;
  double.setFloat64(0, nearest);
  if (nearest > part) double.setBigInt64(0, double.getBigInt64(0) + (isNegative ? 1n : -1n));
  let at = writeNumber(bytes, from, double.getFloat64(0));
  bytes[at++] = STRING;
  bytes[at++] = EXACT;
  // The number of digits comes first, so that they sort by value. A large number follows 'fff'.
  const digits = (isNegative ? -part : part).toString(16);
  const count = digits.length.toString(16);
  const text = (digits.length < 0xfff ? count.padStart(3, '0') : `fff${count.padStart(8, '0')}`) + digits;
  for (let i = 0; i < text.length && at <= PARTS_BYTES_MAX; i++)
    bytes[at++] = text.charCodeAt(i) ^ (isNegative ? 0xff : 0);
  bytes[at++] = 0;
  return at;
}

/** Returns the offset after the part at `bytes[at]`, or -1 if no whole part begins there. */
export function partEnd(bytes: Uint8Array, at: number): number {
  const tag = bytes[at];
  if (tag >= NULL && tag <= TRUE) return at + 1;
  if (tag === STRING && bytes[at + 1] !== EXACT) return bytes.indexOf(0, at) + 1 || -1;
  if (tag !== NUMBER || at + 9 > bytes.length) return -1;
  const hasDigits = bytes[at + 9] === STRING && bytes[at + 10] === EXACT;
  return (hasDigits && bytes.indexOf(0, at + 9) + 1) || at + 9;
}

/** Returns the offset of the stored key of the entry that begins at `bytes[from]`. */
export function storedKeyAt(bytes: Uint8Array, from = 0): number {
  let at = from;
  while (bytes[at] >= NULL && bytes[at] <= STRING) {
    if (bytes[at] === STRING) while (bytes[at] > 0) at++;
    at += bytes[at] === NUMBER ? 9 : 1;
  }
  return at + 1;
}

export function isEntry(bytes: Uint8Array): boolean {
  const at = storedKeyAt(bytes);
  const hasKey = bytes[at - 1] === 0 && bytes[at] === OPENING_BRACE && bytes.includes(CLOSING_BRACE, at);
  return hasKey && bytes.length <= ENTRY_BYTES_MAX;
}
