/**
 * Restarts a cluster with one key twice on a file system that is nearly full, and then with no free byte. It prints the
 * values that it reads, and the last start's error.
 */
import { appendFileSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { kv, openCluster } from '../../../src/index.ts';

/**
 * Less than one first segment, of which a start needs three. Each run leaves its records behind, and a slow one writes
 * more of them.
 */
const FREE_BYTES = 1_000_000;

const [root, durability] = process.argv.slice(2) as [string, 'buffered' | 'fs'];
const options = { directory: join(root, 'data'), shards: 1, durability };
const freeBytes = (): number => statfsSync(root).bavail * statfsSync(root).bsize;
const values: unknown[] = [];
for (let start = 0; start < 3; start++) {
  await using cluster = await openCluster(options);
  if (start > 0) values.push((await kv(cluster).get('key', { timeout: 60_000 }))?.value);
  await kv(cluster).put('key', `start ${start}`, { timeout: 60_000 });
  appendFileSync(join(root, 'ballast'), new Uint8Array(Math.max(0, freeBytes() - FREE_BYTES)));
}
appendFileSync(join(root, 'ballast'), new Uint8Array(freeBytes()));
values.push(await openCluster(options).catch((error) => error.code));
console.log(JSON.stringify(values));
