/** Names the error of an exceeded disk quota, which Node.js reports as unknown. */
import { constants } from 'node:os';

const ERRNO = -constants.errno.EDQUOT;

/** Returns an error with the code EDQUOT if `error` is of that kind, and otherwise `error` itself. */
export function withQuotaCode(error: unknown): unknown {
  // An error from another thread keeps only its message.
  const { errno, message = '' } = (error ?? {}) as Partial<NodeJS.ErrnoException>;
  if (errno !== ERRNO && !message.startsWith(`Unknown system error ${ERRNO}:`)) return error;
  return Object.assign(new Error('EDQUOT: disk quota exceeded', { cause: error }), { code: 'EDQUOT', errno: ERRNO });
}
