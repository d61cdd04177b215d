/**
 * Formats replies to Redis clients. Short replies are built as latin1 strings, in which each character stands for one
 * byte. Long ones are buffers, which do not count toward the heap limit.
 */
import { borrowBuffer } from '../../base/buffer-pool.ts';
import { copyRange } from '../../base/copy-range.ts';
import { SynodError } from '../../base/errors.ts';
import { AccessDenied } from '../rejections.ts';
import { ProtocolError } from './parser.ts';

export type Reply = string | Buffer;

/** The longest reply that is kept as a string while it waits. */
export const TEXT_BYTES_MAX = 512;
export const OK = '+OK\r\n';
export const LOADING = 'LOADING this node has not connected to its peers yet, or is being resharded';
export const REJECTED = 'ERR the kv machine rejected the command';
export const SYNTAX = 'ERR syntax error';
export const NOT_AN_INTEGER = 'ERR value is not an integer or out of range';

/** V8 keeps arrays up to this length on its heap, and would have to move one to return its `buffer`. */
const ON_HEAP_BYTES_MAX = 64;
const [CR, LF, DOLLAR, ZERO] = [13, 10, 36, 48];

export function latin1(bytes: Uint8Array): string {
  if (bytes.length <= ON_HEAP_BYTES_MAX) return Reflect.apply(String.fromCharCode, undefined, bytes);
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
}

export const textOf = (reply: Reply): string => (typeof reply === 'string' ? reply : reply.toString('latin1'));
export const nilOf = (protocol: 2 | 3): string => (protocol === 3 ? '_\r\n' : '$-1\r\n');
export const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;
export const integer = (value: number | string): string => `:${value}\r\n`;
export const array = (replies: readonly string[]): string => `*${replies.length}\r\n${replies.join('')}`;

/** Formats `head` followed by one bulk string for each value, or `nil` for a missing one. */
export function bulks(head: string, values: readonly (Uint8Array | undefined)[], nil = ''): Buffer {
  const frameBytes = (value: Uint8Array): number => `${value.length}`.length + value.length + 5;
  const reply = borrowBuffer(values.reduce((sum, one) => sum + (one ? frameBytes(one) : nil.length), head.length));
  let at = writeText(reply, 0, head);
  for (const value of values) {
    if (value === undefined) at = writeText(reply, at, nil);
    else {
      at = writeLength(reply, at, value.length);
      copyRange(value, 0, reply, at, value.length);
      at = writeText(reply, at + value.length, '\r\n');
    }
  }
  return reply;
}

/** Writes a text that fits, and returns the offset after it. */
export function writeText(target: Buffer, start: number, text: string): number {
  if (text.length > ON_HEAP_BYTES_MAX) return start + target.write(text, start, 'latin1');
  for (let i = 0; i < text.length; i++) target[start + i] = text.charCodeAt(i);
  return start + text.length;
}

/** Writes the `$<length>\r\n` header of a bulk string, and returns the offset after it. */
export function writeLength(target: Buffer, start: number, length: number): number {
  let end = start + 2;
  for (let rest = length; rest >= 10; rest = (rest / 10) | 0) end += 1;
  target[start] = DOLLAR;
  for (let at = end - 1, rest = length; at > start; at--, rest = (rest / 10) | 0) target[at] = ZERO + (rest % 10);
  target[end] = CR;
  target[end + 1] = LF;
  return end + 2;
}

/**
 * Formats an error reply. Line breaks and other unprintable characters become spaces, so that text from the client
 * cannot inject another reply.
 */
export const errorLine = (message: string): string => `-${message.replace(/[^ -~]/g, ' ')}\r\n`;

/**
 * An error whose message is sent to the Redis client as it is. The message includes the error prefix, such as `ERR`.
 */
export class CommandError extends Error {}

/** A command was not sent, or not answered, because of its size. A smaller one may succeed. */
export class TooLarge extends CommandError {}

/** True if the engine could not return a reply because of its size. Queries and commands report that differently. */
export function isReplyTooLarge(error: unknown): boolean {
  const { code } = error as SynodError;
  return code === 'ERR_SYNOD_PAYLOAD_TOO_LARGE' || code === 'ERR_SYNOD_REPLY_EVICTED';
}

export function reject(message: string): never {
  throw new CommandError(message);
}

/**
 * Converts an error into a Redis error reply, whose prefix tells the client what happened. Only -UNKNOWN and -APPLIED
 * mean that data may have changed.
 */
export function errorReply(error: unknown, isWrite: boolean): string {
  const { message } = error as Error;
  if (error instanceof CommandError) return errorLine(message);
  if (error instanceof ProtocolError) return errorLine(`ERR Protocol error: ${message}`);
  if (error instanceof AccessDenied) return errorLine(`${error.reason === 'role' ? 'NOPERM' : 'NOAUTH'} ${message}`);
  const code = error instanceof SynodError ? error.code : undefined;
  if (code === 'ERR_SYNOD_STATE_FULL') return errorLine(`OOM ${message}`);
  if (code === 'ERR_SYNOD_REPLY_EVICTED')
    return errorLine(isWrite ? `APPLIED ${message}` : 'ERR the reply is too large; ask for fewer keys');
  if (code === 'ERR_SYNOD_PAYLOAD_TOO_LARGE' || code === 'ERR_SYNOD_KEY' || code === 'ERR_SYNOD_CONFIG')
    return errorLine(`ERR ${message}`);
  if (code === 'ERR_SYNOD_CLOSED' || (error instanceof SynodError && error.retryable))
    return errorLine(`TRYAGAIN ${message}`);
  return errorLine(
    isWrite
      ? `UNKNOWN the write may or may not take effect, even later (${code ?? message})`
      : `TRYAGAIN the read was not answered, and nothing was changed (${code ?? message})`,
  );
}
