/**
 * Measures what a large state costs. It reads /proc, so it needs Linux.
 *
 *   budget        three `synod node` processes with 400 MiB each take new keys until they refuse, overwrite them
 *                 and restart
 *   written-1m    the bytes written to disk per byte of keys and values, while 100 keys change beside 1,000,000 others
 *   written-10m   the same beside 10,000,000
 */
import { readFileSync } from 'node:fs';
import { openClient } from '../../../src/client/index.ts';
import { type Cluster, kv, openCluster } from '../../../src/index.ts';
import { until } from '../../../test/support/until.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { CommandNodes } from '../../loads/command-nodes.ts';

const MIB = 2 ** 20;
const SHARDS = 4;
const CALLERS = 8;
const HOT_KEYS = 100;
/** The hot keys are written for this many snapshot intervals. */
const INTERVALS = 4;
const REWRITES = 3;

const keyOf = (index: number): string => `user:${String(index).padStart(11, '0')}`;
const rounded = (value: number): number => Number(value.toFixed(2));

export function growthCases(): BenchCase[] {
  const runs = {
    budget,
    'written-1m': (context: Context) => written(context, 1e6),
    'written-10m': (context: Context) => written(context, 1e7),
  };
  return process.platform === 'linux'
    ? Object.entries(runs).map(([name, run]) => ({ suite: 'growth', name, run }))
    : [];
}

function procField(pid: number, file: string, field: string): number {
  return Number(new RegExp(`^${field}:\\s*(\\d+)`, 'm').exec(readFileSync(`/proc/${pid}/${file}`, 'utf8'))?.[1]);
}

interface Load {
  count: number;
  /** The number of different keys. */
  span: number;
  valueBytes: number;
  batch: number;
}

/** Writes `count` values, or fewer if the state is full. */
async function write(store: ReturnType<typeof kv>, { count, span, valueBytes, batch }: Load): Promise<void> {
  const value = 'v'.repeat(valueBytes);
  let next = 0;
  const caller = async (): Promise<void> => {
    while (next < count) {
      await store
        .putMany(Array.from({ length: batch }, () => [keyOf(next++ % span), value] as const))
        .catch((error) => {
          if (error.code !== 'ERR_SYNOD_STATE_FULL') throw error;
          next = count;
        });
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
}

async function budget({ settings, scratch }: Context): Promise<Figures> {
  const budgetBytes = (settings.smoke ? 20 : 400) * MIB;
  const valueBytes = 4000;
  await using nodes = await CommandNodes.start(scratch(), SHARDS, { SYNOD_MEMORY_BYTES_MAX: `${budgetBytes}` });
  const peakMb = (index: number): number => Math.round(procField(nodes.pid(index), 'status', 'VmHWM') / 1024);
  await using client = openClient({ url: nodes.urls });
  const store = kv(client);
  const count = (2 * budgetBytes) / valueBytes;
  await write(store, { count, span: count, valueBytes, batch: 8 });
  const keys = await store.count('');
  if (keys >= count) throw new Error('No write was refused.');
  // Overwriting a nearly full state while snapshots are written needs the most memory.
  const kept = Math.floor(0.95 * keys);
  await Promise.all(Array.from({ length: keys + 100 - kept }, (_, index) => store.delete(keyOf(kept + index))));
  await write(store, { count: REWRITES * keys, span: kept, valueBytes, batch: 8 });
  const filledMb = Math.max(...[0, 1, 2].map(peakMb));
  const restartedMb: number[] = [];
  for (const index of [0, 1, 2]) {
    await nodes.stop(index);
    await nodes.start(index);
    restartedMb.push(peakMb(index));
  }
  const dataShare = rounded((keys * (valueBytes + keyOf(0).length)) / budgetBytes);
  return { keys, budgetMb: budgetBytes / MIB, dataShare, filledMb, restartedMb: Math.max(...restartedMb) };
}

/** Takes a snapshot of every shard, and returns their total size. */
async function snapshotAll(cluster: Cluster): Promise<number> {
  const replicas = () => cluster.status().shards.map(({ replicas }) => replicas[0]);
  const applied = replicas().map(({ appliedWatermark }) => appliedWatermark);
  for (let shard = 0; shard < SHARDS; shard++) cluster.snapshot(shard);
  await until(() => replicas().every(({ snapshot }, shard) => snapshot.watermark >= applied[shard]), 600_000);
  return replicas().reduce((sum, { snapshot }) => sum + snapshot.bytes, 0);
}

async function written({ settings, scratch }: Context, keysAsked: number): Promise<Figures> {
  const [keys, snapshotLogBytes] = settings.smoke ? [keysAsked / 1000, MIB] : [keysAsked, 256 * MIB];
  await using cluster = await openCluster({ directory: scratch(), replicas: 1, shards: SHARDS, snapshotLogBytes });
  await write(kv(cluster), { count: keys, span: keys, valueBytes: 64, batch: 250 });
  const snapshotBytes = await snapshotAll(cluster);
  const valueBytes = 1000;
  const entryBytes = valueBytes + keyOf(0).length;
  const count = Math.ceil((INTERVALS * Math.max(snapshotLogBytes, snapshotBytes)) / entryBytes);
  const before = procField(process.pid, 'io', 'write_bytes');
  await write(kv(cluster), { count, span: HOT_KEYS, valueBytes, batch: HOT_KEYS });
  const writtenPerByte = rounded((procField(process.pid, 'io', 'write_bytes') - before) / (count * entryBytes));
  const bytesPerKey = Math.round(cluster.status().memory.usedBytes / keys);
  return { keys, snapshotMb: Math.round(snapshotBytes / MIB), bytesPerKey, writtenPerByte };
}
