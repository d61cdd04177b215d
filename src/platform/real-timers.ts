/**
 * The real timers and clocks of Node.js. A test runner's fake timers replace the globals with functions that run nothing
 * until the test says so, which would hang every call. The bundler therefore substitutes these exports for the globals
 * of the same names (native/bundler/bundle.ts).
 *
 * The named exports of a built-in module change only with `syncBuiltinESMExports`. Fake timers do not call it, but the
 * simulator does, and so runs the bundle in virtual time.
 */
export { performance } from 'node:perf_hooks';
export { clearImmediate, clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } from 'node:timers';

export const { queueMicrotask } = globalThis;
/** Stands in for `process.nextTick`. */
export const { nextTick } = process;
