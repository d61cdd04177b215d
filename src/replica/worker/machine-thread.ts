/** Stands in for the process on a thread that runs a user's machine: for its uncaught errors, and for its exit. */
import { syncBuiltinESMExports } from 'node:module';
import { promiseHooks } from 'node:v8';
import { isEngineFailure } from '../../base/engine-failure.ts';
import { printable } from '../../base/printable.ts';
import { WarningLimit } from '../../base/warning-limit.ts';
import { deterministicSources } from '../../machine/environment/determinism.ts';
import { BUGS_MAX, framesOf, kindOfBug, type PromiseOrigin } from '../../machine/environment/mistakes.ts';
import { messageOf } from '../apply/query-error.ts';

const MESSAGE_LENGTH_MAX = 4096;

/** The promises that handlers have created, each with a function that names its handler and key. */
const origins = new WeakMap<object, () => PromiseOrigin>();

/** The listeners of the `exit` event that the thread had before it loaded a machine. */
let ownExitListeners: unknown[] | undefined;
let report: (error: unknown, locate?: () => PromiseOrigin) => void;
/** True once a failure of the engine is ending the thread. */
let isFailing = false;
let isExitGuarded = false;

/**
 * Turns the errors of the machine's deferred callbacks into warnings. They have interrupted no command, and a restart
 * would only repeat them during its replay. A failure of the engine (base/engine-failure) still ends the thread.
 */
export function guardThread(warn: (text: string) => void): void {
  const limit = new WarningLimit(BUGS_MAX);
  report = (error, locate) => {
    const origin = locate?.();
    const text = origin === undefined ? CALLBACK_THREW : leftBehind(origin.place);
    const message = messageOf(error).slice(0, MESSAGE_LENGTH_MAX);
    if (limit.admits(kindOfBug(message), origin?.source))
      warn(printable(`${text}: ${message}`) + (attempt(() => framesOf(error)) ?? ''));
  };
  // On a shared thread, the machine's module and its callbacks outlive a run of the worker.
  if (ownExitListeners !== undefined) return;
  ownExitListeners = process.listeners('exit');
  takeUncaughtErrors();
  promiseHooks.onInit((promise) => {
    const origin = deterministicSources().running?.locate();
    if (origin !== undefined) origins.set(promise, origin);
  });
}

const CALLBACK_THREW = 'A callback of the machine threw outside any command';

const leftBehind = (place: string): string =>
  `A promise was left behind by ${place}, whose call did not wait for it. It can use neither the state nor the context, ` +
  'and needs a catch. The promise was rejected outside any command';

/** Keeps uncaught errors from all other listeners, which might end the thread or hide a failure of the engine. */
function takeUncaughtErrors(): void {
  const emit = process.emit.bind(process) as (event: unknown, ...values: unknown[]) => boolean;
  process.emit = ((event: unknown, ...values: unknown[]): boolean => {
    if (event === 'uncaughtExceptionMonitor') return attempt(() => emit(event, ...values)) ?? true;
    if (event !== 'uncaughtException' && event !== 'unhandledRejection') return emit(event, ...values);
    const [error, promise] = values;
    if (!isEngineFailure(error)) {
      report(error, origins.get(promise as object));
      return true;
    }
    // Under `--unhandled-rejections=warn`, only an exception ends the thread.
    if (event === 'unhandledRejection') throw error;
    isFailing = true;
    return false;
  }) as typeof process.emit;
  // Such a callback, which `node:domain` also sets, would take the place of the event.
  process.setUncaughtExceptionCaptureCallback = () => {};
}

/** Makes `process.exit` throw in a deferred callback of the machine. Call it only on a thread that Synod has started. */
export function guardExit(): void {
  if (isExitGuarded) return;
  isExitGuarded = true;
  const exit = process.exit.bind(process);
  process.exit = (code) => {
    // Node.js itself ends a failed thread through this function.
    if (isFailing || deterministicSources().isDeferred !== true) return exit(code);
    throw new Error(`process.exit(${code ?? ''}) was ignored, because a machine must not end its worker.`);
  };
  syncBuiltinESMExports();
}

/** Loggers such as pino flush their buffers in the `exit` event, which a terminated thread does not get. */
export function announceExit(): void {
  for (const listener of process.listeners('exit')) {
    if (ownExitListeners?.includes(listener) !== false) continue;
    try {
      listener.call(process, 0);
    } catch (error) {
      report(error);
    }
  }
}

/** Runs the user's code while an uncaught error is handled, when a second error would end the thread. */
function attempt<Result>(work: () => Result): Result | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
