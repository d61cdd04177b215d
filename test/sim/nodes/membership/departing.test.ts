/** A member that never knew the previous members must not lock out a removed voter that a shard still needs. */
import { suite } from 'uvu';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { expectToPass } from '../harness/expect.ts';
import { urlOf } from '../harness/ledger.ts';
import type { Script } from '../harness/simulate.ts';

const test = suite('sim departing voter');
const [old, next] = [1, 2].map((version) => urlOf({ kind: 'store', version, defect: 'none' }));

test('a node that rejoins while the last voter with old code is being removed switches no shard', async () => {
  const script: Script = async (operator) => {
    const { world } = operator.around;
    const [one, two, three, leaving] = await operator.bootstrap([1, 2, 3, 4]);
    const voters = [one, two, three];
    operator.machine = next;
    await operator.stop(voters);
    for (const host of voters) host.machine = next;
    await operator.start(voters);
    await operator.ready();
    void operator.request(two, { voters, standbys: [] });
    while (voters.every(({ node }) => node?.status().members.length !== 3)) await world.sleep(0.05);
    await Promise.all([leaving.stop('kill'), one.stop('kill')]);
    await world.sleep(1500);
    one.wipe();
    one.start({ members: [1, 2, 3], lostReplicas: 'rejoin' });
    // Node 1 needs this long to vote again in shard 0 and to become its leader.
    await world.sleep(15_000);
    leaving.start();
    await operator.change(two, { voters, standbys: [] });
    await operator.until('version 2 is active', () => two.node?.status().machine?.activeVersion === 2);
    await operator.expectService(one);
  };
  // Loading takes real time, so it happens before time becomes virtual.
  await loadHostedMachine(next);
  await expectToPass([1], script, { machine: old, shards: 8 });
});

test.run();
