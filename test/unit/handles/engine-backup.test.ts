/** Tests that a backup uses snapshots taken after the call, or reports why there are none. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SNAPSHOT_FAILURES, SNAPSHOT_FIGURES } from '../../../src/rings/layout.ts';
import { collect, KvShard, openImageOf, snapshotOf } from '../../support/backup-kit.ts';
import { codeOf } from '../../support/error-codes.ts';
import { FakeCluster } from './fake-cluster.ts';

const test = suite('handles/engine: backup');

test('a backup requests a snapshot of every shard from every replica, and uses the first that is ready', () =>
  FakeCluster.run(async (fake) => {
    fake.openImage = async (replica, shard, from) => {
      assert.ok(from >= 1, 'a shard that nobody used is used now');
      if (replica === 0) return undefined;
      return openImageOf(snapshotOf(new KvShard({ key: `image ${shard} of ${replica}` }), shard, 5, 7), 5);
    };
    const text = Buffer.from(await collect(fake.cluster.backupParts())).toString();
    assert.match(text, /^\{"synod":"backup".*"clusterId":7,"shards":2,"routesByTag":true,"machine":"kv"/);
    assert.match(text, /image 0 of 1.*\n\{"shard":1,"slot":5,"bytes":\d+\} \w+\n.*image 1 of 1/s);
    const asked = fake.posted.filter(({ message }) => message.kind === 'snapshot');
    assert.is(asked.length, 6);
  }, 2));

test('a backup fails with the reason if no replica can take a snapshot', () =>
  FakeCluster.run(async (fake) => {
    const parts = fake.cluster.backupParts();
    await parts.next();
    const figures = new Float64Array(SNAPSHOT_FIGURES);
    figures[SNAPSHOT_FAILURES] = 1;
    for (const { status } of fake.groups[0].replicas) {
      status.setSnapshots(figures);
      status.setSnapshotFailure('ENOSPC: no space left on device');
    }
    assert.is(await codeOf(parts.next()), 'ERR_SYNOD_DISK_FULL');
  }));

test('a closed handle rejects a backup', () =>
  FakeCluster.run(async ({ cluster }) => {
    await cluster.close();
    assert.is(await codeOf(cluster.backupParts().next()), 'ERR_SYNOD_CLOSED');
  }));

test.run();
