/** The benchmark's comparison with Redis is fair only if both backends do the same work. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DEFAULTS } from '../../../bench/harness/flags.ts';
import { missingRedis, startRedis } from '../../../bench/peers/redis.ts';
import { type Closers, closing, versionsOf } from '../../../bench/suites/calls/setup.ts';
import type { Backend } from '../../../bench/suites/workloads/backend.ts';
import { redisBackend } from '../../../bench/suites/workloads/redis-backend.ts';
import { synodBackend } from '../../../bench/suites/workloads/synod-backend.ts';
import { type Cluster, openCluster } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { until } from '../../support/until.ts';

const test = suite('bench workloads');

async function expectResults(backend: Backend): Promise<void> {
  const records = await backend.records();
  for (const key of ['user3', 'user1', 'user20', 'user4']) await records.insert(key, `0000000009${key}`);
  await records.write('user3', '0000000000x');
  await Promise.all([records.modify('user20'), records.modify('user20')]);
  assert.equal([await records.read('user3'), await records.read('user5')], ['0000000000x', undefined]);
  assert.equal(await records.scan('user2', 2), ['0000000011user20', '0000000000x']);
  assert.equal(await records.scan('user5', 2), []);

  const wallets = await backend.wallets();
  const balances = [];
  for (const call of ['ann a', 'ann b', 'ann a', 'bob a', 'ann c'])
    balances.push(await wallets.deposit(...(call.split(' ') as [string, string])));
  assert.equal(balances, [1, 2, 1, 1, 3]);

  const done: number[] = [];
  const jobs = await backend.jobs((job) => done.push(job), 2);
  for (const job of [1, 2, 3]) await jobs.add(job);
  await until(() => done.length === 3);
  assert.equal(done.sort(), [1, 2, 3]);
}

effort(test.skip, test)('Synod gives the results that the operations describe', () =>
  closing(async (stack) => {
    const open = async (machine: string): Promise<Cluster> => {
      const cluster = await openCluster({ machine, durability: 'memory', replicas: 1, shards: 2 });
      stack.push(() => cluster.close());
      return cluster;
    };
    await expectResults(synodBackend((await versionsOf(DEFAULTS))[0], open, stack));
  }),
);

(missingRedis() === undefined ? effort(test.skip, test) : test.skip)('Redis gives the same results', () =>
  closing(async (stack: Closers) => {
    const start = async (): Promise<number> => {
      const directory = mkdtempSync(join(tmpdir(), 'synod-bench-test-'));
      stack.push(() => rmSync(directory, { recursive: true, force: true }));
      const { port, stop } = await startRedis(directory);
      stack.push(stop);
      return Number(port);
    };
    await expectResults(redisBackend(start, stack));
  }),
);

test.run();
