/** Writes the replies and rejections of a `defineMachine` machine (wire/typed-protocol). */

import { inspect, types } from 'node:util';
import { type Codec, json, noValue } from '../../api/codecs/codecs.ts';
import { refuseJsonLoss } from '../../api/codecs/json-loss.ts';
import { jsonRules } from '../../api/codecs/json-rules.ts';
import type { Reply } from '../../api/state-machine.ts';
import { SynodError } from '../../base/errors.ts';
import { CHECKED_REFUSAL_DATA_FROM, ONLY_REFUSALS_FROM } from '../../base/rules.ts';
import { encodeUtf8, SHORT_LENGTH } from '../../base/utf8.ts';
import { isError } from '../../platform/realm.ts';
import { encodeDetails, QUERY_DETAILS, REFUSAL_DATA_BYTES_MAX } from '../../wire/refusals.ts';
import { TYPED_BUG } from '../../wire/typed-protocol.ts';
import { asError, codeOf, overflowNote } from '../environment/mistakes.ts';
import { isBuiltinCodec } from './builtin-codecs.ts';
import { wasBug, wasBugOfCommand, withoutComparison } from './earlier-refusals.ts';
import { isRefusal } from './refusal.ts';

/** The reply to a command that has no handler. Replicas compare their replies, so this text must never change. */
export const UNKNOWN_TYPE = "The machine has no handler for the call's type.";
const REJECTION_LENGTH_MAX = 4096;

export function messageOf(error: unknown): string {
  const message = isError(error) ? String(error.message) : typeof error === 'string' ? error : inspect(error);
  return message.slice(0, REJECTION_LENGTH_MAX);
}

/** Describes a bug for the log. */
export const describeError = (error: Error): string => `${error.name}: ${messageOf(error)}${overflowNote(error)}`;

/** True if what a command's handler has thrown is a bug, and false if it refuses the command. */
export const isBug = (thrown: unknown, rules: number): boolean =>
  rules >= ONLY_REFUSALS_FROM ? !isRefusal(thrown) : wasBugOfCommand(thrown);

/** Returns the code with which the handler of a message or timer has refused it, or undefined for a bug. */
export function refusedCode(thrown: unknown, rules: number): string | number | undefined {
  if (rules >= ONLY_REFUSALS_FROM ? !isRefusal(thrown) : wasBug(thrown)) return undefined;
  return codeOf(thrown) ?? 'ERR_SYNOD_REJECTED';
}

/** Returns `thrown`, or a bug in its place if it is a refusal whose `data` the codec cannot hold. */
export function checkedRefusal(thrown: unknown, codec: Codec<unknown>, rules: number): unknown {
  if (rules < CHECKED_REFUSAL_DATA_FROM) return checkedJsonRefusal(thrown, codec);
  try {
    if (!isRefusal(thrown) || thrown.data === undefined) return thrown;
    const bytes = encodeData(thrown.data, codec);
    if (!isBuiltinCodec(codec)) codec.decode(bytes.slice());
    return thrown;
  } catch (cause) {
    return noValue(`The data of the refusal cannot be sent: ${messageOf(asError(cause))}`, { cause });
  }
}

/** Earlier rules find only what JSON would not read back, and leave other such data out. */
function checkedJsonRefusal(thrown: unknown, codec: Codec<unknown>): unknown {
  if (jsonRules.areOld || codec.encode !== json.encode) return thrown;
  try {
    const data = codeOf(thrown) === undefined ? undefined : (thrown as { data?: unknown }).data;
    if (data !== undefined) refuseJsonLoss(data, "The refusal's data");
    return thrown;
  } catch (error) {
    return error instanceof SynodError ? error : thrown;
  }
}

function encodeData(data: unknown, codec: Codec<unknown>): Uint8Array {
  if (codec.encode === json.encode) refuseJsonLoss(data, 'The data');
  const bytes = codec.encode(data);
  if (!types.isUint8Array(bytes)) throw new TypeError('The codec has not returned a Uint8Array.');
  return bytes;
}

/** Returns the encoded `data` of a thrown value, or undefined if it has none that a caller can receive. */
function dataOf(error: unknown, codec: Codec<unknown>): Uint8Array | undefined {
  try {
    const { data } = error as { data?: unknown };
    if (data === undefined) return undefined;
    const bytes = encodeData(data, codec);
    return bytes.length <= REFUSAL_DATA_BYTES_MAX ? bytes : undefined;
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
  const message = encodeUtf8(isRefusal(error) ? messageOf(error) : withoutComparison(codeOf(error), messageOf(error)));
  const details = hasCode ? detailsOf(error, codec) : undefined;
  if (details === undefined) return message;
  const bytes = new Uint8Array(message.length + details.length);
  bytes.set(message);
  bytes.set(details, message.length);
  return bytes;
}

/** Encodes the text that stands for a bug. Of the exception, it has only the `code`, such as `ERR_SYNOD_KEY`. */
export const encodeBug = (text: string, thrown: unknown, hasCode: boolean): Uint8Array =>
  encodeRejection(standIn(text, thrown), hasCode);

/** Returns an error that has only `text` and the code of `thrown`. */
export const standIn = (text: string, thrown: unknown): Error =>
  Object.assign(new Error(text), { code: codeOf(asError(thrown)) });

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

/** Returns what to throw to the replica for a query's error, which may be frozen or shared. Its data needs a `codec`. */
export function queryRefusal(error: Error, codec?: Codec<unknown>): Error {
  return Object.assign(new Error(messageOf(error), { cause: error }), { [QUERY_DETAILS]: detailsOf(error, codec) });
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
