/**
 * Keeps handles that compete for one key from starving each other. The handle at the leader has the shortest path from
 * a read to its write, so it would otherwise win every race. A handle that keeps losing claims the key's turn, which is
 * a reserved key with a short time to live. Updates and transactions are conditional on its absence, and plain writes ignore
 * it. A turn belongs to one attempt, and ends with it.
 *
 * A turn affects only fairness. Each write still has the condition that makes it safe.
 */

import { waitWithin } from '../api/deadline.ts';
import { groupOfKey, HASH_RANGE, keysOfShards, type Routing } from '../api/routing.ts';
import { StagingBuffer } from '../api/staging-buffer.ts';
import { type Item, item } from '../wire/kv/encode.ts';
import { CHECK_REVISION } from '../wire/kv/layout.ts';
import { KV_CONFLICT, KV_OK } from '../wire/kv/single-key.ts';
import type { Attempts } from './attempts.ts';
import { joinKey, RECIPES, TURN_RECIPE } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import { itemOf } from './operations.ts';

/** How long the turn of a handle that has died delays the others. */
export const TURN_MS = 500;
/** A handle claims the turn after this many lost races in a row. */
export const LOSSES_BEFORE_CLAIM = 2;
const NAME_CHARACTERS_MAX = 300;
const PREFIX = joinKey(RECIPES, `${TURN_RECIPE}\0`);
const NOTHING = new Uint8Array();
const staging = new StagingBuffer();

/** A recipe's key is routed by the text before the zero byte, so a route that cannot stand there needs a substitute. */
const isUsableName = (route: string): boolean => route.length <= NAME_CHARACTERS_MAX && !route.includes('\0');

/**
 * Returns a check that fails while any handle has the turn of the key with this route. Its key is valid until the next
 * call. The handle's routing must be known.
 */
export function turnIsFree(calls: KvCalls, route: string): Item {
  staging.begin();
  const isUsable = isUsableName(route);
  let end = staging.write(PREFIX, 0);
  end += staging.write(isUsable ? route : keysOfShards(calls.knownRouting as Routing)[calls.shardOf(route)], end);
  end += staging.write(isUsable ? '\0' : `\0#${groupOfKey(route, HASH_RANGE)}`, end);
  return itemOf(CHECK_REVISION, staging.view(end));
}

/** Like `turnIsFree`, but the check has its own copy of the key. */
export function copyOfTurnCheck(calls: KvCalls, route: string): Item {
  const key = isUsableName(route) ? joinKey(PREFIX, `${route}\0`) : turnIsFree(calls, route).key.slice();
  return itemOf(CHECK_REVISION, key);
}

/** The turns of some keys of one shard. They are claimed in one command, so two calls never wait for each other. */
export class KeyTurn {
  readonly #calls: KvCalls;
  readonly #attempts: Attempts;
  readonly #routes: readonly string[];
  readonly #checks: readonly Item[];
  /** The revision of the claim, or 0 if there is none. */
  #revision = 0;
  #ended: Promise<unknown> | undefined;

  /** `routes` are the routing keys of the contended keys. The handle's routing must be known. */
  constructor(calls: KvCalls, attempts: Attempts, routes: readonly string[]) {
    this.#calls = calls;
    this.#attempts = attempts;
    this.#routes = routes;
    this.#checks = routes.map((route) => copyOfTurnCheck(calls, route));
  }

  /** Undefined unless the call has the turn. */
  get heldRoutes(): readonly string[] | undefined {
    return this.#revision === 0 ? undefined : this.#routes;
  }

  /**
   * Waits until the call has the turn. If a claim fails with an error, as it does in a full store, the call goes on
   * without the turn, and its next step reports any error that concerns it.
   */
  async claim(): Promise<void> {
    const checks = this.#checks;
    const command = { checks, operations: checks.map(({ key }) => item.put(key, NOTHING, TURN_MS)) };
    for (;;) {
      const claimed = this.#calls.atomic(this.#routes[0], command).then(
        ({ status, revision }) => {
          if (status === KV_OK) this.#revision = revision;
          return status;
        },
        () => {},
      );
      await this.#attempts.waitFor(claimed).catch((error) => {
        void claimed.then(() => this.end());
        throw error;
      });
      if ((await claimed) !== KV_CONFLICT) return;
      await this.#attempts.backOff(2);
    }
  }

  /**
   * Deletes the turn, in order with the handle's other writes. If that fails, the turn expires. A call waits for the
   * result, which never rejects, because its caller may close the handle or exit next.
   */
  end(): Promise<unknown> | undefined {
    if (this.#revision === 0) return this.#ended;
    const checks = [item.revision(this.#checks[0].key, this.#revision)];
    const operations = this.#checks.map(({ key }) => item.delete(key));
    this.#revision = 0;
    const deleted = this.#calls.atomic(this.#routes[0], { checks, operations }, { timeout: TURN_MS });
    this.#ended = waitWithin(deleted, this.#attempts.limits).catch(() => {});
    return this.#ended;
  }
}
