/** Nodes with different code: no caller gets a result that the others contradict, and equal results keep being served. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Confirmation } from '../../../../src/replica/group/confirmation.ts';
import { hasStopped } from '../episodes/bad-deployment.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { code, launch, leaderFirst, propose, read, shardAt, startVoters } from '../harness/scene.ts';
import { deploy, expectSum, scripted, sum } from './sum-scene.ts';

const test = suite('sim differing nodes');
const [USUAL, DOUBLING, EDITED] = ['factor=1', 'factor=2', 'factor=1&edited'].map((query) => sum(`version=1&${query}`));

async function lead(operator: Operator, hosts: Host[], host: Host): Promise<void> {
  await operator.until(`node ${host.id} leads`, async () => {
    const [leader] = leaderFirst(hosts);
    await leader.execute(async () => leader.node?.transferLeadership(0, host.id)).catch(() => {});
    return shardAt(host).role === 'leader';
  });
}

for (const [voters, role] of [
  [3, 'leader'],
  [3, 'follower'],
  [2, 'leader'],
] as const) {
  test(`T23: a changed ${role} among ${voters} voters answers nothing from its own results`, () =>
    scripted([USUAL, DOUBLING], async (operator) => {
      const hosts = await startVoters(operator, voters);
      const [bad, good] = hosts;
      await deploy(operator, bad, DOUBLING);
      await lead(operator, hosts, role === 'leader' ? bad : good);
      assert.is(await read(bad), 0);
      let isProposing = true;
      const reading = ['linearizable', 'lease', 'session', 'stale'].map(async (consistency) => {
        while (isProposing) {
          const answer = await read(bad, null, { consistency });
          assert.ok(answer === 0 || code(answer) !== undefined, `a ${consistency} read gave ${answer}`);
          await operator.around.world.sleep(1);
        }
      });
      const outcome = await propose(bad, 5);
      isProposing = false;
      await Promise.all(reading);
      assert.ok(code(outcome), 'the command was acknowledged');
      if (voters === 2) return;
      await operator.until('the changed node stops', () => hasStopped(bad));
      await expectSum(operator, [good], 5);
    }));
}

test('a rolling deployment keeps serving, and equal nodes ask nothing', () =>
  scripted([USUAL, EDITED], async (operator) => {
    const hosts = await startVoters(operator, 3);
    let total = 0;
    /** Calls each host from several callers at once, and returns how often the replicas asked each other. */
    const load = async (up: Host[]): Promise<number> => {
      const { request } = Confirmation.prototype;
      let questions = 0;
      Confirmation.prototype.request = function (this: Confirmation) {
        questions += 1;
        request.call(this);
      };
      const call = async (host: Host): Promise<void> => {
        for (let round = 0; round < 5; round++) {
          assert.is(code(await propose(host, 1)), undefined);
          const acknowledged = ++total;
          assert.ok(((await read(host)) as number) >= acknowledged);
        }
      };
      await Promise.all([...up, ...up].map(call)).finally(() => {
        Confirmation.prototype.request = request;
      });
      return questions;
    };
    assert.is(await load(hosts), 0);
    for (const host of hosts) {
      await host.stop('close');
      const others = hosts.filter((other) => other !== host);
      await operator.ready(others);
      await load(others);
      await launch(operator, host, EDITED);
      await operator.ready();
      await expectSum(operator, hosts, total);
      assert.is((await load(hosts)) > 0, host !== hosts[2]);
    }
  }));

test('a node that restarts alone answers stale reads', () =>
  scripted([USUAL], async (operator) => {
    const hosts = await startVoters(operator, 3);
    await propose(hosts[0], 5);
    await expectSum(operator, hosts, 5);
    for (const host of hosts) await host.stop('close');
    await launch(operator, hosts[0]);
    assert.is(await read(hosts[0], null, { consistency: 'stale' }), 5);
  }));

for (const role of ['leader', 'follower'])
  test(`a changed ${role} that has lost its peers answers stale reads`, () =>
    scripted([USUAL, EDITED], async (operator) => {
      const hosts = await startVoters(operator, 3);
      const [alone, ...others] = hosts;
      await deploy(operator, alone, EDITED);
      await lead(operator, hosts, role === 'leader' ? alone : others[0]);
      await propose(others[0], 5);
      const { appliedWatermark } = shardAt(others[0]);
      await operator.until('it has the write', () => shardAt(alone).appliedWatermark >= appliedWatermark);
      await Promise.all(others.map((host) => host.stop('kill')));
      for (const consistency of ['stale', 'session']) assert.is(await read(alone, null, { consistency }), 5);
      assert.ok(code(await read(alone)));
    }));

test('a changed node that was removed answers stale reads', () =>
  scripted([USUAL, EDITED], async (operator) => {
    const hosts = await startVoters(operator, 3);
    const [removed, ...others] = hosts;
    await deploy(operator, removed, EDITED);
    await propose(others[0], 5);
    await operator.change(others[0], { voters: others, standbys: [] });
    assert.is(await read(removed, null, { consistency: 'stale' }), 5);
  }));

test.run();
