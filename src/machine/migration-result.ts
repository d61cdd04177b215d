/** Checks that a migration has done all its work when it returns. */
import { inspect, types } from 'node:util';

const REMEDY = 'but a migration must be synchronous. Remove async and await from it and from the functions it calls.';

/** Throws if `result` is a promise or an async generator. `name` names the migration that returned it. */
export function refuseAsync(name: string, result: unknown): void {
  if (types.isGeneratorObject(result) && Symbol.asyncIterator in result)
    throw new TypeError(`${name} returned an async generator, ${REMEDY}`);
  if (!types.isPromise(result)) return;
  // The shard stops anyway. An unhandled rejection would also end the worker, with its other shards.
  result.catch(() => {});
  throw new TypeError(`${name} returned a promise, ${REMEDY}`);
}

/**
 * Like `refuseAsync`, for a migration whose result is not used. It accepts the promise of an async function that has
 * returned without awaiting, because no write can follow. Only `inspect` shows a promise's state synchronously.
 */
export function refuseUnfinished(name: string, result: unknown): void {
  const text = types.isPromise(result) ? inspect(result, { depth: 0, colors: false, customInspect: false }) : undefined;
  if (text === undefined || /^[^{]*\{\s*<(pending|rejected)>/.test(text)) refuseAsync(name, result);
}
