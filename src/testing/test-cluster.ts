/** A real cluster in memory for tests of programs: small, quick to open and close, and its time can be moved. */

import { type ByteHost, KvCalls, keysOfShards } from '../client/store/kv-calls.ts';
import type { ClusterOptions } from '../config/index.ts';
import type { Opened } from '../engine/calls/typed-handle.ts';
import type { Cluster } from '../engine/cluster.ts';
import { openCluster } from '../engine/open-cluster.ts';

export interface TimeMachine {
  /** Lets log time pass at once: times to live and leases run out, without sleeping. What is held is held by log time too: a holder learns of it as after a pause. */
  advance(ms: number): Promise<void>;
}

/** One replica and one shard, unless the options say more. */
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
  await Promise.all(Array.from({ length: routing.shards }, (_, shard) => cluster.advanceLogTime(shard, ms)));
  // A command that does nothing brings the new time to every replica; what is due goes before it.
  const calls = KvCalls.of(cluster as ByteHost);
  await Promise.all(keysOfShards(routing).map((key) => calls.atomic(key, { operations: [] })));
}
