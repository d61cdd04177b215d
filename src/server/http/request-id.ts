/** Reads the header `Idempotency-Key`, which must name the same id as the option `id` with that text. */
import type { IncomingMessage } from 'node:http';
import { HttpError } from '../http-error.ts';

const HEADER = 'idempotency-key';

/**
 * Returns '' if there is none. Throws HttpError for two different ids, and for one that is not ASCII, whose bytes some
 * callers mean as UTF-8 and others as Latin-1.
 */
export function idOf(request: IncomingMessage): string {
  // Node.js builds `headersDistinct` on demand.
  if (request.headers[HEADER] === undefined) return '';
  const [id = '', other] = new Set(request.headersDistinct[HEADER]?.filter(Boolean));
  if (other !== undefined) throw new HttpError(400, 'The request has two different Idempotency-Key headers. Send one.');
  if (/\P{ASCII}/u.test(id))
    throw new HttpError(400, 'The Idempotency-Key is not ASCII. Percent-encode the id, wherever you pass it.');
  return id;
}
