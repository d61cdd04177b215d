/**
 * Handles a change of the cluster's shard count while a handle or client is open. A call for one key is sent again to the
 * key's new shard, and a call that visits every shard starts over.
 */

import type { CallOptions } from '../api/options.ts';
import { type Routing, shardOf } from '../api/routing.ts';
import { SynodError } from '../base/errors.ts';
import { plural } from '../base/plural.ts';
import { isPromise } from '../base/promises.ts';
import { type CommandCursor, commandCursor } from '../wire/kv/cursor.ts';
import { CHECK_REVISION, KV_ATOMIC, KV_PUTS, SIDECAR_PREFIX_BYTES } from '../wire/kv/layout.ts';
import { isRequest } from '../wire/kv/request.ts';
import { RESERVED_PARKED } from '../wire/kv/reserved-kinds.ts';
import { startsWithMark } from '../wire/kv/sidecar-mark.ts';
import { keyOfKvCommand } from '../wire/kv/single-key.ts';
import { parseRecipeKey, routeOfStoredKey, TURN_RECIPE } from './keyspace.ts';
import { PARKED_PREFIX_BYTES, reservedKind } from './reserved-kind.ts';

/**
 * True if a kv command or query that was built before the shard count changed can be sent unchanged to the new shard of
 * `route`. That is the case only if every key that it names is in that shard.
 */
export function canReroute(payload: Uint8Array, route: string, routing: Routing): boolean {
  return commandCursor.walk(payload, 0, payload.length, (cursor) => {
    try {
      return staysInShard(cursor, route, routing);
    } catch {
      // No shard can be computed for one of the payload's keys, so the payload cannot be sent to a new shard.
      return false;
    }
  });
}

function staysInShard(cursor: CommandCursor, route: string, routing: Routing): boolean {
  const shard = shardOf(route, routing);
  if (cursor.isInRun || !cursor.nextCommand()) return true;
  const { bytes, op } = cursor;
  if (op === KV_PUTS) return false;
  if (op !== KV_ATOMIC) return shardOf(keyOfKvCommand(bytes.subarray(cursor.at)) ?? route, routing) === shard;
  while (cursor.nextItem()) {
    const key = bytes.subarray(cursor.keyAt, cursor.keyAt + cursor.keyLength);
    // The check of a turn affects only fairness, so it may miss its shard (key-turn.ts).
    const isTurnCheck = cursor.kind === CHECK_REVISION && parseRecipeKey(key)?.recipe === TURN_RECIPE;
    if (!isTurnCheck && shardOf(routeOf(key) ?? route, routing) !== shard) return false;
  }
  return true;
}

/** Throws ERR_SYNOD_CROSS_SHARD unless `canReroute` is true. */
export function checkReroute(payload: Uint8Array, route: string, routing: Routing): void {
  if (canReroute(payload, route, routing)) return;
  throw new SynodError(
    'ERR_SYNOD_CROSS_SHARD',
    `The cluster now has ${plural(routing.shards, 'shard')}, and the keys of this call are no longer in one. Nothing was done; call again.`,
  );
}

/** Returns the kv command or query in a payload, or undefined if the payload is for the user's machine. */
export function kvPart(bytes: Uint8Array, { isKvBeside }: Routing): Uint8Array | undefined {
  if (isKvBeside !== true) return bytes;
  return startsWithMark(bytes) && !isRequest(bytes) ? bytes.subarray(SIDECAR_PREFIX_BYTES) : undefined;
}

/**
 * Returns the routing key of a stored key. Returns undefined for internal records that may exist in any shard, such as
 * lease records.
 */
function routeOf(key: Uint8Array): string | undefined {
  const kind = reservedKind(key);
  if (kind === RESERVED_PARKED) return routeOf(key.subarray(PARKED_PREFIX_BYTES));
  return kind >= 0 || key.length === 0 ? undefined : routeOfStoredKey(key);
}

interface Routed {
  readonly routing: Routing | Promise<Routing>;
}

/**
 * True if the shard count has changed since `routing` was obtained, according to the host's current key-to-shard
 * mapping.
 */
export function isRerouted(host: Routed, routing: Routing): boolean {
  const now = host.routing;
  if (!isPromise(now)) return now.shards !== routing.shards;
  // The client is still fetching the routing, so no reply so far can have come from a new shard layout. If the fetch
  // fails, the next call reports the error.
  now.catch(() => {});
  return false;
}

/** Runs `work`, which visits every shard, and repeats it if the shard count changed meanwhile. */
export async function onEveryShard<Result>(
  calls: { host: Routed; routing(options?: CallOptions): Routing | Promise<Routing> },
  work: (routing: Routing) => Promise<Result>,
  options?: CallOptions,
): Promise<Result> {
  const { host } = calls;
  for (;;) {
    const routing = await calls.routing(options);
    try {
      const result = await work(routing);
      if (!isRerouted(host, routing)) return result;
    } catch (error) {
      if (!isRerouted(host, routing)) throw error;
    }
  }
}
