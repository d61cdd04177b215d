/**
 * Resolves the host names of nodes. libuv runs only two lookups at a time for the whole process, and cannot cancel one.
 * A lookup per connection attempt would let one dead node's slow name delay all others, including the application's.
 *
 *   resolveName ─▶ NameCache: one lookup per name; the last answer meanwhile ─▶ LookupQueue: slow names take turns
 *
 * A node's other threads ask the thread that opened it (transport/connection/relayed-names.ts).
 */
import dns, { type LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';

/** The addresses of a name, or none and the code of the lookup's error. */
export interface Resolution {
  addresses: LookupAddress[];
  error?: string;
}

/** It never rejects. */
export type Resolve = (host: string) => Promise<Resolution>;

/** `problem` completes the sentence "The lookup of the name …". */
export type LookupListener = (host: string, problem: string) => void;

/** How long a caller waits for a fresh answer if there is an earlier one. The earlier address may no longer answer. */
export const FRESH_WAIT_MS = 250;
export const SLOW_LOOKUP_MS = 1000;

export class NameCache {
  readonly #lookUp: Resolve;
  readonly #last = new Map<string, Resolution>();
  /** The answer for the callers that arrive while a lookup is in flight. It may settle before that lookup. */
  readonly #inFlight = new Map<string, Promise<Resolution>>();

  constructor(lookUp: Resolve) {
    this.#lookUp = lookUp;
  }

  /** Only a name's first lookup is awaited in full. If a later one is slow, this returns the previous answer. */
  readonly resolve: Resolve = (host) => {
    const answer = this.#inFlight.get(host) ?? this.#refresh(host);
    this.#inFlight.set(host, answer);
    return answer;
  };

  #refresh(host: string): Promise<Resolution> {
    const last = this.#last.get(host);
    return new Promise((resolve) => {
      const timer = last && setTimeout(resolve, FRESH_WAIT_MS, last);
      void this.#lookUp(host).then((found) => {
        clearTimeout(timer);
        // A failing name server says nothing about the address. That of a deleted name may soon be another host's.
        const isOutage = found.error !== undefined && found.error !== 'ENOTFOUND';
        const answer = isOutage && last !== undefined && last.error === undefined ? last : found;
        this.#last.set(host, answer);
        this.#inFlight.delete(host);
        resolve(answer);
      });
    });
  }
}

/** Runs the lookups of names that were slow last time one after the other, so that they leave libuv room for others. */
export class LookupQueue {
  /** They are told of each lookup that is slow or fails. */
  readonly listeners = new Set<LookupListener>();
  readonly #lookUp: Resolve;
  readonly #slowNames = new Set<string>();
  #lastTurn: Promise<unknown> = Promise.resolve();

  constructor(lookUp: Resolve) {
    this.#lookUp = lookUp;
  }

  readonly lookUp: Resolve = (host) => {
    if (!this.#slowNames.has(host)) return this.#run(host);
    // The timer lets a process exit that has nothing left to do but these lookups.
    const turn = this.#lastTurn.then(() => new Promise<Resolution>((end) => this.#runSoon(host, end)));
    this.#lastTurn = turn;
    return turn;
  };

  #runSoon(host: string, end: (found: Promise<Resolution>) => void): void {
    setTimeout(() => end(this.#run(host)), 0).unref();
  }

  async #run(host: string): Promise<Resolution> {
    this.#slowNames.delete(host);
    const onSlow = (): void => {
      this.#slowNames.add(host);
      this.#report(host, `takes more than ${SLOW_LOOKUP_MS} ms`);
    };
    // The time passes in two steps, so that a thread that was blocked first reads the answer.
    let timer = setTimeout(() => {
      timer = setTimeout(onSlow, SLOW_LOOKUP_MS / 2).unref();
    }, SLOW_LOOKUP_MS / 2).unref();
    const found = await this.#lookUp(host);
    clearTimeout(timer);
    if (found.error !== undefined) this.#report(host, `failed with ${found.error}`);
    return found;
  }

  #report(host: string, problem: string): void {
    for (const listener of this.listeners) listener(host, problem);
  }
}

/** Asks the system for the addresses that `net.connect` would try. */
function askSystem(host: string): Promise<Resolution> {
  const hints = process.platform === 'win32' ? 0 : dns.ADDRCONFIG;
  return new Promise<LookupAddress[]>((resolve, reject) =>
    dns.lookup(host, { all: true, hints }, (error, addresses) => (error ? reject(error) : resolve(addresses))),
  ).then(
    (addresses) => (addresses.length > 0 ? { addresses } : { addresses, error: 'ENOTFOUND' }),
    (error: NodeJS.ErrnoException) => ({ addresses: [], error: error.code ?? 'EAI_FAIL' }),
  );
}

const queue = new LookupQueue(askSystem);

export const lookupListeners: Set<LookupListener> = queue.listeners;
export const resolveName: Resolve = new NameCache(queue.lookUp).resolve;

/** Returns a `lookup` option for sockets that takes its answers from `resolve`. */
export function socketLookup(resolve: Resolve = resolveName): LookupFunction {
  return (host, { all }, done) => {
    void resolve(host).then(({ addresses, error }) => {
      if (error !== undefined) done(Object.assign(new Error(`the lookup of ${host} failed`), { code: error }), []);
      else if (all === true) done(null, addresses);
      else done(null, addresses[0].address, addresses[0].family);
    });
  };
}
