/** A real in-memory cluster for application tests. It is quick to open and close, and its log time can be advanced. */

import { type ByteHost, KvCalls, keysOfShards } from '../client/store/kv-calls.ts';
import type { ClusterOptions } from '../config/index.ts';
import type { Opened } from '../engine/calls/typed-handle.ts';
import type { Cluster } from '../engine/cluster.ts';
import { openCluster } from '../engine/open-cluster.ts';
import { encodeAtomic, item } from '../machine/kv/protocol/encode.ts';

export interface TimeMachine {
  /**
   * Advances log time by `ms` milliseconds without sleeping, so that TTLs and leases expire. The holder of a lock or
   * lease notices this as it would after a long pause. A key with `expiresAt` expires if its date is at most `ms` away.
   */
  advance(ms: number): Promise<void>;
}

/**
 * Opens an in-memory cluster whose log time a test can advance.
 *
 * @param options Those of `openCluster`. The default is one replica and one shard, and `durability` is always 'memory'.
 * @example
 * await using cluster = await openTestCluster();
 * await kv(cluster).put('session', 'ann', { ttlMs: 60_000 });
 * await cluster.advance(60_000); // the key has expired
 */
export async function openTestCluster<M = unknown>(
  options: ClusterOptions = {},
): Promise<Opened<Cluster, M> & TimeMachine> {
  const cluster = await openCluster<M>({ replicas: 1, shards: 1, ...options, durability: 'memory' });
  const { inBytes = cluster } = cluster as { inBytes?: Cluster };
  const advance = (ms: number): Promise<void> => advanceAll(inBytes as Cluster, ms);
  return Object.assign(cluster as object, { advance }) as Opened<Cluster, M> & TimeMachine;
}

async function advanceAll(cluster: Cluster, ms: number): Promise<void> {
  const routing = await cluster.routing;
  const calls = KvCalls.of(cluster as ByteHost);
  // Sets one shard's wall clock to the real time. Advancing log time (the shard's replicated clock) also advances its
  // wall clock, so this function is called both before and after the advance. A shard below kv version 3 ignores the
  // command.
  const setCalendar = (key: string) => calls.propose(key, encodeAtomic([], [item.clock(Date.now())]));
  await Promise.all(keysOfShards(routing).map(setCalendar));
  await Promise.all(Array.from({ length: routing.shards }, (_, shard) => cluster.advanceLogTime(shard, ms)));
  // Send an empty transaction to each shard. It carries the advanced time to every replica, and keys whose time to live
  // has passed are deleted before it is applied.
  await Promise.all(keysOfShards(routing).map((key) => calls.atomic(key, { operations: [] })));
  await Promise.all(keysOfShards(routing).map(setCalendar));
}
