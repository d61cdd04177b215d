/** The in-memory test cluster, whose log time a test can advance. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { lock } from '../../../src/client/recipes/lock.ts';
import { kv } from '../../../src/client/store/open.ts';
import { openTestCluster } from '../../../src/testing/test-cluster.ts';
import { codeOf } from '../../support/code-of.ts';

const test = suite('testing/test-cluster');

test('advancing time expires TTLs and leases without sleeping', async () => {
  await using cluster = await openTestCluster({ shards: 2 });
  const store = kv(cluster);
  for (const key of ['a', 'b', 'c', 'd']) await store.put(key, 'x', { ttlMs: 3_600_000 });
  await cluster.advance(3_590_000);
  assert.is(await store.count(''), 4);
  await cluster.advance(10_000);
  assert.is(await store.count(''), 0);
  const first = await lock(cluster, 'job');
  await cluster.advance(10_000);
  const second = await lock(cluster, 'job');
  assert.ok(second.token > first.token);
  await second.release();
  assert.is(await codeOf(cluster.advance(-1)), 'ERR_SYNOD_CONFIG');
});

test('advancing time also works with a user machine', async () => {
  await using cluster = await openTestCluster({
    machine: new URL('../examples/ledger.js', import.meta.url),
  });
  await kv(cluster).put('a', 'x', { ttlMs: 1000 });
  await cluster.advance(1000);
  assert.is(await kv(cluster).get('a'), undefined);
});

test.run();
