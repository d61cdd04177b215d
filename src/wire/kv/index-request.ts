/**
 * The user's side of an index: the arguments of `list` and `count`, cursors, entries and errors. A handle and a
 * machine's query share it, so both accept and refuse the same calls.
 *
 *   cursor   CURSOR_FORMAT │ 3 bytes of the CRC of the index's name │ entry (index-format), in base64url
 */

import { types } from 'node:util';
import { copyBytes } from '../../api/calls.ts';
import { readShortUtf8, SHORT_STRING_LENGTH } from '../../api/codecs/small-json.ts';
import { checkInteger, invalid, show } from '../../api/invalid.ts';
import { nameBraceOf } from '../../api/partitions.ts';
import { isPlainTemporal } from '../../api/plain-temporal.ts';
import { isMoment } from '../../api/temporal.ts';
import type { IndexEntry } from '../../api/typed-kinds.ts';
import { crc32c } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { encodeUtf8 } from '../../base/utf8.ts';
import {
  AFTER_PARTS,
  ENTRY_BYTES_MAX,
  isEntry,
  NO_ROOM,
  PART_TYPES,
  PARTS_BYTES_MAX,
  storedKeyAt,
  TYPE_BOUNDS,
  TYPED_PARTS_MAX,
  typeBit,
  typeOfPart,
  writeParts,
} from './index-format.ts';
import { WAITING } from './message-commands.ts';
import type { KeyRange } from './message-format.ts';

const CURSOR_FORMAT = 0x81;
const CURSOR_HEAD_BYTES = 4;
const LOWEST_BYTE = Uint8Array.of(0);
const scratch = new Uint8Array(ENTRY_BYTES_MAX);
/** The padding lets `readShortUtf8` take its fast path. */
const cursorBytes = Buffer.alloc(CURSOR_HEAD_BYTES + ENTRY_BYTES_MAX + SHORT_STRING_LENGTH);

/** The options of each call, apart from those that every read of a handle has. */
export const INDEX_OPTIONS = {
  list: ['from', 'to', 'after', 'offset', 'limit', 'reverse'],
  count: ['from', 'to'],
} as const;

type IndexOptions = { readonly [Name in (typeof INDEX_OPTIONS.list)[number]]?: unknown };

/** A part or bound that the caller has passed. */
interface GivenPart {
  readonly label: string;
  readonly position: number;
  readonly value: unknown;
}

/** A valid call of `list` or `count`. Its range already excludes the entries up to the cursor, and may be empty. */
export interface IndexRequest extends KeyRange {
  readonly name: string;
  readonly offset: number;
  /** It is infinite if the caller has set none. */
  readonly limit: number;
  readonly isReverse: boolean;
  readonly given: readonly GivenPart[];
  /** The entry of the cursor. */
  readonly last: Uint8Array | undefined;
}

/** Checks the values of the arguments. The caller must refuse unknown options. */
export function readRequest(name: string, parts: unknown, options: IndexOptions): IndexRequest {
  const { after, reverse } = options;
  const offset = checkInteger('offset', (options.offset ?? 0) as number, 0);
  const limit = (options.limit ?? Number.POSITIVE_INFINITY) as number;
  if (limit !== Number.POSITIVE_INFINITY) checkInteger('limit', limit, 0);
  if (typeof (reverse ?? false) !== 'boolean') throw invalid('reverse', 'true or false', reverse);
  const last = readCursor(name, after);
  if (!Array.isArray(parts))
    throw new SynodError('ERR_SYNOD_KEY', `Invalid parts: expected an array, got ${show(parts)}.`);

  const given = parts.map((value, position): GivenPart => ({ label: 'part', position, value }));
  const prefix = encodeParts(parts);
  const bound = (label: 'from' | 'to'): Uint8Array | undefined => {
    const value = options[label];
    // No part precedes null, so as an end it can only mean none, as in the result of `searchParams.get`.
    if (value === undefined || value === null) return undefined;
    given.push({ label, position: parts.length, value });
    return encodeParts([...parts, value]);
  };
  let from = bound('from');
  let to = bound('to');
  // A missing bound is the end of the other one's type. Otherwise `{ to: now }` would hold the entries without a date.
  const type = given.length > parts.length ? typeOfPart(given[parts.length].value) : undefined;
  from ??= type === undefined ? prefix : concat(prefix, TYPE_BOUNDS[type]);
  to ??= concat(prefix, type === undefined ? AFTER_PARTS : TYPE_BOUNDS[type + 1]);
  const isReverse = reverse === true;
  if (last !== undefined && isReverse && Buffer.compare(last, to) < 0) to = last;
  if (last !== undefined && !isReverse && Buffer.compare(last, from) >= 0) from = concat(last, LOWEST_BYTE);
  return { name, from, to, offset, limit, isReverse, given, last };
}

