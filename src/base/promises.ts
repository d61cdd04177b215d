/** Works with promises whatever has replaced the global `Promise`. */

/**
 * `instanceof` would miss native promises if a library such as zone.js or Bluebird has replaced the global `Promise`, and
 * those of another realm under Jest. The test for `catch` lets an application's value have a method named `then`.
 */
export function isPromise(value: unknown): value is Promise<unknown> {
  if (typeof value !== 'object' || value === null) return false;
  return (
    typeof (value as Promise<unknown>).then === 'function' && typeof (value as Promise<unknown>).catch === 'function'
  );
}

/** Returns a native promise. zone.js logs its own as unhandled if it is rejected before an async function adopts it. */
export async function rejected(error: unknown): Promise<never> {
  throw error;
}
