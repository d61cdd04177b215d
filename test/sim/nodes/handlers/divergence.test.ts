/** Changed code on simulated nodes: disputes without a majority, restarts, the runbook, and replays after a crash. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { backupStopped } from '../../../../src/backup/offline-source.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { openClient } from '../../../../src/client/client.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { codeOf, expectRefusals, hasStopped } from '../episodes/bad-deployment.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { code, launch, leaderFirst, propose, read, shardAt, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { deploy, expectSum } from './sum-scene.ts';

const test = suite('sim node divergence');

const DIVERGED = 'ERR_SYNOD_NONDETERMINISTIC';
const RECORD = 'snapshots/group-0/diverged.json';
type Kind = 'plain' | 'store';
const sum = (kind: Kind, factor: number, release = '1'): string =>
  new URL(`../machines/sum-machine.js?kind=${kind}&factor=${factor}&version=${release}`, import.meta.url).href;
/** These must be loaded before time becomes virtual. */
const LATER = [sum('plain', 1, '2'), sum('plain', 2, '2'), sum('plain', 1, '2&throws'), sum('plain', 1, '3&step=2000')];

function scripted(title: string, kind: Kind, script: (operator: Operator) => Promise<void>, more?: NodeOptions): void {
  test(`${title} (${kind})`, async () => {
    for (const url of [...[1, 2, 3].map((factor) => sum(kind, factor)), ...LATER]) await loadHostedMachine(url);
    await expectToPass(seedsFrom(1, effort(1, 4)), script, { shards: 1, machine: sum(kind, 1), ...more });
  });
}

for (const kind of ['store', 'plain'] as const) {
  scripted('a diverged follower stays stopped without its peers, and a rollback repairs it', kind, async (operator) => {
    const hosts = await startVoters(operator, 3);
    const [good, , bad] = leaderFirst(hosts);
    await propose(good, 5);
    // A command that it applied after its snapshot at close would make the changed code be refused instead.
    await expectSum(operator, [bad], 5);
    await deploy(operator, bad, sum(kind, 2));
    await propose(good, 7);
    await operator.until('the follower stops', () => hasStopped(bad));
    await expectRefusals(operator, bad);
    await expectSum(operator, [good], 12);
    for (const host of hosts) await host.stop('close');
    await launch(operator, bad);
    assert.is(code(await read(bad, null, { consistency: 'stale' })), DIVERGED);
    await bad.stop('close');
    for (const host of hosts) await launch(operator, host, sum(kind, 1));
    await expectSum(operator, hosts, 12);
    await operator.until('the record is removed', () => !bad.has(RECORD));
    await bad.stop('kill');
    await launch(operator, bad);
    await expectSum(operator, [bad], 12);
  });

  scripted('a crash after the shard fell idle leaves nothing for changed code to replay', kind, async (operator) => {
    const [host] = await startVoters(operator, 1);
    for (const amount of [5, 7]) await propose(host, amount);
    await operator.around.world.sleep(2000);
    await host.stop('kill');
    await launch(operator, host, sum(kind, 2));
    await propose(host, 1);
    await expectSum(operator, [host], 14);
  });

  scripted('changed code is refused after a crash that soon follows a command', kind, async (operator) => {
    const [host] = await startVoters(operator, 1);
    await operator.around.world.sleep(2000);
    for (const amount of [5, 7]) await propose(host, amount);
    await operator.around.world.sleep(150);
    await host.stop('kill');
    await launch(operator, host, sum(kind, 2));
    assert.is(host.failure?.code, 'ERR_SYNOD_REPLAY_DIFFERS');
    assert.match(`${host.failure?.message}`, kind === 'plain' ? 'another state' : 'answers commands');
    const offline = await host.runTool({ name: 'backup', machine: sum(kind, 2) }).catch((error: SynodError) => error);
    assert.is(code(offline), 'ERR_SYNOD_REPLAY_DIFFERS');
    await launch(operator, host, sum(kind, 1));
    await expectSum(operator, [host], 12);
  });
}

scripted('idle snapshots replace each other, and a busy shard takes none', 'store', async (operator) => {
  const [host] = await startVoters(operator, 1);
  await operator.around.world.sleep(2000);
  const before = shardAt(host).snapshot.taken;
  for (let round = 0; round < 10; round++) {
    await propose(host, 1);
    await operator.around.world.sleep(500);
  }
  assert.is(shardAt(host).snapshot.taken, before);
  const first = shardAt(host).appliedWatermark;
  for (let round = 1; round <= 3; round++) {
    await operator.until('an idle snapshot is taken', () => shardAt(host).snapshot.taken === before + round);
    await propose(host, 1);
  }
  await host.stop('kill');
  await host.tool(async () => {
    for await (const _chunk of backupStopped(host.paths.directory, { until: new Map([[0, first - 5]]) }));
  });
});

scripted('a client leaves a diverged leader, and each of its commands is applied once', 'store', async (operator) => {
  operator.around.hasEndpoints = true;
  const hosts = await startVoters(operator, 3);
  const [bad, ...good] = hosts;
  await deploy(operator, bad, sum('store', 2));
  await operator.until('the changed node leads', async () => {
    await codeOf(leaderFirst(hosts)[0], async (node) => node.transferLeadership(0, bad.id));
    return shardAt(bad).role === 'leader';
  });
  const client = openClient({ url: hosts.map(({ url }) => url).join(), timeoutMs: 5000 });
  const store = kv(client);
  await store.put('first', 'at the changed node');
  await propose(good[0], 5);
  let [answered, unknown] = [0, 0];
  for (let round = 0; round < 40; round++) {
    const failure = await store.increment('count').then(() => undefined, code);
    if (failure === undefined) answered += 1;
    else unknown += 1;
    assert.ok(failure === undefined || failure === 'ERR_SYNOD_OUTCOME_UNKNOWN', failure);
    await operator.around.world.sleep(10);
  }
  assert.ok(hasStopped(bad) && unknown <= 1);
  const count = Number((await store.get('count'))?.value);
  assert.ok(count >= answered && count <= answered + unknown, `${count} of ${answered} increments`);
  await client.close();
  await expectSum(operator, good, 5);
});