/** `Buffer.concat` would move its short arguments out of V8's heap, which costs an allocation each. */
function concat(head: Uint8Array, tail: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(head.length + tail.length);
  bytes.set(head);
  bytes.set(tail, head.length);
  return bytes;
}

/** An entry has null for a missing or invalid part. In a query, such a part is more likely a mistake. */
function encodeParts(parts: readonly unknown[]): Uint8Array {
  try {
    for (const part of parts)
      if (part === undefined || Number.isNaN(types.isDate(part) ? part.getTime() : part))
        throw new TypeError(`Invalid part: ${show(part)}. To find the entries that lack a part, pass null.`);
    const length = writeParts(scratch, 0, parts);
    if (length > PARTS_BYTES_MAX)
      throw new RangeError(`The parts and bounds of a call may have at most ${PARTS_BYTES_MAX} bytes. Shorten them.`);
    return copyBytes(scratch, 0, length);
  } catch (error) {
    throw new SynodError('ERR_SYNOD_KEY', (error as Error).message);
  }
}

/**
 * Throws ERR_SYNOD_KEY if no entry with the preceding parts has the type of a part or bound, although some have another.
 * The range would then hold all of them or none, whatever the value. `absentTypes` must cover all shards that can hold
 * the range. The caller has not passed the first `hiddenParts` parts itself. The error names no key, because it may reach
 * a caller who must not see one.
 */
export function checkPartTypes({ name, given }: IndexRequest, absentTypes: number, hiddenParts = 0): void {
  for (const { label, position, value } of given) {
    if (value === null || position >= TYPED_PARTS_MAX) continue;
    if ((absentTypes & typeBit(position, typeOfPart(value))) === 0) continue;
    const present = typesAt(position, absentTypes);
    if (present.length === 0) continue;
    const isDate = types.isDate(value) || isMoment(value);
    const byText = isMoment(value) ? 'Temporal.Instant.from(text)' : 'new Date(text), or pass date.toISOString()';
    const shown =
      isMoment(value) || isPlainTemporal(value)
        ? `${isDate ? '' : 'plain '}date ${String(value)}`
        : `${isDate ? 'date' : typeof value} ${show(value)}`;
    const remedy =
      isDate && present.includes('string')
        ? `JSON stores a date as a string. Let by return ${byText}. If the parts are plain dates, pass one too.`
        : 'Convert the value, or let by return one type there, with null for a missing value.';
    throw new SynodError(
      'ERR_SYNOD_KEY',
      `Invalid ${label}: the index ${show(name)} has ${present.map((one) => `${one}s`).join(' and ')} as part ` +
        `${position + 1 - hiddenParts}, but got the ${shown}. ${remedy} ` +
        'If the stored values are at fault, a list with only the earlier parts finds them.',
    );
  }
}

const typesAt = (position: number, absentTypes: number): string[] =>
  PART_TYPES.filter((_, type) => (absentTypes & typeBit(position, type)) === 0);

/**
 * Throws ERR_SYNOD_KEY if the part that follows the given ones is sortable in no entry, and unsortable in several, as when
 * `by` returns a `Duration`. A list would be in the order of the keys, and a range would be empty. A single bad value fails
 * nothing, and neither does a count without bounds. The arguments are as for `checkPartTypes`.
 */
