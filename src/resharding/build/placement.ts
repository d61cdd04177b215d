/**
 * Decides which new shard receives a key when N shards become M. A key with hash h is in old shard h mod N, and belongs
 * in new shard h mod M. These two shard numbers are equal modulo gcd(N, M). So even if a record's hash is unknown, the
 * record only has to be copied to the new shards that match its old shard modulo gcd(N, M).
 */

import { HASH_RANGE, hashOfAsciiKey, type Routing, shardOf, tagOf } from '../../api/routing.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { routeOfStoredKey } from '../../store/keyspace.ts';
import { PARKED_PREFIX_BYTES, reservedKind } from '../../store/reserved-kind.ts';
import { PURGES } from '../../wire/kv/job-owners.ts';
import { tagOfLoggedId } from '../../wire/kv/logged-ids.ts';
import { hasPrefix, tagOfPartitionKey } from '../../wire/kv/partition-format.ts';
import { CATCH_UP_KEY, readRoutedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_PARKED } from '../../wire/kv/reserved-kinds.ts';
import { StrayKeys } from '../refusals.ts';

export interface ReshardPlan {
  /** The old and the new shard count. */
  from: number;
  to: number;
  routesByTag: boolean;
}

/**
 * Returned instead of a shard number if a record's new shard cannot be determined. This applies to the kv machine's
 * internal idempotency, run and lease records, which are stored under a hash or a random id rather than under the key
 * that selected their shard.
 */
export const UNROUTED = -1;

const gcd = (a: number, b: number): number => (b === 0 ? a : gcd(b, a % b));

/** The conversions let V8 divide integers. A hash above 2^31 would otherwise take the much slower floating-point path. */
const remainder = (hash: number, count: number): number => ((hash >>> 0) % (count >>> 0)) | 0;

export class Placement {
  readonly plan: ReshardPlan;
  /**
   * The greatest common divisor of the two shard counts. A record of old shard i whose routing key is unknown is copied
   * to every new shard that is congruent to i modulo this number.
   */
  readonly classes: number;
  readonly isStoreBacked: boolean;
  readonly strays = new StrayKeys();
  readonly #hashing: Routing;
  /**
   * True if the new shard count divides the old count. All keys of old shard i then belong in new shard i modulo the
   * new count, so no key needs to be hashed.
   */
  readonly #mergesWhole: boolean;
  readonly #prefixIsRoute: boolean;

  constructor(plan: ReshardPlan, isStoreBacked: boolean) {
    this.plan = plan;
    this.isStoreBacked = isStoreBacked;
    this.classes = gcd(plan.from, plan.to);
    this.#hashing = { shards: HASH_RANGE, byTag: plan.routesByTag };
    this.#mergesWhole = plan.from % plan.to === 0;
    // A user machine that keeps its state in the kv store prefixes each stored key with `{routing key}`. That prefix
    // determines the key's shard even in an older cluster, which otherwise ignores hash tags.
    this.#prefixIsRoute = isStoreBacked && !plan.routesByTag;
  }

  /** Returns the new shard of a routing key that is in old shard `source`. */
  ofRoute(source: number, route: string): number {
    if (this.#mergesWhole) return source % this.plan.to;
    const hash = this.#hash(route);
    if (hash % this.plan.from !== source) this.strays.add(source, () => route);
    return Math.max(0, hash) % this.plan.to;
  }

  /**
   * Returns the new shard of the kv key in `bytes[from, to)`, or UNROUTED for an internal record whose shard cannot be
   * derived from its key.
   */
  ofStoredKey(source: number, bytes: Uint8Array, from: number, to: number): number {
    const hash = this.#prefixIsRoute ? -1 : hashOfAsciiKey(bytes, from, to, this.plan.routesByTag);
    if (hash >= 0 && remainder(hash, this.plan.from) === source) return remainder(hash, this.plan.to);
    const key = bytes.subarray(from, to);
    const kind = reservedKind(key);
    if (kind === RESERVED_PARKED && key.length > PARKED_PREFIX_BYTES)
      return this.ofStoredKey(source, bytes, from + PARKED_PREFIX_BYTES, to);
    const tagOfId = tagOfLoggedId(key);
    if (tagOfId?.length === 0) return UNROUTED;
    const partition = tagOfId ?? tagOfPartitionKey(key);
    if (partition !== undefined) return this.ofRoute(source, textOfKey(partition));
    const timer = readRoutedKey(key);
    // A command that was sent as bytes has no routing key, and neither have its timers.
    if (timer?.route.length === 0) return source % this.plan.to;
    if (timer !== undefined) return this.ofRoute(source, textOfKey(timer.route));
    if (kind >= 0 || Buffer.compare(key, CATCH_UP_KEY) === 0 || hasPrefix(key, PURGES)) return UNROUTED;
    const route = routeOfStoredKey(key);
    const isMachineKey =
      this.#prefixIsRoute && route.startsWith('{') && this.#hash(tagOf(route)) % this.plan.from === source;
    return this.ofRoute(source, isMachineKey ? tagOf(route) : route);
  }

  /** Returns the new shard of an id's record. `hash` is that of its routing key's tag, or -1. */
  ofId(source: number, hash: number): number {
    const { from, to, routesByTag } = this.plan;
    return routesByTag && hash >= 0 && remainder(hash, from) === source ? remainder(hash, to) : UNROUTED;
  }

  /** Returns the hash of a routing key, or -1 if the string is not a valid key. */
  #hash(route: string): number {
    return route === '' || Buffer.byteLength(route) > KEY_BYTES_MAX ? -1 : shardOf(route, this.#hashing);
  }
}

export const textOfKey = (key: Uint8Array): string => readUtf8(key);
