/**
 * The timers and clocks of Node.js, as they are when Synod is imported. A test runner's fake timers replace the globals
 * with functions that run nothing until the test says so, which would hang every call. The bundler therefore substitutes
 * these exports for the globals of the same names (native/bundle.ts). The unbundled modules keep using the globals,
 * which lets the simulator run them in virtual time.
 */
import { performance as realPerformance } from 'node:perf_hooks';
import timers from 'node:timers';

export const { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate, clearImmediate } = timers;
export const performance = realPerformance;
export const { queueMicrotask } = globalThis;
/** Stands in for `process.nextTick`. */
export const { nextTick } = process;
