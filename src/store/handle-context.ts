/**
 * Remembers the async context in which a handle was opened. Work that serves several callers runs there. It would
 * otherwise inherit the context of its first caller, keep that alive, and appear in that caller's trace for ever.
 */
import { AsyncResource } from 'node:async_hooks';

const contexts = new WeakMap<object, AsyncResource>();

/** A handle calls this in its constructor. */
export function noteContext(handle: object): void {
  contexts.set(handle, new AsyncResource('SynodHandle'));
}

export function inHandleContext<Result>(handle: object, work: () => Result): Result {
  const context = contexts.get(handle);
  return context === undefined ? work() : context.runInAsyncScope(work);
}
