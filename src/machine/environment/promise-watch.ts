/**
 * Watches the promises that a call makes outside `unreplicated`. Those of the machine's own code fail it (own-promises).
 *
 *   begin ─▶ the handler, whose new promises are noted ─▶ throwForPromises ─▶ end
 *
 * Before OWN_PROMISES_FROM, a promise that is already rejected when the handler returns fails it instead. Under the rules of
 * 0.14, that is only so if its chain ends in no catch, or if its reason is a verdict on the call.
 */
import { type InspectOptions, inspect } from 'node:util';
import { promiseHooks } from 'node:v8';
import { type Context, createContext, runInContext, Script } from 'node:vm';
import { isPromise } from '../../base/promises.ts';
import { OWN_PROMISES_FROM, UNHANDLED_REJECTIONS_FROM } from '../../base/rules.ts';
import type { OwnPromises } from './own-promises.ts';
import { followForwarders, PromiseChains } from './promise-chains.ts';
import { isUnreplicated } from './unreplicated.ts';

/** Only one handler runs at a time, so all machines of a thread share these. */
let isWatching = false;
let created: Promise<unknown>[] | undefined;
let removeHook: (() => void) | undefined;
let restoreForwarders: (() => void) | undefined;
let keepsHook = false;
let own: OwnPromises | undefined;
let countsRejections = false;
/** True under the rules of 0.14. Before them, every rejection counts. */
let notesChains = false;
let chains: PromiseChains | undefined;
/** What the state and the context have thrown since `beginPromiseWatch`. A loop of caught errors must hold no memory. */
let verdicts: { objects: WeakSet<object>; others: Set<unknown> } | undefined;

/** Notes that a method of the state or the context throws this value, as it does on every replica, and returns the value. */
export function asVerdict(thrown: unknown): unknown {
  if (!isWatching || !notesChains) return thrown;
  verdicts ??= { objects: new WeakSet(), others: new Set() };
  (Object(thrown) === thrown ? verdicts.objects : verdicts.others).add(thrown as object);
  return thrown;
}

/** Returns a function like `method`, whose exceptions are verdicts. */
export function withVerdicts<Given extends unknown[], Result>(
  method: (...given: Given) => Result,
): (...given: Given) => Result {
  return (...given) => {
    try {
      return method(...given);
    } catch (error) {
      throw asVerdict(error);
    }
  };
}

const isNoted = (reason: unknown): boolean =>
  verdicts !== undefined && (verdicts.objects.has(reason as object) || verdicts.others.has(reason));

/** Returns the chains of the running handler, if its rules have them. */
const currentChains = (): PromiseChains | undefined =>
  isWatching && notesChains ? (chains ??= new PromiseChains()) : undefined;

/** Every way to chain to a promise reads its `then` at once, except `await`. */
const NOTED_THEN: PropertyDescriptor & ThisType<object> = {
  configurable: true,
  get() {
    const then = Reflect.get(Object.getPrototypeOf(this), 'then', this);
    return currentChains()?.follow(this, then) ?? then;
  },
  set(value: unknown) {
    Object.defineProperty(this, 'then', { value, writable: true, enumerable: true });
  },
};

function note(promise: Promise<unknown>, parent: Promise<unknown> | undefined): void {
  if (!isWatching) return;
  if (parent !== undefined) currentChains()?.noteChild(parent);
  if (isUnreplicated()) return;
  (created ??= []).push(promise);
  if (notesChains) Reflect.defineProperty(promise, 'then', NOTED_THEN);
  own?.note(parent !== undefined, note);
}

/** The hook stays if `ownsThread` is true. On an application's thread, it would slow every promise. */
export function beginPromiseWatch(promises: OwnPromises, ownsThread: boolean, rules: number): void {
  isWatching = true;
  own = promises;
  promises.begin(rules);
  countsRejections = rules < OWN_PROMISES_FROM;
  notesChains = countsRejections && rules >= UNHANDLED_REJECTIONS_FROM;
  if (notesChains || removeHook === undefined) installHooks(ownsThread);
}

function installHooks(ownsThread: boolean): void {
  if (notesChains) restoreForwarders ??= followForwarders(currentChains);
  if (removeHook !== undefined) return;
  removeHook = promiseHooks.onInit(note) as () => void;
  keepsHook = ownsThread;
}

export function endPromiseWatch(): void {
  isWatching = false;
  created = undefined;
  chains = undefined;
  verdicts = undefined;
  own?.end();
  own = undefined;
  if (!keepsHook) removeHooks();
}

function removeHooks(): void {
  removeHook?.();
  restoreForwarders?.();
  removeHook = restoreForwarders = undefined;
}

export const hasCreatedPromises = (): boolean => created !== undefined;

/** Marks a promise as handled. Unlike `then`, `await` works if a library such as zone.js has replaced `Promise`. */
async function ignoreRejection(promise: Promise<unknown>): Promise<void> {
  try {
    await promise;
  } catch {
    // reason: the failed call has reported it.
  }
}

/** Returns the error of a call that has thrown. A promise of its own comes first, because it often causes the exception. */
export function failureOf(thrown: unknown): unknown {
  const failure = own?.failure;
  if (failure === undefined || failure === thrown) return thrown;
  isWatching = false;
  // An unhandled rejection would report the failure again, which ends an application's thread.
  for (const promise of created ?? []) void ignoreRejection(promise);
  return failure;
}

/** Throws if the promises that were created since `beginPromiseWatch` fail a call that has returned `result`. */
export function throwForPromises(result: unknown, isVerdict: (reason: unknown) => boolean): void {
  if (own?.failure !== undefined) throw failureOf(undefined);
  // A promise as the result is a mistake with a message of its own.
  if (countsRejections && !isPromise(result)) throwRejection(isVerdict);
}

/** Throws the reason of the first rejection that counts. */
function throwRejection(isVerdict: (reason: unknown) => boolean): void {
  isWatching = false;
  const rejected = created?.filter(isRejected) ?? [];
  if (rejected.length === 0) return;
  const watched = new Set(created);
  for (const [at, reason] of reasonsOf(rejected).entries())
    if (chains?.isCaught(rejected[at], watched) !== true || isVerdict(reason) || isNoted(reason)) {
      // The call reports the failure. The end of its chain would report it again, which ends an application's thread.
      for (const promise of watched) void Promise.prototype.then.call(promise, undefined, () => {});
      throw reason;
    }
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
