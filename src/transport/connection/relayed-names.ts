/**
 * Resolves names for the transport worker by asking the application thread, whose probes look up the same names. The
 * worker has a cache of its own, so that it can reconnect while that thread is blocked.
 */
import { NameCache, type Resolution, type Resolve } from '../../api/net/name-lookup.ts';

/** Asks the application thread for the addresses of a member's host name. */
export interface LookupRequest {
  kind: 'lookup';
  host: string;
}

export interface LookupAnswer {
  kind: 'resolved';
  host: string;
  found: Resolution;
}

export class RelayedNames {
  readonly resolve: Resolve;
  readonly #waiting = new Map<string, (found: Resolution) => void>();

  /** `ask` must lead to a call of `onAnswer`. */
  constructor(ask: (request: LookupRequest) => void) {
    const relay: Resolve = (host) =>
      new Promise((resolve) => {
        this.#waiting.set(host, resolve);
        ask({ kind: 'lookup', host });
      });
    this.resolve = new NameCache(relay).resolve;
  }

  onAnswer({ host, found }: LookupAnswer): void {
    this.#waiting.get(host)?.(found);
    this.#waiting.delete(host);
  }
}
