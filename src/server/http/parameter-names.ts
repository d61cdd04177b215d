/**
 * Rejects unknown and repeated query parameters, which could be meant as a condition, an expiry or a part of a key.
 * Browsers and caches add parameters of their own to a GET or HEAD, so it may have those that cannot be meant to select data.
 */
import { suggestName } from '../../base/suggest.ts';
import { HttpError } from '../http-error.ts';
import type { HttpExchange } from './exchange.ts';
import { OPENAPI } from './openapi.ts';

/** The query parameters of each route, such as `GET /watch`. `/kv/{key}` is listed as `/kv/`. */
const KNOWN = new Map(
  Object.entries(OPENAPI.paths).flatMap(([path, operations]) =>
    Object.entries(operations).map(([method, { parameters }]) => {
      const names = (parameters as { name: string; in: string }[]).filter((one) => one.in === 'query');
      return [`${method.toUpperCase()} ${path.replace('{key}', '')}`, names.map(({ name }) => name)] as const;
    }),
  ),
);
/**
 * These select no data, and callers add them to every request. A gateway may also want a `token`, because an
 * `EventSource` cannot send headers.
 */
const GENERAL = new Set(['timeout', 'consistency', 'token']);
const OF_ANY_ROUTE = new Set([...KNOWN.values()].flat()).difference(GENERAL);
/** Clients of 0.14 mark their bodies with these (bodies.ts). */
const MARKS: Readonly<Record<string, readonly string[]>> = {
  '/propose': ['shards', 'encoded'],
  '/read': ['shards', 'encoded'],
  '/session/propose': ['encoded'],
};
const NAMES_CHECKED_MAX = 16;
const NAME_SHOWN_MAX = 100;

export function checkParameterNames({ parameters, request }: HttpExchange, path: string): void {
  if (parameters.size === 0) return;
  const method = request.method === 'HEAD' ? 'GET' : request.method;
  const known = KNOWN.get(`${method} ${path}`);
  // The route refuses the method.
  if (known === undefined) return;
  const repeated = known.find((name) => parameters.getAll(name).length > 1);
  if (repeated !== undefined) throw new HttpError(400, `The parameter ${repeated} is repeated. Pass it once.`);
  const unknown = [...parameters.keys()].filter((name) => !known.includes(name) && !MARKS[path]?.includes(name));
  for (const name of unknown.slice(0, NAMES_CHECKED_MAX)) {
    if (name.length < 3) continue;
    const near = suggestName(name, known) ?? known.find((one) => one === `${name}Ms`);
    if (near !== undefined && !parameters.has(near)) throw unknownParameter(name, `Did you mean ${near}?`);
  }
  const refused = unknown.find((name) => method !== 'GET' || OF_ANY_ROUTE.has(name));
  if (refused === undefined) return;
  const listed = known.length === 0 ? 'This route has none.' : `The parameters are ${known.join(', ')}.`;
  throw unknownParameter(refused, `${listed} Percent-encode any ? or & in a key.`);
}

function unknownParameter(name: string, remedy: string): HttpError {
  return new HttpError(400, `Unknown parameter ${JSON.stringify(name.slice(0, NAME_SHOWN_MAX))}. ${remedy}`);
}
