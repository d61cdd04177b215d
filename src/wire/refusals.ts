/**
 * Carries the `code` and `data` of an error that a `defineMachine` machine throws to the caller.
 *
 *   refusal   message │ 0xff │ JSON of the code │ line feed │ data        each later part is optional
 *
 * The data is in the machine's codec, and each of its bytes is written as four characters of JSON white space.
 * Everything after 0xff thus stays valid JSON. Stored replies have this form, and the digests of old logs depend on it.
 */

import type { Codec } from '../api/codecs/codecs.ts';
import { type SchemaIssue, SynodError } from '../base/errors.ts';
import { encodeUtf8, readUtf8 } from '../base/utf8.ts';
import { machineError, standsForBug } from './bug-replies.ts';

export const REFUSAL_DATA_BYTES_MAX = 4096;
/** The byte never occurs in UTF-8. */
const CODE_SEPARATOR = 0xff;
/** `JSON.stringify` never writes a line feed. */
const DATA_SEPARATOR = 0x0a;
/** Each stands for two bits. */
const DIGITS = Uint8Array.of(0x20, 0x09, 0x0a, 0x0d);
const DIGITS_PER_BYTE = 4;
/** A node sends a schema's first issues, up to this length of JSON. */
const ISSUES_LENGTH_MAX = 16_384;

/** The property of an error that holds its data until a caller that knows the machine's codec decodes it. */
const ENCODED_DATA = Symbol.for('synod.encodedData');
/** The property under which a query's error takes the result of `encodeDetails` to the replica. */
export const QUERY_DETAILS = Symbol.for('synod.queryDetails');

type Refusal = SynodError & { [ENCODED_DATA]?: Uint8Array };

/** Returns the part of a refusal that follows its message. */
export function encodeDetails(code: string | number, data: Uint8Array | undefined): Uint8Array {
  const text = encodeUtf8(JSON.stringify(code));
  const bytes = new Uint8Array(1 + text.length + (data === undefined ? 0 : 1 + DIGITS_PER_BYTE * data.length));
  bytes[0] = CODE_SEPARATOR;
  bytes.set(text, 1);
  if (data === undefined) return bytes;
  let at = 1 + text.length;
  bytes[at++] = DATA_SEPARATOR;
  for (const byte of data) for (let shift = 6; shift >= 0; shift -= 2) bytes[at++] = DIGITS[(byte >> shift) & 3];
  return bytes;
}

/** Reads the refusal in `bytes[from, to)`. `create` makes the error from its message. The data stays encoded. */
export function readRefusal(
  bytes: Uint8Array,
  from: number,
  to: number,
  create: (message: string) => SynodError,
): SynodError {
  const messageEnd = find(bytes, CODE_SEPARATOR, from, to);
  const error = create(readUtf8(bytes, from, messageEnd));
  if (messageEnd === to) return error;
  const codeEnd = find(bytes, DATA_SEPARATOR, messageEnd, to);
  error.machineCode = JSON.parse(readUtf8(bytes, messageEnd + 1, codeEnd)) as string | number;
  if (codeEnd === to) return error;
  const data = new Uint8Array(Math.floor((to - codeEnd - 1) / DIGITS_PER_BYTE));
  for (let i = 0; i < DIGITS_PER_BYTE * data.length; i++)
    data[i >> 2] = (data[i >> 2] << 2) | DIGITS.indexOf(bytes[codeEnd + 1 + i]);
  return withEncodedData(error, data);
}

/**
 * Reads what a query has thrown. A refusal has a code, which Synod's own failures lack. The bug of a raw machine may have
 * one too.
 */
export function readQueryError(bytes: Uint8Array, from: number, to: number): SynodError {
  const hasCode = find(bytes, CODE_SEPARATOR, from, to) < to;
  return readRefusal(bytes, from, to, (message) =>
    hasCode && !standsForBug(message)
      ? new SynodError('ERR_SYNOD_REJECTED', message)
      : machineError('ERR_SYNOD_MACHINE_FAILED', message, 'The query threw: '),
  );
}

/** True for the codes of `readQueryError`. A machine may answer one of Synod's own queries with either. */
export const isQueryError = ({ code }: SynodError): boolean =>
  code === 'ERR_SYNOD_REJECTED' || code === 'ERR_SYNOD_MACHINE_FAILED';

function find(bytes: Uint8Array, byte: number, from: number, to: number): number {
  let at = from;
  while (at < to && bytes[at] !== byte) at++;
  return at;
}

const withEncodedData = (error: SynodError, value: Uint8Array): SynodError =>
  Object.defineProperty(error, ENCODED_DATA, { value });

/** Sets `machineData` if the error has data that `codec` can decode. Returns the error. */
export function decodeData<Thrown>(error: Thrown, codec: Codec<unknown>): Thrown {
  const data = (error as Refusal | undefined)?.[ENCODED_DATA];
  if (data === undefined || 'machineData' in (error as Refusal)) return error;
  try {
    (error as Refusal).machineData = codec.decode(data);
  } catch {
    // The refusal matters more to the caller than its data.
  }
  return error;
}

/** The optional fields of an error that a node sends as JSON. */
export interface WireDetails {
  machineCode?: string | number;
  /** The data of a query's error in the machine's codec, as base64. */
  encodedData?: string;
  issues?: readonly SchemaIssue[];
  entry?: number;
  overloaded?: true;
}

export function wireDetailsOf({ machineCode, issues, entry, overloaded, [ENCODED_DATA]: data }: Refusal): WireDetails {
  let length = 0;
  const fits = (issue: SchemaIssue): boolean => {
    if (length <= ISSUES_LENGTH_MAX) length += JSON.stringify(issue).length;
    return length <= ISSUES_LENGTH_MAX;
  };
  return {
    ...(machineCode !== undefined && { machineCode }),
    ...(data !== undefined && { encodedData: Buffer.from(data).toString('base64') }),
    ...(issues !== undefined && { issues: issues.filter(fits) }),
    ...(entry !== undefined && { entry }),
    ...(overloaded && { overloaded }),
  };
}

/** Adds the details that a node has sent to the error that stands for its answer. */
export function withWireDetails(error: SynodError, details: WireDetails | null): SynodError {
  const { machineCode, encodedData, issues, entry, overloaded } = details ?? {};
  if (typeof machineCode === 'string' || typeof machineCode === 'number') error.machineCode = machineCode;
  if (Array.isArray(issues)) error.issues = issues;
  if (typeof entry === 'number') error.entry = entry;
  if (overloaded === true) error.overloaded = true;
  if (typeof encodedData !== 'string') return error;
  return withEncodedData(error, new Uint8Array(Buffer.from(encodedData, 'base64')));
}
