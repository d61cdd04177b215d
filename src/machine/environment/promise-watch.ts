/**
 * Finds the exception that an `async` function has turned into a rejected promise while a handler ran. No callback of a
 * promise runs inside a handler, so what is rejected at its end depends only on its code, and is equal on all replicas.
 *
 *   begin ─▶ the handler, whose new promises are noted ─▶ throwRejection ─▶ end
 */
import { type InspectOptions, inspect } from 'node:util';
import { promiseHooks } from 'node:v8';
import { type Context, createContext, runInContext, Script } from 'node:vm';
import { isUnreplicated } from './unreplicated.ts';

/** Only one handler runs at a time, so all machines of a thread share these. */
let isWatching = false;
let created: Promise<unknown>[] | undefined;
let removeHook: (() => void) | undefined;
let keepsHook = false;

function note(promise: Promise<unknown>): void {
  if (isWatching && !isUnreplicated()) (created ??= []).push(promise);
}

/** The hook stays if `ownsThread` is true. On an application's thread, it would slow every promise. */
export function beginPromiseWatch(ownsThread: boolean): void {
  isWatching = true;
  if (removeHook !== undefined) return;
  removeHook = promiseHooks.onInit(note) as () => void;
  keepsHook = ownsThread;
}

export function endPromiseWatch(): void {
  isWatching = false;
  created = undefined;
  if (keepsHook) return;
  removeHook?.();
  removeHook = undefined;
}

export const hasCreatedPromises = (): boolean => created !== undefined;

/** Throws the reason of the first promise that was created since `beginPromiseWatch` and is rejected now. */
export function throwRejection(): void {
  isWatching = false;
  const rejected = created?.filter(isRejected) ?? [];
  if (rejected.length > 0) throw reasonsOf(rejected)[0];
}

const STATE_ONLY: InspectOptions = { depth: 0, colors: false, customInspect: false, maxStringLength: 0 };

/** Only `inspect` shows the state of a promise without marking the promise as handled. */
const isRejected = (promise: Promise<unknown>): boolean => /^[^{]*\{\s*<rejected>/.test(inspect(promise, STATE_ONLY));

/** A context with its own queue of microtasks. Running any script there runs the callbacks that the context has made. */
let reader: { context: Context; drain: Script; pushTo(list: unknown[]): (reason: unknown) => void } | undefined;

/** Returns the reasons of rejected promises without waiting, and marks the promises as handled. */
function reasonsOf(rejected: readonly Promise<unknown>[]): unknown[] {
  if (reader === undefined) {
    const context = createContext({}, { microtaskMode: 'afterEvaluate' });
    const pushTo = runInContext('(list) => (reason) => void list.push(reason)', context);
    reader = { context, drain: new Script(''), pushTo };
  }
  const reasons: unknown[] = [];
  for (const promise of rejected) void promise.then(undefined, reader.pushTo(reasons));
  reader.drain.runInContext(reader.context);
  return reasons;
}
