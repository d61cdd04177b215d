/**
 * Formats replies to Redis clients. Replies are built as latin1 strings, in which each character stands for one byte.
 */
import { SynodError } from '../../base/errors.ts';
import { AccessDenied } from '../http/rejections.ts';
import { ProtocolError } from './parser.ts';

export const OK = '+OK\r\n';
export const LOADING = 'LOADING this new node has not connected to its peers yet';
export const SYNTAX = 'ERR syntax error';
export const NOT_AN_INTEGER = 'ERR value is not an integer or out of range';

export const latin1 = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
export const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;
export const integer = (value: number | string): string => `:${value}\r\n`;
export const array = (replies: readonly string[]): string => `*${replies.length}\r\n${replies.join('')}`;
/**
 * Formats an error reply. Line breaks and other unprintable characters become spaces, so that text from the client
 * cannot inject another reply.
 */
export const errorLine = (message: string): string => `-${message.replace(/[^ -~]/g, ' ')}\r\n`;

/**
 * An error whose message is sent to the Redis client as it is. The message includes the error prefix, such as `ERR`.
 */
export class CommandError extends Error {}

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
