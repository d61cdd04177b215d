/**
 * Fills and clears a store once for each value size, and prints the peak resident memory in bytes. It runs in a process
 * of its own: `recipes-memory.js DIRECTORY FILL_BYTES SIZE...`.
 */
import { bytes, kv, openCluster } from '../../../src/index.ts';
import { peakResidentBytes } from '../../harness/peak-memory.ts';

const BATCH_BYTES = 1 << 20;
const BATCH_KEYS_MAX = 1000;

const [directory, fillBytes, ...sizes] = process.argv.slice(2);
const cluster = await openCluster({ directory, replicas: 1, shards: 1 });
const store = kv(cluster, { codec: bytes });
for (const size of sizes.map(Number)) {
  const value = new Uint8Array(size).fill(7);
  const batch = Math.min(BATCH_KEYS_MAX, Math.floor(BATCH_BYTES / size));
  const count = Math.floor(Number(fillBytes) / size);
  for (let at = 0; at < count; at += batch)
    await store.putMany(Array.from({ length: Math.min(batch, count - at) }, (_, i) => [`k/${at + i}`, value] as const));
  await store.clear('k/');
}
console.log(peakResidentBytes());
await cluster.close();
