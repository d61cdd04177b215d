/**
 * Records where each promise of a handler would pass a rejection, because no callback runs before the handler has ended.
 * Only the rules of 0.14 need this.
 *
 *   a promise ─▶ `then` without a catch, `finally`, `all`, `race` ─▶ another promise
 *             ─▶ `catch`, `allSettled`, `any` ─▶ a function, which catches it
 *             ─▶ `await` or `return` in an async function ─▶ unknown, which counts as a catch
 */

type Then = Promise<unknown>['then'];

/** The promise or function that receives a rejection. */
interface Link {
  to: object;
}

/** V8 shows neither a `try` around an `await`, nor which promise is resolved with another. */
const UNKNOWN = (): void => {};

/**
 * True for the name of a function that this module puts between a program and a method of promises. Only a thread that has
 * applied the rules of 0.14 has them, so they must not count as callers. A bundler may append a number to a name.
 */
export const isFollower = (functionName: string): boolean => functionName.startsWith('synodFollow');

/** The chains of one handler. */
export class PromiseChains {
  readonly #links = new Map<object, Link[]>();
  /** The second argument of the latest `then` with two callbacks, which is how the forwarders call it. */
  lastCatch: object | undefined = undefined;
  #isInThen = false;

  link(from: object, to: object): Link {
    const link = { to };
    this.#links.getOrInsert(from, []).push(link);
    return link;
  }

  /** Outside a followed `then`, a new promise has a parent after `await`, or after a call of the original method. */
  noteChild(parent: object): void {
    if (!this.#isInThen) this.link(parent, UNKNOWN);
  }

  /** Returns a replacement for `then`. A promise that is resolved with this one reads `then` now, but calls it later. */
  follow(promise: object, then: Then): Then {
    const link = this.link(promise, UNKNOWN);
    const synodFollowChain: Then = (onFulfilled, onRejected) => {
      this.#isInThen = true;
      try {
        const next = then.call(promise, onFulfilled, onRejected);
        link.to = typeof onRejected === 'function' ? onRejected : next;
        if (onFulfilled && onRejected) this.lastCatch = onRejected;
        return next as never;
      } finally {
        this.#isInThen = false;
      }
    };
    // A library may keep the method, and call it again or on another promise.
    return function synodFollowThen(this: unknown, ...callbacks) {
      return (this === promise && link.to === UNKNOWN ? synodFollowChain : then).apply(this, callbacks) as never;
    };
  }

  /** True if a chain leaves the `watched` promises: to a function, to a library's promise, or into `unreplicated`. */
  isCaught(promise: object, watched: ReadonlySet<object>): boolean {
    const reached = new Set([promise]);
    for (const receiver of reached) {
      const links = this.#links.get(receiver);
      if (links === undefined && !watched.has(receiver)) return true;
      for (const { to } of links ?? []) reached.add(to);
    }
    return false;
  }
}

/** These give `then` a function that only passes the rejection on to their result. */
const FORWARDERS = [
  [Promise, 'all'],
  [Promise, 'race'],
  [Promise.prototype, 'finally'],
] as const;

/** Replaces the methods that forward a rejection, and returns a function that puts them back. */
export function followForwarders(current: () => PromiseChains | undefined): () => void {
  const originals = FORWARDERS.map(([target, name]) => Reflect.get(target, name));
  for (const [at, [target, name]] of FORWARDERS.entries())
    Reflect.set(target, name, function synodFollowForwarder(this: unknown, input: unknown): unknown {
      const chains = current();
      const before = chains?.lastCatch;
      const result = originals[at].call(this, input);
      if (chains?.lastCatch !== undefined && chains.lastCatch !== before) chains.link(chains.lastCatch, result);
      return result;
    });
  return () => {
    for (const [at, [target, name]] of FORWARDERS.entries()) Reflect.set(target, name, originals[at]);
  };
}
