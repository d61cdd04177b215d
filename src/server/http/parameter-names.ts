/**
 * Rejects a query parameter whose name looks like a misspelling of a known parameter. Other unknown parameters are
 * ignored, because browsers and caches add parameters of their own.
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
const NAMES_CHECKED_MAX = 16;

export function checkParameterNames({ parameters }: HttpExchange, path: string): void {
  if (parameters.size === 0) return;
  const known = KNOWN.get(path) ?? [];
  for (const name of [...parameters.keys()].slice(0, NAMES_CHECKED_MAX)) {
    if (known.includes(name) || name.length < 3) continue;
    const near = suggestName(name, known) ?? known.find((one) => one === `${name}Ms`);
    if (near !== undefined && !parameters.has(near))
      throw new HttpError(400, `Unknown parameter ${JSON.stringify(name)}. Did you mean ${near}?`);
  }
}
