/**
 * Fills a small file system with the log of a cluster that takes no snapshots, and opens it again with default settings.
 * It then writes twice the volume's size. It prints one line of JSON.
 */
import { statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { kv, openCluster, type SynodError } from '../../../src/index.ts';

const VALUE = 'x'.repeat(100_000);
const KEYS = Array.from({ length: 8 }, (_, key) => `key-${key}`);
const FREE_BYTES = 15 * 2 ** 20;
const ROUNDS = 200;

const [root, durability] = process.argv.slice(2) as [string, 'buffered' | 'fs'];
const options = { directory: join(root, 'data'), durability, spinUs: 0, closeTimeoutMs: 0 };

let cluster = await openCluster({ ...options, snapshotLogBytes: 0 });
await kv(cluster).put('first', 'kept');
for (let isFilled = false; !isFilled;) {
  const code = await overwrite(2000);
  const fullReplicas = new Set(
    cluster
      .status()
      .workers.filter(({ log }) => log === 'full')
      .map(({ replica }) => replica),
  );
  // If the leader got the last segment, only its followers are full, and writes time out for lack of a majority.
  isFilled = code === 'ERR_SYNOD_DISK_FULL' || (code === 'ERR_SYNOD_TIMEOUT' && fullReplicas.size >= 2);
}
await cluster.close();
// A segment would fit into the space that remains, and leave too little for the snapshots.
const { bavail, bsize } = statfsSync(root);
writeFileSync(join(root, 'ballast'), new Uint8Array(Math.max(0, bavail * bsize - FREE_BYTES)));

cluster = await openCluster(options);
// The first writes may be refused while the snapshots that free the disk are written.
for (let done = 0; done < 50;) if ((await overwrite(2000)) === undefined) done += 1;
const errors = new Set<string | undefined>();
for (let round = 0; round < ROUNDS; round++) errors.add(await overwrite(30_000));
errors.delete(undefined);
const kept = (await kv(cluster).get('first'))?.value;
await cluster.close();
console.log(JSON.stringify({ kept, errors: [...errors] }));

/** Returns the code of the first error, if a write failed. */
function overwrite(timeout: number): Promise<string | undefined> {
  return Promise.all(KEYS.map((key) => cluster.propose(key, kv.put(key, VALUE), { timeout }))).then(
    () => undefined,
    (error: SynodError) => new Promise((resolve) => setImmediate(resolve, error.code)),
  );
}
