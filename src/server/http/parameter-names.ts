/**
 * Rejects unknown query parameters, which could be meant as a condition, an expiry or a part of a key. A GET or HEAD may
 * have those that resemble no known one, because browsers and caches add parameters of their own.
 */
import { suggestName } from '../../base/suggest.ts';
import { HttpError } from '../http-error.ts';
import type { HttpExchange } from './exchange.ts';
import { OPENAPI } from './openapi.ts';

/** The query parameters of each path. `/kv/{key}` is listed as `/kv/`. */
const KNOWN = new Map(
  Object.entries(OPENAPI.paths).map(([path, operations]) => {
    const parameters = Object.values(operations).flatMap((one) => one.parameters as { name: string; in: string }[]);
    return [path.replace('{key}', ''), parameters.filter((one) => one.in === 'query').map(({ name }) => name)];
  }),
);
/** A remote client sends the shard count by which it has routed a call. */
const INTERNAL = 'shards';
const NAMES_CHECKED_MAX = 16;
const NAME_SHOWN_MAX = 100;

export function checkParameterNames({ parameters, request }: HttpExchange, path: string): void {
  if (parameters.size === 0) return;
  const known = KNOWN.get(path) ?? [];
  const isRouted = path === '/propose' || path === '/read';
  const unknown = [...parameters.keys()].filter((name) => !known.includes(name) && !(isRouted && name === INTERNAL));
  for (const name of unknown.slice(0, NAMES_CHECKED_MAX)) {
    if (name.length < 3) continue;
    const near = suggestName(name, known) ?? known.find((one) => one === `${name}Ms`);
    if (near !== undefined && !parameters.has(near)) throw unknownParameter(name, `Did you mean ${near}?`);
  }
  if (unknown.length > 0 && request.method !== 'GET' && request.method !== 'HEAD')
    throw unknownParameter(unknown[0], `The parameters are ${known.join(', ')}. Percent-encode any ? or & in a key.`);
}

function unknownParameter(name: string, remedy: string): HttpError {
  return new HttpError(400, `Unknown parameter ${JSON.stringify(name.slice(0, NAME_SHOWN_MAX))}. ${remedy}`);
}
