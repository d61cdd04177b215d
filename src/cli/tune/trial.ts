/** One trial of `synod tune`: it runs a cluster with the given settings and load in a scratch directory. */
import { rm } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import { groupOfKey } from '../../api/routing.ts';
import { Histogram } from '../../base/histogram.ts';
import { type Cluster, type ClusterOptions, openCluster } from '../../index.ts';
import { EncodedCommands } from '../load/command-table.ts';
import { awaitAnswers, drive, makeClients, refusedBy } from '../load/drive.ts';
import type { Tuning } from './search.ts';

export interface Load {
  replicas: number;
  /** The size of a command in bytes. */
  payload: number;
  keys: number;
  /** The number of commands in flight, over all shards. */
  inFlight: number;
  durability: NonNullable<ClusterOptions['durability']>;
}

export interface Measured {
  perSecond: number;
  p50Ms: number;
  p99Ms: number;
  /** The size of the state per key, or null if it was not measured or the snapshots took too long. */
  bytesPerKey: number | null;
  device: string;
  durable: boolean;
}

/**
 * The length of the warm-up, as a fraction of the measured time. It lets V8 optimize the hot functions before measuring
 * starts.
 */
const WARM_SHARE = 0.25;
const LANE_BYTES = 1 << 22;
const US_PER_MS = 1000;
const SNAPSHOT_MS_MAX = 5000;
const POLL_MS = 20;

/**
 * Runs a cluster under load and measures it for `ms` milliseconds. If `measureState` is set, the result includes
 * `bytesPerKey`.
 */
export async function runTrial(
  { shards, ...tuning }: Tuning,
  load: Load,
  directory: string,
  ms: number,
  measureState = false,
): Promise<Measured> {
  const { replicas, payload, keys, inFlight, durability } = load;
  const tables = EncodedCommands.perShard(keys, shards, payload, 1, (key) => groupOfKey(key, shards));
  const place = durability === 'memory' ? {} : { directory };
  const cluster = await openCluster({ ...place, ...tuning, shards, replicas, durability, laneBytes: LANE_BYTES });
  try {
    const latency = new Histogram();
    const clients = makeClients(cluster, tables, inFlight, latency);
    await awaitAnswers(clients);
    await drive(clients, ms * WARM_SHARE);
    latency.reset();
    const start = performance.now();
    const refused = refusedBy(clients);
    const done = (await drive(clients, ms)) - (refusedBy(clients) - refused);
    const seconds = (performance.now() - start) / 1000;
    const [worker] = cluster.status().workers;
    return {
      perSecond: done / seconds,
      p50Ms: latency.quantile(0.5) / US_PER_MS,
      p99Ms: latency.quantile(0.99) / US_PER_MS,
      bytesPerKey: measureState && durability !== 'memory' ? await stateBytes(cluster, keys) : null,
      device: worker?.device ?? 'unknown',
      durable: worker?.durable ?? false,
    };
  } finally {
    await cluster.close();
    await rm(directory, { recursive: true, force: true });
  }
}

/** Estimates the memory per key from the size of the snapshots. */
async function stateBytes(cluster: Cluster, keys: number): Promise<number | null> {
  const sizes = (): number[] => cluster.status().shards.map(({ replicas }) => replicas[0]?.snapshot.bytes ?? 0);
  for (const { shard } of cluster.status().shards) cluster.snapshot(shard);
  const end = performance.now() + SNAPSHOT_MS_MAX;
  while (sizes().includes(0)) {
    if (performance.now() > end) return null;
    await pause(POLL_MS);
  }
  return sizes().reduce((sum, bytes) => sum + bytes, 0) / keys;
}
