/** Writes the replies and rejections of a `defineMachine` machine (api/typed-protocol). */
import { inspect } from 'node:util';
import type { Reply } from '../../api/state-machine.ts';
import { CODE_SEPARATOR } from '../../api/typed-protocol.ts';
import { encodeUtf8, SHORT_LENGTH } from '../../base/utf8.ts';

/** The reply to a command that has no handler. Replicas compare their replies, so this text must never change. */
export const UNKNOWN_TYPE = "The machine has no handler for the call's type.";
const REJECTION_LENGTH_MAX = 4096;
const CODE_LENGTH_MAX = 256;

export function messageOf(error: unknown): string {
  const message = error instanceof Error ? String(error.message) : typeof error === 'string' ? error : inspect(error);
  return message.slice(0, REJECTION_LENGTH_MAX);
}

/** Returns the `code` of a thrown value, if it is one that callers and senders can receive. */
export function codeOf(error: unknown): string | number | undefined {
  const code = (error as { code?: unknown } | null | undefined)?.code;
  if (typeof code === 'string') return code.slice(0, CODE_LENGTH_MAX);
  return Number.isFinite(code) ? (code as number) : undefined;
}

export function encodeRejection(error: unknown, hasCode: boolean): Uint8Array {
  const message = encodeUtf8(messageOf(error));
  const code = hasCode ? codeOf(error) : undefined;
  if (code === undefined) return message;
  const encoded = encodeUtf8(JSON.stringify(code));
  const bytes = new Uint8Array(message.length + 1 + encoded.length);
  bytes.set(message);
  bytes[message.length] = CODE_SEPARATOR;
  bytes.set(encoded, message.length + 1);
  return bytes;
}

export function writeReply(reply: Reply, status: number, value: Uint8Array): void {
  reply.length = 1 + value.length;
  if (reply.length > reply.capacity) return;
  reply.bytes[reply.offset] = status;
  if (value.length > SHORT_LENGTH) reply.bytes.set(value, reply.offset + 1);
  else for (let i = 0; i < value.length; i++) reply.bytes[reply.offset + 1 + i] = value[i];
}
