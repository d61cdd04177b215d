/**
 * Only for logs from before ONLY_REFUSALS_FROM, which must replay with their results. Every exception then refused its
 * call, except for the errors that are listed here. Nothing in this file may change.
 */
import { types } from 'node:util';

const BUG_NAMES: readonly string[] = ['TypeError', 'ReferenceError', 'RangeError', 'SyntaxError', 'URIError'];

/** True for an error of JavaScript, Node.js or Synod to which the machine has not given a code of its own. */
export function wasBug(thrown: unknown): boolean {
  if (!types.isNativeError(thrown)) return false;
  const { name, code } = thrown as NodeJS.ErrnoException;
  if (typeof code !== 'string') return code === undefined && BUG_NAMES.includes(name);
  return code.startsWith('ERR_SYNOD_') || (code.startsWith('ERR_') && BUG_NAMES.includes(name));
}

/** In a command, a failed system call and an assertion with a generated message were bugs too. */
export function wasBugOfCommand(thrown: unknown): boolean {
  if (!types.isNativeError(thrown)) return false;
  const { generatedMessage, syscall } = thrown as { generatedMessage?: unknown; syscall?: unknown };
  return generatedMessage === true || typeof syscall === 'string' || wasBug(thrown);
}

/** Any other assertion refused, but without the compared values that Node.js appends to its message. */
export const withoutComparison = (code: unknown, message: string): string =>
  code === 'ERR_ASSERTION' ? message.split('\n', 1)[0] : message;
