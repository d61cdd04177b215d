/**
 * The routing keys that one transaction has visited, in the order of their first visits. While a nested call runs, it also
 * logs how to undo each write, so that a throw discards exactly the writes of that call.
 */

import { binaryText } from '../../base/binary-text.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { type Content, RouteWrites, type Write } from './route-writes.ts';

/** Up to this many routing keys are searched linearly. With more, a `Map` is built. */
const SEARCHED_ROUTES_MAX = 16;
/** The objects of this many routing keys are kept for the next transaction. */
const KEPT_ROUTES_MAX = 128;

export class RouteTable {
  /** The first `count` belong to the transaction. */
  readonly routes = [new RouteWrites()];
  count = 1;
  #index: Map<string, RouteWrites> | undefined = undefined;
  /** The route of each logged write, and a copy of the pending write that it has replaced, if any. */
  readonly #written: RouteWrites[] = [];
  readonly #replaced: (Write | undefined)[] = [];
  #logged = 0;
  /** The number of savepoints that are open. */
  #depth = 0;

  get keys(): string[] {
    return this.routes.slice(0, this.count).map(({ bytes, at, length }) => readUtf8(bytes, at, at + length));
  }

  /** Begins a transaction, whose writes must have been cleared. Returns the route for its first key. */
  begin(): RouteWrites {
    if (this.count > KEPT_ROUTES_MAX) this.routes.length = KEPT_ROUTES_MAX;
    this.count = 1;
    this.#index = undefined;
    this.#depth = 0;
    return this.routes[0];
  }

  /** Returns the route of the key `bytes[from, to)`. The caller must set the key, because the route may be new. */
  routeOf(bytes: Uint8Array, from: number, to: number): RouteWrites {
    const { routes, count } = this;
    if (count <= SEARCHED_ROUTES_MAX) {
      for (let i = 0; i < count; i++) if (routes[i].hasKey(bytes, from, to)) return routes[i];
      return this.#add();
    }
    this.#index ??= new Map(routes.slice(0, count).map((route) => [idOfRoute(route), route]));
    const id = binaryText(bytes, from, to);
    let route = this.#index.get(id);
    if (route === undefined) this.#index.set(id, (route = this.#add()));
    return route;
  }

  #add(): RouteWrites {
    if (this.count === this.routes.length) this.routes.push(new RouteWrites());
    return this.routes[this.count++];
  }

  /** Forgets the newest route if it is `route` and has no writes, so that reading many keys takes no memory. */
  dropIfUnused(route: RouteWrites): void {
    if (route.count > 0 || this.count === 1 || route !== this.routes[this.count - 1]) return;
    route.clear(false);
    this.count -= 1;
    if (this.count <= SEARCHED_ROUTES_MAX) this.#index = undefined;
    this.#index?.delete(idOfRoute(route));
  }

  write(route: RouteWrites, name: string, value: Content | undefined, ttlMs: number, entry: number): void {
    if (this.#depth > 0) {
      const pending = route.find(name);
      this.#written[this.#logged] = route;
      this.#replaced[this.#logged++] = pending && { ...pending };
    }
    route.set(name, value, ttlMs, entry);
  }

  /** Opens a savepoint, which `release` must close. */
  savepoint(): number {
    this.#depth += 1;
    return this.#logged;
  }

  /** Discards the writes since a savepoint. */
  rollBack(savepoint: number): void {
    while (this.#logged > savepoint) {
      const route = this.#written[--this.#logged];
      const replaced = this.#replaced[this.#logged];
      if (replaced === undefined) route.removeNewest();
      else route.restore(replaced);
    }
  }

  /** Closes the newest savepoint. An outer one can still discard its writes. */
  release(): void {
    this.#depth -= 1;
    if (this.#depth === 0) this.#logged = 0;
    if (this.#logged === 0 && this.#written.length > KEPT_ROUTES_MAX) this.#written.length = this.#replaced.length = 0;
  }

  /** Drops all pending writes. `recycles` is true if the values are spare arrays. */
  clear(recycles: boolean): void {
    for (let i = 0; i < this.count; i++) this.routes[i].clear(recycles);
  }
}

const idOfRoute = ({ bytes, at, length }: RouteWrites): string => binaryText(bytes, at, at + length);
