/** Steps through a machine's `restore`, which may be an ordinary function or a generator. */
import { types } from 'node:util';

/**
 * Runs `restore` to completion, one step at a time, given the value that it returned. If that value is not iterable,
 * `restore` has already finished: an arrow function may return any value by accident. Throws if `restore` is async.
 */
export function* stepsOf(returned: unknown): Generator<void> {
  if (typeof returned !== 'object' || returned === null) return;
  if (Symbol.iterator in returned) for (const _step of returned as Iterable<unknown>) yield;
  else if (types.isPromise(returned) || Symbol.asyncIterator in returned)
    throw new TypeError("The machine's restore is async, but a machine must be synchronous.");
}