export function checkOrder(
  { name, given }: IndexRequest,
  isCount: boolean,
  { absentTypes, unsortable }: { absentTypes: number; unsortable: number },
  hiddenParts = 0,
): void {
  if (unsortable < 2) return;
  const position = given.filter(({ label }) => label === 'part').length;
  if (isCount && position === given.length) return;
  if (position >= TYPED_PARTS_MAX || typesAt(position, absentTypes).length > 0) return;
  throw new SynodError(
    'ERR_SYNOD_KEY',
    `The index ${show(name)} cannot sort part ${position + 1 - hiddenParts} of any of these entries. Let by return a ` +
      "string, number, date or boolean there. The node's log names the values, and a list with null as that part finds them.",
  );
}

/** Throws if the cursor comes from another partition than the first part names. The machine must have partitions. */
export function checkCursorPartition({ given: [first], last }: IndexRequest): void {
  if (last === undefined || first?.label !== 'part') return;
  const partition = encodeParts([first.value]);
  if (partition.every((byte, at) => byte === last[at])) return;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `Invalid after: the cursor does not come from the partition ${show(first.value)}. Begin the list without a cursor.`,
  );
}

function cursorHead(name: string): number {
  const text = encodeUtf8(name);
  return (CURSOR_FORMAT << 24) | (crc32c(text, 0, text.length, 0) & 0xffffff);
}

/** Returns the entry that a cursor names. No cursor and an empty one begin a listing. */
function readCursor(name: string, cursor: unknown): Uint8Array | undefined {
  if ((cursor ?? '') === '') return undefined;
  const bytes = Buffer.from(typeof cursor === 'string' ? cursor : '', 'base64url');
  const hasHead = bytes[0] === CURSOR_FORMAT;
  const entry = hasHead ? bytes.subarray(CURSOR_HEAD_BYTES) : bytes;
  if (!isEntry(entry) || bytes.toString('base64url') !== cursor)
    throw invalid('after', 'the cursor of an entry', cursor);
  if (hasHead && bytes.readInt32BE(0) !== cursorHead(name))
    throw invalid('after', `a cursor of the index ${show(name)} and not of another one`, cursor);
  return entry;
}

/** Makes what `list` yields from the entry `bytes[from, to)` and its decoded value. */
export type EntryDecoder = (bytes: Uint8Array, from: number, to: number, value: unknown) => IndexEntry<string, unknown>;

/** `keys` is given for a partitioned machine, and says whether the entries' keys keep their partition. */
export function entryDecoder(name: string, keys?: 'whole' | 'local'): EntryDecoder {
  const head = cursorHead(name);
  return (bytes, from, to, value) => {
    const cursor = cursorBytes;
    let end = cursor.writeInt32BE(head);
    for (let at = from; at < to; at++) cursor[end++] = bytes[at];
    const storedAt = storedKeyAt(cursor, CURSOR_HEAD_BYTES);
    const brace = nameBraceOf(cursor, storedAt, end, keys !== undefined);
    const text = cursor.toString('base64url', 0, end);
    let keyAt = keys === undefined ? storedAt + 1 : nameBraceOf(cursor, storedAt, end, false) + 2;
    // The partition moves up to the local key, because joining two strings would cost more than decoding one.
    if (keys === 'whole') for (; keyAt > storedAt + 1; keyAt--) cursor[keyAt - 1] = cursor[keyAt - 2];
    return {
      key: readShortUtf8(cursor, keyAt, brace),
      name: readShortUtf8(cursor, brace + 1, end),
      value,
      cursor: text,
    };
  };
}

/** The error for an index that is ABSENT, has NO_ROOM, or is still WAITING when the caller's time is up. */
export function indexError(name: string, status: number): SynodError {
  if (status === WAITING)
    return new SynodError(
      'ERR_SYNOD_TIMEOUT',
      `The node is still building or updating the index ${show(name)}. Try again, or pass a longer timeout.`,
    );
  if (status === NO_ROOM)
    return new SynodError(
      'ERR_SYNOD_STATE_FULL',
      `The index ${show(name)} does not fit in the node's memory. Delete data, or raise memoryBytesMax.`,
    );
  return new SynodError(
    'ERR_SYNOD_CONFIG',
    `The node has no index ${show(name)}. Check its name and its \`of\`, and deploy an index before its callers.`,
  );
}
