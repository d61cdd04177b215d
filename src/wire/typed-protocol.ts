/**
 * The bytes that callers and a `defineMachine` machine exchange.
 *
 *   command, query   value                                       plain state
 *                    0xfe | key length (2 bytes) | key | value   store-backed
 *                    EXTENDED | 0xfe | key length | key | value  both kinds, once every member supports it
 *   reply            0 | value      1 | text (unreadable)      16 (undefined)      17 | text (rejected)
 *                    18 | text (the shard's backlog of messages is full, so the command may be repeated)
 *                    23 | text (the query must wait for an index)      24 | text (its index has been dropped)
 *                    26 | text (the command calls another key before that is allowed, and may be repeated)
 *                    27 | text (the handler has met a bug; wire/bug-replies)
 *                    28 | text (a plain state has applied the command, but its codec refuses the reply)
 *
 * The rejection of an extended command may end with the error's `code` and `data` (wire/refusals).
 */

import { copyBytes, PromiseReceiver, type Resolve } from '../api/calls.ts';
import {
  type Codec,
  exactJson,
  json,
  noValue,
  type Schema,
  schemaMismatch,
  schemaSteps,
  stringify,
  validate,
} from '../api/codecs/codecs.ts';
import { copyPlainJson } from '../api/codecs/json-copy.ts';
import { readSmallJson, writeSmallJson } from '../api/codecs/small-json.ts';
import { encodeBriefly, readStructured, structured } from '../api/codecs/structured-codec.ts';
import { textFormOf } from '../api/codecs/text-form.ts';
import { kindsOf, messageHandlerOf, requireKind } from '../api/kinds.ts';
import { checkedKey, checkedWholeKey, isPartitioned, localKeyOf } from '../api/partitions.ts';
import { StagingBuffer } from '../api/staging-buffer.ts';
import { type ErrorCode, SynodError } from '../base/errors.ts';
import { setStackLimit } from '../base/stack-limit.ts';
import { encodeUtf8, readUtf8 } from '../base/utf8.ts';
import { machineError } from './bug-replies.ts';
import { decodeData, readRefusal } from './refusals.ts';

export const TYPED_OK = 0;
export const TYPED_REFUSED = 1;
export const TYPED_UNDEFINED = 16;
export const TYPED_REJECTED = 17;
export const TYPED_BACKLOG = 18;
export const TYPED_INDEX_PENDING = 23;
export const TYPED_INDEX_DROPPED = 24;
export const TYPED_EARLY_CALL = 26;
export const TYPED_BUG = 27;
export const TYPED_NO_REPLY = 28;
export const NO_ROUTING_KEY = 'The call has no routing key. Send it through a typed handle or client.';
const CODE_OF_STATUS: Partial<Record<number, ErrorCode>> = {
  [TYPED_BACKLOG]: 'ERR_SYNOD_FULL',
  [TYPED_INDEX_PENDING]: 'ERR_SYNOD_TIMEOUT',
  [TYPED_INDEX_DROPPED]: 'ERR_SYNOD_STATE_FULL',
  [TYPED_EARLY_CALL]: 'ERR_SYNOD_UPGRADING',
  [TYPED_NO_REPLY]: 'ERR_SYNOD_REPLY_EVICTED',
};
/** The kv machine's reply to a payload that it does not know, which it gets while the user's machine is not installed. */
const KV_MALFORMED = 4;
const KV_REPLY_BYTES = 16;
export const KEYED = 0xfe;
export const KEYED_HEADER_BYTES = 3;
/** The prefix is 0xfd and 'synk', which is so long that no command in a custom codec begins with it by chance. */
const EXTENDED_WORD = 0x6e7973fd;
const EXTENDED_LAST = 0x6b;
export const EXTENDED_BYTES = 5;
/** A longer key is copied faster by `Buffer.write` than by a loop. */
const DIRECT_KEY_LENGTH_MAX = 96;
const OPENING_BRACE = 0x7b;

export function isExtended(bytes: Uint8Array, offset: number, length: number): boolean {
  if (length < EXTENDED_BYTES + KEYED_HEADER_BYTES) return false;
  const word = bytes[offset] | (bytes[offset + 1] << 8) | (bytes[offset + 2] << 16) | (bytes[offset + 3] << 24);
  return word === EXTENDED_WORD && bytes[offset + 4] === EXTENDED_LAST && bytes[offset + EXTENDED_BYTES] === KEYED;
}

