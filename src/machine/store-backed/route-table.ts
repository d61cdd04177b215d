/**
 * The routing keys that one transaction has visited, in the order of their first visits. While a nested call runs, it also
 * logs how to undo each write, so that a throw discards exactly the writes of that call. It charges what it holds
 * to the command's budget.
 */

import { binaryText } from '../../base/binary-text.ts';
import { readUtf8 } from '../../base/utf8.ts';
import type { Savepoints } from '../definition/timer-changes.ts';
import { commandBudget, ROUTE_COST, WRITE_COST } from '../environment/command-budget.ts';
import { type Content, RouteWrites, type Write } from './route-writes.ts';

/** Up to this many routing keys are searched linearly. With more, a `Map` is built. */
const SEARCHED_ROUTES_MAX = 16;
/** The objects of this many routing keys are kept for the next transaction. */
const KEPT_ROUTES_MAX = 128;

export class RouteTable implements Savepoints {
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
  /** Savepoints are numbered from 1 in each transaction. These have the number and the position of the open one at each depth. */
  readonly #numbers = [0];
  readonly #positions = [0];
  #opened = 0;

  get keys(): string[] {
    return this.routes.slice(0, this.count).map(({ bytes, at, length }) => readUtf8(bytes, at, at + length));
  }

  /** Begins a transaction, whose writes must have been cleared. Returns the route for its first key. */
  begin(): RouteWrites {
    if (this.count > KEPT_ROUTES_MAX) this.routes.length = KEPT_ROUTES_MAX;
    this.count = 1;
    this.#index = undefined;
    this.#depth = this.#opened = 0;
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
    commandBudget.adjust(ROUTE_COST);
    if (this.count === this.routes.length) this.routes.push(new RouteWrites());
    return this.routes[this.count++];
  }

  /** Forgets the newest route if it is `route` and has no writes, so that reading many keys takes no memory. */
  dropIfUnused(route: RouteWrites): void {
    if (route.count > 0 || this.count === 1 || route !== this.routes[this.count - 1]) return;
    route.clear(false);
    this.count -= 1;
    commandBudget.adjust(-ROUTE_COST);
    if (this.count <= SEARCHED_ROUTES_MAX) this.#index = undefined;
    this.#index?.delete(idOfRoute(route));
  }

  write(route: RouteWrites, name: string, value: Content | undefined, ttlMs: number, entry: number): void {
    commandBudget.charge(WRITE_COST, sizeOf(name, value));
    const pending = route.find(name);
    const savepoint = this.current;
    if (isNeededFor(savepoint, pending)) {
      this.#written[this.#logged] = route;
      this.#replaced[this.#logged++] = pending && { ...pending };
    } else if (pending !== undefined) refund(pending);
    route.set(pending, name, value, ttlMs, entry).savepoint = savepoint;
  }

  get current(): number {
    return this.#numbers[this.#depth];
  }

  countAround(savepoint: number): number {
    let depth = this.#depth;
    while (this.#numbers[depth] > savepoint) depth--;
    return depth;
  }

  /** Opens a savepoint, which `release` must close. Returns its position in the log. */
  savepoint(): number {
    this.#numbers[++this.#depth] = ++this.#opened;
    this.#positions[this.#depth] = this.#logged;
    return this.#logged;
  }

  /** Discards the writes since a savepoint. */
  rollBack(position: number): void {
    while (this.#logged > position) {
      const route = this.#written[--this.#logged];
      const replaced = this.#replaced[this.#logged];
      refund(replaced === undefined ? route.writes[route.count - 1] : (route.find(replaced.name) as Write));
      if (replaced === undefined) route.removeNewest();
      else route.restore(replaced);
    }
  }

  /** Closes the newest savepoint. The log keeps only what an outer one needs to discard its writes. */
  release(): void {
    const position = this.#positions[this.#depth];
    const outer = this.#numbers[--this.#depth];
    const end = this.#logged;
    this.#logged = position;
    for (let i = position; i < end; i++) {
      const replaced = this.#replaced[i];
      if (isNeededFor(outer, replaced)) {
        this.#written[this.#logged] = this.#written[i];
        this.#replaced[this.#logged++] = replaced;
      } else if (replaced !== undefined) refund(replaced);
    }
    if (this.#logged === 0 && this.#written.length > KEPT_ROUTES_MAX) this.#written.length = this.#replaced.length = 0;
  }

  /** Drops all pending writes. `recycles` is true if the values are spare arrays. */
  clear(recycles: boolean): void {
    for (let i = 0; i < this.count; i++) this.routes[i].clear(recycles);
  }
}

/** True if a savepoint must log the write that replaces `pending`. It logs only the first write of each name. */
const isNeededFor = (savepoint: number, pending: Write | undefined): boolean => (pending?.savepoint ?? 0) < savepoint;

/** An invalid name is refused only when the writes are encoded. */
const sizeOf = (name: string, value: Content | undefined): number =>
  (typeof name === 'string' ? name.length : 0) + (typeof value === 'object' ? value.length : 0);

const refund = ({ name, value }: Write): void => commandBudget.refund(WRITE_COST, sizeOf(name, value));

const idOfRoute = ({ bytes, at, length }: RouteWrites): string => binaryText(bytes, at, at + length);
