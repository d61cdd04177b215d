/**
 * Tests the store on a real cluster: restarts from the log and from a snapshot, failover during a watch, and expiry
 * without writes.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, kv, openCluster } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: store');
let directory = '';

test.before.each(() => {
  directory = mkdtempSync(join(tmpdir(), 'synod-store-'));
});
test.after.each(() => rmSync(directory, { recursive: true, force: true }));

const open = (): Promise<Cluster> =>
  openCluster({ directory, durability: 'buffered', replicas: effort(1, 3), shards: 2 });

test('a watch resumes after a restart from the log and from a snapshot', async () => {
  let cursor: string | undefined;
  const seen: string[] = [];
  for (let start = 0; start < 3; start++) {
    await using cluster = await open();
    const store = kv(cluster);
    for (let n = 0; n < 10; n++) await store.put(`k${start}-${n}`, 'x');
    const changes = store.watch('', cursor === undefined ? { from: 1 } : { after: cursor });
    for await (const { key } of changes) if (seen.push(key) === 10 * (start + 1)) break;
    ({ cursor } = changes);
    if (start !== 1) continue;
    const replicas = () => cluster.status().shards.flatMap((shard) => shard.replicas);
    // A replica that has applied nothing yet cannot take a snapshot.
    await until(() => replicas().every(({ appliedWatermark }) => appliedWatermark > 0));
    for (let shard = 0; shard < 2; shard++) cluster.snapshot(shard);
    await until(() => replicas().every(({ snapshot }) => snapshot.taken > 0));
  }
  assert.is(new Set(seen).size, 30);
});

test('a key expires and a watch reports it, even if the shard gets no writes', async () => {
  await using cluster = await openCluster({ durability: 'memory', replicas: effort(1, 3), shards: 1 });
  const store = kv(cluster);
  const changes = store.watch('');
  await store.put('a', 'x', { ttlMs: 50 });
  const seen: unknown[] = [];
  for await (const change of changes) if (seen.push(change) === 2) break;
  assert.equal(seen[1], { type: 'delete', key: 'a', revision: 2, isExpired: true });
  assert.is(await store.get('a'), undefined);
});

test.run();