/** Returns the offset after the routing key whose header begins at `at`, or -1 if there is none before `end`. */
export function keyEnd(bytes: Uint8Array, at: number, end: number): number {
  const after = at + KEYED_HEADER_BYTES + (bytes[at + 1] | (bytes[at + 2] << 8));
  return bytes[at] === KEYED && after <= end ? after : -1;
}

/** Returns the number of leading bytes without which an extended payload has the form that every release reads. */
export function extensionBytes(bytes: Uint8Array, offset: number, length: number, isStore: boolean): number {
  if (!isExtended(bytes, offset, length)) return 0;
  return isStore ? EXTENDED_BYTES : Math.max(0, keyEnd(bytes, offset + EXTENDED_BYTES, offset + length) - offset);
}

/** The parts of a `defineMachine` definition that a caller needs to encode commands and decode replies. */
export interface CallerDefinition {
  codec?: Codec<unknown>;
  command?: Schema<unknown>;
  state?: 'store';
  transactions?: unknown;
  apply?: unknown;
  onMessage?: unknown;
}

export interface TypedProtocol {
  readonly isStoreBacked: boolean;
  readonly isPartitioned: boolean;
  readonly codec: Codec<unknown>;
  /** If false, the value in the result of `encodeCommand` equals the result of `encodeInput`. */
  readonly hasSchema: boolean;
  /** Returns the offset of the value in an encoded command. */
  valueAt(payload: Uint8Array): number;
  /** @throws {SynodError} `ERR_SYNOD_VALUE` if the command does not match the machine's schema. */
  encodeCommand(key: string, command: unknown): Uint8Array;
  encodeQuery(key: string, query: unknown): Uint8Array;
  /** Like `encodeCommand`, for a message that a shard sends while `version` is active. */
  encodeMessage(key: string, command: unknown, version: number): Uint8Array;
  /** These check what `encodeMessage` and `encodeQuery` check, and return the value that a handler would decode. */
  copyMessage(key: string, command: unknown, version: number): unknown;
  copyQuery(key: string, query: unknown): unknown;
  /** Encodes a command as the caller passed it, without its routing key and its schema, which may take a date. */
  encodeInput(command: unknown): Uint8Array;
  /**
   * Decodes the machine's reply to a command or query.
   * @throws {SynodError} `ERR_SYNOD_REJECTED` if a store-backed machine (one that keeps its state in kv keys) threw an
   * error.
   */
  decodeReply(bytes: Uint8Array, offset?: number, length?: number): unknown;
  /** Adds `machineData` to the error of a query that threw, and returns the error. */
  decodeError(error: unknown): unknown;
}

/** Settles the promise of a call to a `defineMachine` machine. A client may learn its protocol after the call. */
export class TypedReceiver extends PromiseReceiver<unknown> {
  readonly #protocol: () => TypedProtocol;

  constructor(protocol: () => TypedProtocol) {
    super((bytes, offset, length) => protocol().decodeReply(bytes, offset, length));
    this.#protocol = protocol;
  }

