/** The banks that the suite `transfers` compares do the same work. */
import { rejects } from 'node:assert';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { missingRedis, withRedis } from '../../../bench/peers/redis.ts';
import { closing } from '../../../bench/suites/calls/setup.ts';
import { type Bank, FUNDS, machineFor, redisBank, synodBank } from '../../../bench/suites/transfers/banks.ts';
import { openCluster } from '../../../src/index.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';

const test = suite('bench transfers');

async function assertWork({ pay, balance }: Bank): Promise<void> {
  assert.equal(await pay('ann', 'bob', 5, 'once'), await pay('ann', 'bob', 5, 'once'));
  await rejects(pay('ann', 'bob', FUNDS, 'too much'), /Insufficient funds/);
  await pay('bob', 'bob', 7, 'to oneself');
  await until(async () => (await balance('bob')) === FUNDS + 5);
  assert.is(await balance('ann'), FUNDS - 5);
}

for (const design of ['atomic', 'oneKey', 'messages'] as const) {
  test(`${design} pays once per id, and checks the funds`, async () => {
    const machine = machineFor(design, new URL('../../../', import.meta.url));
    await using cluster = await openCluster({ machine, durability: 'memory', replicas: 1, shards: 1, spinUs: 0 });
    await assertWork(synodBank(design, cluster));
  });
}

(missingRedis() === undefined ? test : test.skip)('the Redis script does the same', async () => {
  using scratch = new MachineModules();
  await withRedis(scratch.data, (port) => closing(async (stack) => assertWork(await redisBank(Number(port), stack))));
});

test.run();
