/** The simulator's check of log time (replicas.ts) counts a version's switch as a command. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../../src/base/prng.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Operator } from '../harness/operator.ts';
import { ReplicaOracle } from '../harness/replicas.ts';
import { launch, propose, shardAt, startVoters } from '../harness/scene.ts';

const test = suite('sim node switch time');
const [FIRST, SECOND] = [1, 2].map(
  (version) => new URL(`../machines/promise-machine.js?version=${version}`, import.meta.url).href,
);

test('log time does not leap after a switch that follows a quiet period of one leader', async () => {
  const factories = new Map([
    [FIRST, await loadHostedMachine(FIRST)],
    [SECOND, await loadHostedMachine(SECOND)],
  ]);
  const script = async (operator: Operator): Promise<void> => {
    ReplicaOracle.current = new ReplicaOracle(operator, new Prng(1), factories);
    const hosts = await startVoters(operator, 3);
    const [leader, , last] = hosts;
    for (const host of hosts.slice(0, 2)) {
      await host.stop('kill');
      await launch(operator, host, SECOND);
      await operator.ready();
    }
    await operator.until('node 1 leads', () => shardAt(leader).role === 'leader');
    assert.is(await propose(leader, { type: 'count' }), 1);
    await operator.around.world.sleep(15_000);
    await last.stop('kill');
    await launch(operator, last, SECOND);
    await operator.until('version 2 is active', () => leader.node?.status().machine?.activeVersion === 2);
    assert.is(await propose(leader, { type: 'count' }), 2);
  };
  await expectToPass([1], script, { shards: 1, workers: 1, machine: FIRST });
});

test.run();