  override fail(resolve: Resolve<unknown>, error: unknown): void {
    super.fail(resolve, this.#protocol().decodeError(error));
  }
}

/**
 * Decodes the value in `bytes[from, to)`. `json` and `structured` read directly from `bytes`. The range is copied first
 * only for other codecs, and for JSON that is invalid or begins with a byte order mark.
 */
export function decodeAt(codec: Codec<unknown>, bytes: Uint8Array, from: number, to: number): unknown {
  const small = codec.decode === json.decode ? readSmallJson(bytes, from, to) : undefined;
  return small === undefined ? decodeOther(codec, bytes, from, to) : small;
}

function decodeOther(codec: Codec<unknown>, bytes: Uint8Array, from: number, to: number): unknown {
  if (codec.decode === json.decode) {
    try {
      return JSON.parse(readUtf8(bytes, from, to));
    } catch {
      // Fall through to the codec, which either skips a leading byte order mark or throws the proper SynodError.
    }
  }
  if (codec.decode === structured.decode) return readStructured(bytes, from, to);
  return codec.decode(copyBytes(bytes, from, to - from));
}

const staging = new StagingBuffer();

/**
 * Returns the encoders and the reply decoder for a `defineMachine` machine. If `isStaged` is true, payloads are encoded
 * into a reused buffer and are valid only until the next payload is encoded. That is enough for a `Sender`, which
 * copies them. `isExtended` is false only for the values that a caller has encoded itself. `routeOf`
 * checks a key of a store-backed machine without partitions, unless that key is plain.
 */
export function typedProtocol(
  definition: CallerDefinition,
  isStaged = false,
  isExtended = true,
  routeOf = checkedKey,
): TypedProtocol {
  const { codec = json, command: schema, state } = definition;
  const [kinds, hasPartitions] = [kindsOf(definition), isPartitioned(definition)];
  const kindAt = (key: string, version?: number): CallerDefinition =>
    kinds === undefined ? definition : requireKind(kinds, checkedLocalKey(key, hasPartitions, routeOf), version);
  // A schema must not run again after it has refused, because it may draw the random numbers of a handler.
  const toText = schemaSteps.get(codec.encode)?.write ?? textFormOf(codec)?.toText;
  const isJson = codec.encode === json.encode;
  const hasKey = isExtended || state === 'store';
  const encode = (key: string, value: unknown, isSchemaOutput: boolean): Uint8Array => {
    const isPlain = isPlainKey(key);
    const route = hasPartitions ? checkedWholeKey(key) : state === 'store' && !isPlain ? routeOf(key) : key;
    // A small payload is written in one piece, which saves copying the value behind its key.
    const isDirect = isJson && (!hasKey || isPlain || isShortAscii(route));
    const keyAt = (isExtended ? EXTENDED_BYTES : 0) + KEYED_HEADER_BYTES;
    const small = isDirect ? writeSmallJson(value, hasKey ? keyAt + route.length : 0) : undefined;
    if (small !== undefined) {
      for (let i = 0; hasKey && i < route.length; i++) small[keyAt + i] = route.charCodeAt(i);
      if (hasKey) writeHeader(small, route.length, isExtended);
      return isStaged ? small : small.slice();
    }
    const field = isJson
      ? exactJson(value, isSchemaOutput ? "The schema's output" : 'The command or query', isSchemaOutput)
      : (toText?.(value) ?? (hasKey ? encodeBriefly(codec, value) : codec.encode(value)));
    if (!hasKey && typeof field !== 'string') return field;
    staging.begin();
    const at = hasKey ? writeKey(route, isExtended) : 0;
    const payload = staging.view(at + staging.write(field, at));
    return isStaged ? payload : payload.slice();
  };
  const encodeBy = (checks: Schema<unknown> | undefined, key: string, command: unknown): Uint8Array =>
    checks === undefined ? encode(key, command, false) : encode(key, parseCommand(checks, command), true);
  const schemaOfMessage = (key: string, command: unknown, version: number): Schema<unknown> | undefined => {
    const kind = kindAt(key, version);
    return kind.command === undefined || messageHandlerOf(kind, command) !== undefined ? undefined : kind.command;
  };
  const checkQuery = (key: string, query: unknown): void => {
    kindAt(key);
    if (isJson && query === undefined) throw noValue('The query is undefined. Pass null if it needs no input.');
  };
  const copy = (key: string, value: unknown, isSchemaOutput: boolean): unknown => {
    const plain = isJson && codec.decode === json.decode && isPlainKey(key) ? copyPlainJson(value) : undefined;
    if (plain !== undefined) return plain;
    const payload = encode(key, value, isSchemaOutput);
    return decodeAt(codec, payload, valueAt(payload), payload.length);
  };
  const valueAt = (payload: Uint8Array): number =>
    hasKey ? keyEnd(payload, isExtended ? EXTENDED_BYTES : 0, payload.length) : 0;
  return {
    codec,
    isStoreBacked: state === 'store',
    isPartitioned: hasPartitions,
    hasSchema: schema !== undefined || kinds?.some((kind) => kind.definition.command !== undefined) === true,
    valueAt,
    decodeError: (error) => decodeData(error, codec),
    encodeQuery(key, query) {
      checkQuery(key, query);
      return encode(key, query, false);
    },
    copyQuery(key, query) {
      checkQuery(key, query);
      return copy(key, query, false);
    },
    encodeInput: (command) => (isJson ? encodeJsonInput(command, isStaged) : codec.encode(command)),
    encodeCommand: (key, command) => encodeBy(kindAt(key).command, key, command),
    encodeMessage: (key, command, version) => encodeBy(schemaOfMessage(key, command, version), key, command),
    copyMessage(key, command, version) {
      const checks = schemaOfMessage(key, command, version);
      return checks === undefined ? copy(key, command, false) : copy(key, parseCommand(checks, command), true);
    },
    decodeReply(bytes, offset = 0, length = bytes.length) {
      const status = bytes[offset];
      if (status === TYPED_OK) return decodeAt(codec, bytes, offset + 1, offset + length);
      if (status === TYPED_UNDEFINED) return undefined;
      if (status === TYPED_REJECTED || status === TYPED_BUG)
        throw decodeData(readRefusal(bytes, offset + 1, offset + length, ERROR_OF[status]), codec);
      if (status === KV_MALFORMED && length === KV_REPLY_BYTES) throw notInstalled();
      throw new SynodError(CODE_OF_STATUS[status] ?? 'ERR_SYNOD_VALUE', readUtf8(bytes, offset + 1, offset + length));
    },
  };
}

const encodeJsonInput = (command: unknown, isStaged: boolean): Uint8Array =>
  (isStaged ? writeSmallJson(command) : undefined) ?? encodeUtf8(stringify(command));

/** The codec of values that are already encoded. */
export const UNCHANGED: Codec<unknown> = { encode: (bytes) => bytes as Uint8Array, decode: (bytes) => bytes };
/** Puts a routing key in front of an encoded value of a plain-state machine. */
export const extend = typedProtocol({ codec: UNCHANGED }).encodeQuery;

function rejection(message: string): SynodError {
  // The stack would show only the loop that delivers replies.
  const stackLimit = setStackLimit(0);
  const error = machineError('ERR_SYNOD_REJECTED', message);
  setStackLimit(stackLimit);
  return error;
}

const ERROR_OF = {
  [TYPED_REJECTED]: rejection,
  [TYPED_BUG]: (message: string): SynodError => machineError('ERR_SYNOD_MACHINE_BUG', message),
};

function notInstalled(): SynodError {
  const text = 'The shard runs only kv. Set machine on every node, and then reopen remote clients. Nothing was done.';
  return new SynodError('ERR_SYNOD_UPGRADING', text);
}

function parseCommand(schema: Schema<unknown>, command: unknown): unknown {
  try {
    const result = validate(schema, command);
    if (result.issues === undefined) return result.value;
    throw schemaMismatch("The command does not match the machine's schema", result.issues);
  } catch (cause) {
    // A node would report any other error as its own failure, although the caller's command is at fault.
    throw cause instanceof SynodError ? cause : noValue(`The machine's schema threw: ${String(cause)}`, { cause });
  }
}

/** Returns the part of a routing key that selects its kind. */
function checkedLocalKey(key: string, hasPartitions: boolean, routeOf: (key: string) => string): string {
  return hasPartitions ? localKeyOf(checkedWholeKey(key)) : isPlainKey(key) ? key : routeOf(key);
}

/** Writes a payload's header into the staging buffer, and returns its length. Routing rejects an invalid key later. */
function writeKey(key: string, isExtended: boolean): number {
  const at = (isExtended ? EXTENDED_BYTES : 0) + KEYED_HEADER_BYTES;
  const length = typeof key === 'string' ? staging.write(key, at) : 0;
  writeHeader(staging.bytes, length, isExtended);
  return at + length;
}

/** True for a short ASCII key that has no braces. */
function isPlainKey(key: string): boolean {
  if (typeof key !== 'string' || key.length > DIRECT_KEY_LENGTH_MAX) return false;
  for (let i = 0; i < key.length; i++) if (key.charCodeAt(i) >= OPENING_BRACE) return false;
  return key.length > 0;
}

function isShortAscii(key: string): boolean {
  if (typeof key !== 'string' || key.length > DIRECT_KEY_LENGTH_MAX) return false;
  let all = 0;
  for (let i = 0; i < key.length; i++) all |= key.charCodeAt(i);
  return all < 0x80;
}

/** Writes what precedes a routing key of `length` bytes. */
function writeHeader(bytes: Uint8Array, length: number, isExtended: boolean): void {
  const at = isExtended ? EXTENDED_BYTES : 0;
  if (isExtended) {
    bytes[0] = EXTENDED_WORD;
    bytes[1] = EXTENDED_WORD >> 8;
    bytes[2] = EXTENDED_WORD >> 16;
    bytes[3] = EXTENDED_WORD >> 24;
    bytes[4] = EXTENDED_LAST;
  }
  bytes[at] = KEYED;
  bytes[at + 1] = length;
  bytes[at + 2] = length >> 8;
}
