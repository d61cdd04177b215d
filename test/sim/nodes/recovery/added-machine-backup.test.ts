/** A backup asks a store-backed machine about its messages, also while the machine is being added to a cluster. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { deploy, sum } from '../handlers/sum-scene.ts';
import { expectToPass } from '../harness/expect.ts';
import { startVoters } from '../harness/scene.ts';

const test = suite('sim backup of an added machine');

test('a node can be backed up before the other members have the machine', async () => {
  const machine = sum('kind=store&factor=1&version=1');
  await loadHostedMachine(machine);
  await expectToPass(
    [1],
    async (operator) => {
      const [first] = await startVoters(operator, 3);
      await operator.expectService(first);
      await deploy(operator, first, machine);
      assert.ok(await first.backUp());
    },
    { shards: 2, machine: 'kv' },
  );
});

test.run();
