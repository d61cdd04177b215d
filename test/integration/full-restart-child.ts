/** Restarts a cluster with one key twice, each time on a file system that is nearly full, and prints what it reads. */
import { appendFileSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { kv, openCluster } from '../../src/index.ts';

const FREE_BYTES = 200_000;

const [root, durability] = process.argv.slice(2) as [string, 'buffered' | 'fs'];
const values: unknown[] = [];
for (let start = 0; start < 3; start++) {
  await using cluster = await openCluster({ directory: join(root, 'data'), shards: 1, durability });
  if (start > 0) values.push((await kv(cluster).get('key', { timeout: 60_000 }))?.value);
  await kv(cluster).put('key', `start ${start}`, { timeout: 60_000 });
  const { bavail, bsize } = statfsSync(root);
  appendFileSync(join(root, 'ballast'), new Uint8Array(Math.max(0, bavail * bsize - FREE_BYTES)));
}
console.log(JSON.stringify(values));
