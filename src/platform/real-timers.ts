/**
 * The real timers and clocks of Node.js. A test runner's fake timers replace the globals with functions that run nothing
 * until the test says so, which would hang every call. The bundler therefore substitutes these exports for the globals
 * of the same names (.build/bundle.ts).
 *
 * The named exports of a built-in module are fixed at its first import, and Sinon may have replaced them by then. Later
 * they change only with `syncBuiltinESMExports`. Fake timers do not call it, but the simulator does, and so runs the
 * bundle in virtual time.
 */
import { performance as builtinPerformance } from 'node:perf_hooks';
import * as timers from 'node:timers';

type Call = (...args: unknown[]) => unknown;

/** The fakes of Sinon, on which Jest and Vitest build, have a clock that keeps the functions that they replaced. */
function unfaked<F>(given: F, name: string): F {
  return (given as { clock?: Record<string, F> }).clock?.[`_${name}`] ?? given;
}

function timer<F>(name: string, exported: () => F): F {
  return ((...args: unknown[]) => (unfaked(exported(), name) as Call)(...args)) as F;
}

export const setTimeout = timer('setTimeout', () => timers.setTimeout);
export const setInterval = timer('setInterval', () => timers.setInterval);
export const setImmediate = timer('setImmediate', () => timers.setImmediate);
export const clearTimeout = timer('clearTimeout', () => timers.clearTimeout);
export const clearInterval = timer('clearInterval', () => timers.clearInterval);
export const clearImmediate = timer('clearImmediate', () => timers.clearImmediate);

/** No module exports these functions, so `given` may be a fake of any kind. It is used once it has run a callback. */
function onceProven(given: Call, fallback: Call): Call {
  let schedule = fallback;
  given(() => {
    schedule = given;
  });
  return (...args) => schedule(...args);
}

export const queueMicrotask = onceProven(
  unfaked(globalThis.queueMicrotask, 'queueMicrotask') as Call,
  async (callback) => {
    await undefined;
    (callback as Call)();
  },
);

const { nextTick: importedTick } = process;
/** Stands in for `process.nextTick`. */
export const nextTick = onceProven(unfaked(importedTick, 'nextTick') as Call, setImmediate as unknown as Call);

const builtinNow: () => number = Object.getPrototypeOf(builtinPerformance).now;

/** Sinon replaces both the global object and the method of the built-in one. The simulator replaces only the method. */
export const performance = {
  now(): number {
    const isFaked = builtinPerformance.now !== builtinNow && (globalThis.performance as object) !== builtinPerformance;
    return isFaked ? builtinNow.call(builtinPerformance) : builtinPerformance.now();
  },
};