/** Node 3 is down, and the two others apply a command differently. */
async function dispute(operator: Operator, kind: Kind): Promise<Host[]> {
  const [good, bad, absent] = await startVoters(operator, 3);
  await deploy(operator, bad, sum(kind, 2));
  await absent.stop('close');
  await operator.ready([good, bad]);
  await propose(good, 5);
  return [good, bad, absent];
}

scripted(
  'without a majority both nodes say so and serve nothing, until the third decides',
  'store',
  async (operator) => {
    const [good, bad, absent] = await dispute(operator, 'store');
    const isDisputed = (host: Host): boolean => /no majority agrees/.test(`${shardAt(host).error}`);
    await operator.until('both report the dispute', () => isDisputed(good) && isDisputed(bad));
    await good.stop('close');
    await launch(operator, good);
    for (const host of [good, bad]) await expectRefusals(operator, host);
    assert.ok(isDisputed(good));
    await launch(operator, absent);
    await operator.until('the changed node stops', () => hasStopped(bad));
    await expectSum(operator, [good, absent], 5);
  },
);

scripted('without a majority both nodes say so, until the third decides', 'plain', async (operator) => {
  const [good, bad, absent] = await dispute(operator, 'plain');
  await operator.until('both report the difference', () => [good, bad].every((host) => shardAt(host).divergence));
  await launch(operator, absent);
  await operator.until('the changed node stops', () => hasStopped(bad));
  await operator.until('the report ends', () => shardAt(good).divergence === undefined);
  await expectSum(operator, [good, absent], 5);
});

scripted(
  'three different histories are reported at every node, and the runbook keeps one',
  'store',
  async (operator) => {
    const hosts = await startVoters(operator, 3);
    for (const host of hosts.slice(1)) await deploy(operator, host, sum('store', host.id));
    await propose(hosts[0], 5);
    await operator.until('every node reports it', () =>
      hosts.every((host) => /recovery\.md/.test(`${shardAt(host).error}`)),
    );
    for (const host of hosts) await expectRefusals(operator, host);
    for (const host of hosts) await host.stop('close');
    const chosen = hosts[1];
    await chosen.runTool({ name: 'recover', machine: chosen.machine });
    operator.found([chosen], false);
    await launch(operator, chosen);
    await expectSum(operator, [chosen], 10);
  },
);

scripted(
  'two voters that differ both stop serving, and continue once they run the same code',
  'store',
  async (operator) => {
    const hosts = await startVoters(operator, 2);
    await deploy(operator, hosts[1], sum('store', 2));
    await propose(hosts[0], 5);
    await operator.until('both report it', () => hosts.every((host) => shardAt(host).error !== undefined));
    for (const host of hosts) await host.stop('close');
    for (const host of hosts) await launch(operator, host, sum('store', 1));
    await expectSum(operator, hosts, 5);
  },
);

scripted('a new version that drops the old rules halts at its first node', 'plain', async (operator) => {
  const [bad, ...good] = await startVoters(operator, 3);
  await propose(bad, 5);
  await deploy(operator, bad, sum('plain', 2, '2'));
  await propose(good[0], 7);
  await operator.until('the changed node stops', () => hasStopped(bad));
  await expectSum(operator, good, 12);
});

scripted('a node stops if later code has replayed a switch with another result', 'plain', async (operator) => {
  const [bad, ...good] = await startVoters(operator, 3);
  await propose(bad, 5);
  await deploy(operator, bad, sum('plain', 1, '2&throws'));
  await deploy(operator, good[0], sum('plain', 1, '2'));
  await good[1].stop('close');
  // The node must follow, because a leader that applies nothing would log no later slots.
  await operator.until('another node leads', async () => {
    if (shardAt(bad).role === 'leader') await codeOf(bad, async (node) => node.transferLeadership(0, good[0].id));
    return shardAt(good[0]).role === 'leader';
  });
  await propose(good[0], 0);
  // The node applies the switch only after it has logged later slots, and so will replay it from its own log.
  const { applyChosen } = GroupDriver.prototype;
  const { world } = operator.around;
  GroupDriver.prototype.applyChosen = function (limit) {
    return world.current.process === bad.process ? 0 : applyChosen.call(this, limit);
  };
  await launch(operator, good[1], sum('plain', 1, '2'));
  await operator.until('version 2 is active', async () => (await read(good[0])) === 1005);
  for (const amount of [0, 0]) await propose(good[0], amount);
  GroupDriver.prototype.applyChosen = applyChosen;
  await expectSum(operator, good, 1005);
  await operator.until('the migration has failed', () => shardAt(bad).role === 'stopped');
  await bad.stop('close');
  await launch(operator, bad, sum('plain', 1, '3&step=2000'));
  await operator.until('the node stops', () => hasStopped(bad));
  await expectSum(operator, good, 1005);
});

test('stories with a bad deployment pass every oracle', async () => {
  const results = await expectToPass(seedsFrom(1, effort(4, 24)), { episodes: 1, only: ['bad deployment'] });
  assert.ok(results.some(({ counts }) => counts['diverged voter'] > 0));
});

test.run();
