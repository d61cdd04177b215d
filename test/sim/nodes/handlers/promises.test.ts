/**
 * The promises of guarantees.md and machines.md on separate nodes, as far as the random stories, `forks.test.ts` and
 * `divergence.test.ts` do not check them.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../../src/api/codecs/codecs.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { code, damageLog, KEY, launch, leaderFirst, propose, read, shardAt, startVoters } from '../harness/scene.ts';
import { type Script, seedsFrom } from '../harness/simulate.ts';
import type { Process } from '../system/world.ts';

const test = suite('sim node promises');

const machine = (query: string): string => new URL(`../machines/promise-machine.js?${query}`, import.meta.url).href;
const [STORE, NEXT, PLAIN, FIXED] = ['version=1', 'version=2', 'plain', 'plain&fixed'].map(machine);
const COUNT = { type: 'count' };

function scripted(title: string, script: Script, first = STORE): void {
  test(title, async () => {
    for (const url of [NEXT, FIXED]) await loadHostedMachine(url);
    await expectToPass(seedsFrom(1, effort(1, 3)), script, { shards: 1, machine: first });
  });
}

async function expectAt(operator: Operator, hosts: readonly Host[], query: unknown, value: unknown): Promise<void> {
  for (const host of hosts) {
    await operator.until(`node ${host.id} answers`, async () => !((await read(host, query)) instanceof Error));
    assert.equal(await read(host, query), value);
  }
}

scripted('a throw in a store-backed apply or in a query fails that call alone', async (operator) => {
  const hosts = leaderFirst(await startVoters(operator, 3));
  const error = (await propose(hosts[1], { type: 'refuse', name: 'never', ms: 10 })) as SynodError;
  assert.equal([error.code, error.machineCode], ['ERR_SYNOD_REJECTED', 'NO']);
  assert.match(((await read(hosts[1], null)) as Error).message, 'a failing query');
  await operator.around.world.sleep(1500);
  assert.is(await propose(hosts[2], COUNT), 1);
  await expectAt(operator, hosts, 'fired', null);
});

scripted('a restart of all nodes without a write leaves the log as it is', async (operator) => {
  const { world } = operator.around;
  const hosts = await startVoters(operator, 3);
  assert.is(await propose(hosts[0], COUNT), 1);
  await world.sleep(20_000);
  const slots = shardAt(hosts[0]).commitWatermark;
  await Promise.all(hosts.map((host) => host.stop('kill')));
  for (const host of hosts) host.start();
  await operator.ready();
  await world.sleep(20_000);
  assert.is(shardAt(hosts[0]).commitWatermark, slots);
});

scripted('an id gives the first reply or rejection at another node, after its leader has died', async (operator) => {
  const [leader, one, other] = leaderFirst(await startVoters(operator, 3));
  const refuse = { type: 'refuse', name: 'never', ms: 10 };
  assert.is(await propose(leader, COUNT, { id: 'paid' }), 1);
  assert.is(code(await propose(leader, refuse, { id: 'refused' })), 'ERR_SYNOD_REJECTED');
  await leader.stop('power cut');
  assert.is(await propose(one, COUNT, { id: 'paid' }), 1);
  assert.is(((await propose(other, refuse, { id: 'refused' })) as SynodError).machineCode, 'NO');
  assert.is(code(await propose(other, { type: 'draw' }, { id: 'paid' })), 'ERR_SYNOD_ID_USED');
  await expectAt(operator, [one, other], 'count', 1);
});

scripted('timers fire once and in order across a failover, and one that throws has no effect', async (operator) => {
  const hosts = leaderFirst(await startVoters(operator, 3));
  for (const [name, ms] of Object.entries({ last: 3000, throws: 2000, first: 1000 }))
    await propose(hosts[1], { type: 'timer', name, ms });
  await hosts[0].stop('kill');
  await operator.around.world.sleep(6000);
  await launch(operator, hosts[0]);
  await expectAt(operator, hosts, 'fired', ['first', 'last']);
});

scripted("a value's TTL counts the time without a leader, and then ends at every node", async (operator) => {
  const hosts = await startVoters(operator, 3);
  await propose(hosts[0], { type: 'hold', name: 'seat', ms: 28_000 });
  for (const host of hosts) await host.stop('kill');
  await operator.around.world.sleep(20_000);
  await operator.start(hosts);
  await operator.ready();
  await expectAt(operator, hosts, 'seat', true);
  await operator.around.world.sleep(10_000);
  await expectAt(operator, hosts, 'seat', null);
});

scripted('clocks and random numbers in apply are equal at all nodes, in a replay and through kv', async (operator) => {
  const hosts = leaderFirst(await startVoters(operator, 3));
  const [leader, late, replaying] = hosts;
  await late.stop('kill');
  await propose(replaying, { type: 'draw' });
  const drawn = (await read(leader, 'drawn')) as number[];
  assert.is(new Set(drawn).size, 4);
  await replaying.stop('kill');
  await operator.around.world.sleep(3000);
  await operator.start(hosts);
  await operator.ready();
  await expectAt(operator, hosts, 'drawn', drawn);
  const entry = await late.execute(() =>
    kv(late.node as Node, { prefix: `{${KEY}}`, codec: json, machineValues: true }).get('drawn'),
  );
  assert.equal(entry?.value, drawn);
});

scripted('nodes with other machineOptions warn, and switch no version until they agree', async (operator) => {
  const hosts = await startVoters(operator, 3);
  const { settings, trace } = operator.around;
  const lines: string[] = [];
  operator.around.trace = (line) => trace(`${lines[lines.push(line) - 1]}`);
  const redeploy = async (host: Host, fee: number): Promise<void> => {
    await host.stop('close');
    settings.machineOptions = { fee };
    await launch(operator, host, NEXT);
    await operator.ready();
  };
  const active = () => hosts.map(({ node }) => node?.status().machine?.activeVersion);
  for (const host of hosts) await redeploy(host, host === hosts[2] ? 2 : 1);
  await operator.around.world.sleep(2000);
  assert.equal(active(), [1, 1, 1]);
  assert.ok(lines.some((line) => line.includes('node 1: Node 3 has different machineOptions')));
  await redeploy(hosts[2], 1);
  await operator.until('version 2 is active', () => active().every((version) => version === 2));
});

scripted(
  'a throw in a plain apply stops the shard at every node, and fixed code resumes at that command',
  async (operator) => {
    const hosts = leaderFirst(await startVoters(operator, 3));
    await propose(hosts[1], { type: 'before' });
    const error = (await propose(hosts[1], { type: 'poison' })) as SynodError;
    assert.is(error.code, 'ERR_SYNOD_OUTCOME_UNKNOWN');
    assert.is(code(error.cause), 'ERR_SYNOD_MACHINE_FAILED');
    assert.not.match(error.message, /poison/);
    assert.match(`${((error.cause as SynodError).cause as Error).message}`, /poisoned.*poison/s);
    await operator.until('a majority has stopped', () => hosts.filter((one) => shardAt(one).error).length >= 2);
    for (const host of hosts) await host.stop('close');
    for (const host of hosts) await launch(operator, host, FIXED);
    await expectAt(operator, hosts, null, ['before true true 5 1', 'poison true true 5 1']);
  },
  PLAIN,
);

scripted(
  'a snapshot from a peer keeps the values and shared references of a plain state',
  async (operator) => {
    const hosts = leaderFirst(await startVoters(operator, 3));
    for (const type of ['one', 'two']) {
      await propose(hosts[0], { type });
      for (const host of hosts) {
        await read(host);
        await host.execute(() => host.node?.snapshot(0));
      }
      await operator.around.world.sleep(500);
    }
    await operator.rejoin(hosts[2]);
    await operator.ready();
    await expectAt(operator, hosts, null, ['one true true 5 1', 'two true true 5 1']);
    assert.is(shardAt(hosts[2]).snapshot.installed, 1);
  },
  PLAIN,
);

for (const voters of [1, 3])
  scripted(
    `a log that is damaged before its end is ${voters === 1 ? 'refused' : 'fetched from the peers'}`,
    async (operator) => {
      const hosts = await startVoters(operator, voters);
      const [damaged] = hosts;
      for (const type of ['damaged-here', 'later', 'last']) {
        await propose(damaged, { type });
        await operator.around.world.sleep(200);
      }
      await damaged.stop('kill');
      await damageLog(damaged, 'damaged-here');
      await launch(operator, damaged);
      if (voters === 1) return assert.is(damaged.failure?.code, 'ERR_SYNOD_LOG_DAMAGED');
      await operator.ready();
      await hosts[1].stop('kill');
      assert.is(await propose(damaged, COUNT), 4);
    },
  );

scripted('a leader whose disk fails gives way, and recovers after a restart', async (operator) => {
  const hosts = leaderFirst(await startVoters(operator, 3));
  const [leader, follower] = hosts;
  assert.is(await propose(follower, COUNT), 1);
  (leader.process as Process).beforeWrite = () => {
    throw Object.assign(new Error('EIO: i/o error'), { code: 'EIO', errno: -5 });
  };
  assert.is(await propose(follower, COUNT), 2);
  await operator.until('the log has failed', () => leader.node?.status().workers[0].log === 'failed');
  assert.is(await propose(follower, COUNT), 3);
  await leader.stop('kill');
  await launch(operator, leader);
  await expectAt(operator, hosts, 'count', 3);
});

test.run();
