/** The in-memory test cluster, whose log time a test can advance. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/store/open.ts';
import { lock } from '../../../src/store/recipes/lock.ts';
import { openTestCluster } from '../../../src/testing/test-cluster.ts';
import { codeOf } from '../../support/code-of.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';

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
  assert.match(
    await cluster.advance(1.5).then(String, String),
    'advance needs a whole, non-negative number of milliseconds, not 1.5',
  );
});

test("the store keeps the real time if a test fakes its thread's date", async () => {
  const { now } = Date;
  const expiresAt = now() + 3_600_000;
  await using cluster = await openTestCluster();
  const store = kv(cluster);
  await store.put('key', 'x', { expiresAt });
  try {
    for (const faked of [0, expiresAt + 3_600_000]) {
      Date.now = () => faked;
      await store.put('other', 'x', { ttlMs: 60_000 });
      assert.is(await store.count(''), 2);
    }
  } finally {
    Date.now = now;
  }
});

test('advancing time also works with a user machine', async () => {
  await using cluster = await openTestCluster({
    machine: new URL('../examples/ledger.js', import.meta.url),
  });
  await kv(cluster).put('a', 'x', { ttlMs: 1000 });
  await cluster.advance(1000);
  assert.is(await kv(cluster).get('a'), undefined);
});

const JOBS = `init: () => ({ jobs: [2, 1] }), apply() {},
  query: (state, query) => (query === 'top' ? state : structuredClone(state)).jobs.sort()[0]`;

for (const version of ['version: 1,', ''])
  test(`a query that changes the state fails, and is named, ${version ? 'with' : 'without'} a version`, async () => {
    using modules = new MachineModules();
    await using cluster = await openTestCluster<UntypedMachine>({ machine: modules.define(`${version} ${JOBS}`) });
    assert.is(await cluster.read('jobs', 'copy'), 1);
    const outcome = await cluster.read('jobs', 'top').catch((error: Error) => error.message);
    assert.match(String(outcome), "query changed the state when it answered 'top'");
  });

test.run();
