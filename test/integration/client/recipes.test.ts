/** Tests the recipes on a real cluster while its leaders fail. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { lock, queue } from '../../../src/client/recipes/index.ts';
import { kv, openCluster } from '../../../src/index.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: recipes');

test('a lock protects a counter, and every job is done, while worker threads are terminated', async () => {
  await using cluster = await openCluster({ durability: 'memory', replicas: 3, shards: 1 });
  const store = kv(cluster);
  const tokens: number[] = [];
  const jobs = queue<number>(cluster, 'jobs');
  const done = new Set<number>();
  const controller = new AbortController();
  const working = jobs.process(async ({ value }) => void done.add(value), {
    signal: controller.signal,
    concurrency: 3,
  });
  await Promise.all(
    Array.from({ length: 12 }, async (_, n) => {
      await using held = await lock(cluster, 'counter');
      const before = Number((await store.get('counter'))?.value ?? 0);
      if (n === 4) cluster.terminateWorker(0, 0);
      await store.put('counter', String(before + 1), { held });
      tokens.push(held.token);
      await jobs.add(n);
    }),
  );
  assert.is((await store.get('counter'))?.value, '12');
  assert.equal(
    tokens,
    [...tokens].sort((a, b) => a - b),
  );
  await until(() => done.size === 12, 20_000);
  controller.abort();
  await working;
});

test.run();
