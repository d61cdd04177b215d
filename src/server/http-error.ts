/** The error with which the servers reject a request. The Redis server uses it for denied access. */
import type { ErrorCode } from '../base/errors.ts';

/** An error that rejects an invalid request. It carries the HTTP status to respond with. */
export class HttpError extends Error {
  readonly status: number;
  /** The value of the Allow header, for status 405. */
  readonly allow: string | undefined;
  readonly code: ErrorCode = 'ERR_SYNOD_CONFIG';

  constructor(status: number, message: string, allow?: string) {
    super(message);
    this.name = 'HttpError';
    this.status = status;
    this.allow = allow;
  }
}
