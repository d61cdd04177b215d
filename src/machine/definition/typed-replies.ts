/** Writes the replies and rejections of a `defineMachine` machine (api/wire/typed-protocol). */

import { inspect, types } from 'node:util';
import { type Codec, json } from '../../api/codecs/codecs.ts';
import { refuseJsonLoss } from '../../api/codecs/json-loss.ts';
import { jsonRules } from '../../api/codecs/json-rules.ts';
import type { Reply } from '../../api/state-machine.ts';
import { encodeDetails, QUERY_DETAILS, REFUSAL_DATA_BYTES_MAX } from '../../api/wire/refusals.ts';
import { TYPED_BUG } from '../../api/wire/typed-protocol.ts';
import { SynodError } from '../../base/errors.ts';
import { encodeUtf8, SHORT_LENGTH } from '../../base/utf8.ts';
import { isError } from '../../platform/realm.ts';

/** The reply to a command that has no handler. Replicas compare their replies, so this text must never change. */
export const UNKNOWN_TYPE = "The machine has no handler for the call's type.";
const REJECTION_LENGTH_MAX = 4096;
const CODE_LENGTH_MAX = 256;

export function messageOf(error: unknown): string {
  const message = isError(error) ? String(error.message) : typeof error === 'string' ? error : inspect(error);
  return message.slice(0, REJECTION_LENGTH_MAX);
}

/** Node.js appends the compared values to the message that some assertions are given. They may be stored data. */
function withoutComparison(error: unknown, message: string): string {
  return codeOf(error) === 'ERR_ASSERTION' ? message.split('\n', 1)[0] : message;
}

/** Returns the `code` of a thrown value, if it is one that callers and senders can receive. */
export function codeOf(error: unknown): string | number | undefined {
  const code = (error as { code?: unknown } | null | undefined)?.code;
  if (typeof code === 'string') return code.slice(0, CODE_LENGTH_MAX);
  return Number.isFinite(code) ? (code as number) : undefined;
}

/** Returns `thrown`, or the codec's error if it is a refusal whose `data` JSON would not read back. */
export function checkedRefusal(thrown: unknown, codec: Codec<unknown>): unknown {
  if (jsonRules.areOld || codec.encode !== json.encode) return thrown;
  try {
    const data = codeOf(thrown) === undefined ? undefined : (thrown as { data?: unknown }).data;
    if (data !== undefined) refuseJsonLoss(data, "The refusal's data");
    return thrown;
  } catch (error) {
    return error instanceof SynodError ? error : thrown;
  }
}

/** Returns the encoded `data` of a thrown value, or undefined if it has none that a caller can receive. */
function dataOf(error: unknown, codec: Codec<unknown>): Uint8Array | undefined {
  try {
    const { data } = error as { data?: unknown };
    if (data === undefined) return undefined;
    if (codec.encode === json.encode) refuseJsonLoss(data, 'The data');
    const bytes = codec.encode(data);
    return types.isUint8Array(bytes) && bytes.length <= REFUSAL_DATA_BYTES_MAX ? bytes : undefined;
  } catch {
    return undefined;
  }
}

/** Encodes the `code` of a thrown value, if it has one, and with a `codec` also its `data`. */
function detailsOf(error: unknown, codec: Codec<unknown> | undefined): Uint8Array | undefined {
  const code = codeOf(error);
  return code === undefined ? undefined : encodeDetails(code, codec && dataOf(error, codec));
}

/** Encodes the error of a command. It has the error's `data` only if `codec` is given. */
export function encodeRejection(error: unknown, hasCode: boolean, codec?: Codec<unknown>): Uint8Array {
  const message = encodeUtf8(withoutComparison(error, messageOf(error)));
  const details = hasCode ? detailsOf(error, codec) : undefined;
  if (details === undefined) return message;
  const bytes = new Uint8Array(message.length + details.length);
  bytes.set(message);
  bytes.set(details, message.length);
  return bytes;
}

/** Encodes the text that stands for a bug. Of the exception, it has only the `code`, such as `ERR_SYNOD_KEY`. */
export const encodeBug = (text: string, error: Error, hasCode: boolean): Uint8Array =>
  encodeRejection(Object.assign(new Error(text), { code: codeOf(error) }), hasCode);

/** Takes a query's result of `encodeBug` to the code that writes the reply. */
export class QueryBug {
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }
}

/** Answers a query that has met a bug. Any other error is thrown on to the replica. */
export function answerQueryBug(reply: Reply, error: unknown): void {
  if (!(error instanceof QueryBug)) throw error;
  writeReply(reply, TYPED_BUG, error.bytes);
}

/** Returns what to throw to the replica for a query's error. The machine's own error may be frozen or shared. */
export function queryRefusal(error: unknown, codec: Codec<unknown>): unknown {
  try {
    const details = detailsOf(error, codec);
    if (details === undefined) return error;
    const message = withoutComparison(error, isError(error) ? String(error.message) : String(error));
    return Object.assign(new Error(message, { cause: error }), { [QUERY_DETAILS]: details });
  } catch {
    // Any value can be thrown, also one that cannot be converted to a string.
    return error;
  }
}

/** Encodes a result of `queryRefusal`. */
export function encodeQueryRefusal(error: unknown): Uint8Array {
  const details = (error as { [QUERY_DETAILS]?: Uint8Array } | null | undefined)?.[QUERY_DETAILS];
  const message = encodeUtf8(messageOf(error));
  return details === undefined ? message : Buffer.concat([message, details]);
}

export function writeReply(reply: Reply, status: number, value: Uint8Array): void {
  reply.length = 1 + value.length;
  if (reply.length > reply.capacity) return;
  reply.bytes[reply.offset] = status;
  if (value.length > SHORT_LENGTH) reply.bytes.set(value, reply.offset + 1);
  else for (let i = 0; i < value.length; i++) reply.bytes[reply.offset + 1 + i] = value[i];
}
