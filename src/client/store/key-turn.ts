/**
 * Keeps handles that compete for one key from starving each other. The handle at the leader has the shortest path from
 * a read to its write, so it would otherwise win every race. A handle that keeps losing claims the key's turn, which is
 * a reserved key with a short time to live. The contended writes of other handles are conditional on its absence.
 *
 * A turn affects only fairness. Each write still has the condition that makes it safe.
 */
import { groupOfKey, HASH_RANGE, keysOfShards, type Routing } from '../../api/routing.ts';
import { StagingBuffer } from '../../api/staging-buffer.ts';
import { type Item, item } from '../../machine/kv/protocol/encode.ts';
import { CHECK_REVISION } from '../../machine/kv/protocol/layout.ts';
import { KV_CONFLICT, KV_OK } from '../../machine/kv/protocol/single-key.ts';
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

/**
 * Returns a check that fails while any handle has the turn of the key with this route. Its key is valid until the next
 * call. The handle's routing must be known.
 */
export function turnIsFree(calls: KvCalls, route: string): Item {
  staging.begin();
  // A recipe's key is routed by the text before the zero byte, so a route that cannot stand there needs a substitute.
  const isUsable = route.length <= NAME_CHARACTERS_MAX && !route.includes('\0');
  let end = staging.write(PREFIX, 0);
  end += staging.write(isUsable ? route : keysOfShards(calls.knownRouting as Routing)[calls.shardOf(route)], end);
  end += staging.write(isUsable ? '\0' : `\0#${groupOfKey(route, HASH_RANGE)}`, end);
  return itemOf(CHECK_REVISION, staging.view(end));
}

export class KeyTurn {
  readonly #calls: KvCalls;
  readonly #route: string;
  /** The key of this handle's claim. */
  #key: Uint8Array = NOTHING;
  /** The revision of this handle's claim, or 0 if it has none. */
  #revision = 0;
  #claimedAtMs = 0;

  /** `route` is the routing key of the contended key. The handle's routing must be known before the turn is used. */
  constructor(calls: KvCalls, route: string) {
    this.#calls = calls;
    this.#route = route;
  }

  get isHeld(): boolean {
    return this.#revision !== 0;
  }

  get heldMs(): number {
    return this.isHeld ? performance.now() - this.#claimedAtMs : 0;
  }

  /**
   * Waits until this handle has the turn. If a claim fails with an error, as it does in a full store, the call goes on
   * without the turn, and its next step reports any error that concerns it.
   */
  async claim(attempts: Attempts): Promise<void> {
    const key = turnIsFree(this.#calls, this.#route).key.slice();
    const command = { checks: [item.revision(key, 0)], operations: [item.put(key, NOTHING, TURN_MS)] };
    while (!this.isHeld) {
      const answer = await attempts.wait((step) => this.#calls.atomic(this.#route, command, step)).catch(() => {});
      if (answer?.status === KV_OK) {
        this.#key = key;
        this.#revision = answer.revision;
        this.#claimedAtMs = performance.now();
      }
      if (answer?.status !== KV_CONFLICT) return;
      await attempts.backOff(2);
    }
  }

  /** The deletion is ordered before the handle's later writes. If it fails, the turn expires. */
  release(): void {
    if (!this.isHeld) return;
    const key = this.#key;
    const command = { checks: [item.revision(key, this.#revision)], operations: [item.delete(key)] };
    this.#revision = 0;
    this.#calls.atomic(this.#route, command, { timeout: TURN_MS }).catch(() => {});
  }
}
