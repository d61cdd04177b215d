/** A start records a loss in the log. Until peers have repaired it, the status and the offline tools report it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../../src/api/status/overview.ts';
import { OfflineReplica } from '../../../../src/backup/offline-replica.ts';
import { kv, type Node } from '../../../../src/index.ts';
import { lockOfflineDirectory } from '../../../../src/storage/datadir/offline-directory.ts';
import { filesBelow, inflict } from '../episodes/file-mishaps.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';

const MEMBERS = [1, 2, 3];

const test = suite('sim recorded loss');

async function start(operator: Operator, hosts: readonly Host[]): Promise<void> {
  for (const host of hosts) host.start();
  await operator.until('the nodes are open', () => hosts.every(({ node }) => node !== undefined));
}

async function close(hosts: readonly Host[]): Promise<void> {
  for (const host of hosts) await host.stop('close');
}

/** Returns three closed nodes whose logs have a write in each of two segments. */
async function prepare(operator: Operator): Promise<Host[]> {
  const hosts = MEMBERS.map((id) => new Host(id, { members: MEMBERS, shards: 1, bootstrap: true }, operator.around));
  for (const host of hosts) Object.assign(host, { hasClient: false, isFaulty: true });
  for (const value of ['old', 'new']) {
    await start(operator, hosts);
    await hosts[0].execute(() => kv(hosts[0].node as Node).put('balance', value));
    await operator.around.world.sleep(500);
    await close(hosts);
  }
  return hosts;
}

function deleteSegment({ disk }: Host, index: number): void {
  const segments = filesBelow(disk, DIRECTORY).filter((path) => path.endsWith('.seg'));
  inflict(disk, segments.sort().at(index) as string, 'deleted');
}

async function summaryAt(operator: Operator, host: Host): Promise<string> {
  await operator.around.world.sleep(3000);
  return ((await host.execute(() => host.node?.assess?.())) as Overview).text;
}

/** Returns the damage that `synod recover` prints, and for which an offline backup is refused. */
function damageAt(host: Host): Promise<string> {
  return host.tool(async () => {
    const directory = lockOfflineDirectory(DIRECTORY);
    try {
      return (await OfflineReplica.open(directory, 'kv')).damages.join();
    } finally {
      directory.release();
    }
  });
}

for (const [which, index] of Object.entries({ oldest: 0, newest: -1 })) {
  test(`if all nodes lose their ${which} segment, a start does not erase the evidence`, async () => {
    await expectToPass([1], async (operator) => {
      const hosts = await prepare(operator);
      for (const host of hosts) deleteSegment(host, index);
      assert.match(await damageAt(hosts[0]), /\.seg is damaged/);
      const logged: string[] = [];
      hosts[0].onLog = (text) => void logged.push(text);
      await start(operator, hosts);
      assert.match(logged.join(), 'Put missing files back before a node starts');
      const summary = await summaryAt(operator, hosts[0]);
      assert.match(summary, /^The logs of node 1, node 2 and node 3 have lost records\./);
      assert.not.match(summary, 'no acknowledged write is lost');
      await close(hosts);
      assert.match(await damageAt(hosts[0]), /log-0 has lost records of shard 0/);
      const refusal = await hosts[0].runTool({ name: 'backup', machine: 'kv' }).catch((error) => error);
      assert.is(refusal?.code, 'ERR_SYNOD_LOG_DAMAGED');
    });
  });
}

test('a loss is reported until the peers have repaired it', async () => {
  await expectToPass([1], async (operator) => {
    const hosts = await prepare(operator);
    const [damaged, ...others] = hosts;
    deleteSegment(damaged, 0);
    await start(operator, [damaged]);
    assert.match(await summaryAt(operator, damaged), /^The log of node 1 has lost records\. .* node 2 and node 3/);
    assert.equal(await damaged.execute(() => damaged.node?.status().withLostRecords), [0]);
    await start(operator, others);
    await damaged.execute(() => damaged.node?.ready());
    assert.is(await damaged.execute(() => damaged.node?.status().withLostRecords), undefined);
    await close(hosts);
    assert.is(await damageAt(damaged), '');
  });
});

/** Returns the distinct values of `withLostRecords[0]` that a node reports while it is `joining`. */
async function lossesWhileJoining(operator: Operator, host: Host): Promise<(number | undefined)[]> {
  const losses = new Set<number | undefined>();
  await operator.until('the node has joined', () => {
    const status = host.node?.status();
    if (status?.shards[0].role !== 'joining') return losses.size > 0;
    losses.add(status.withLostRecords?.[0]);
    return false;
  });
  return [...losses];
}

test('a standby that lost its disk repairs the loss too, and its directory then gives a backup', async () => {
  await expectToPass([1], async (operator) => {
    const voters = await prepare(operator);
    const standby = new Host(4, { members: MEMBERS, join: true }, operator.around);
    Object.assign(standby, { hasClient: false, isFaulty: true });
    await start(operator, voters);
    operator.network.latencyMs = 60;
    standby.start();
    const added = operator.request(voters[0], { voters, standbys: [standby] }, 30_000);
    assert.equal(await lossesWhileJoining(operator, standby), [undefined]);
    assert.ok(await added);
    await standby.execute(() => kv(standby.node as Node).put('balance', 'newer'));
    await close([standby]);
    standby.commandLine = { members: [...MEMBERS, standby.id], lostReplicas: 'rejoin' };
    standby.wipe();
    standby.start();
    assert.equal(await lossesWhileJoining(operator, standby), [0]);
    await standby.execute(() => kv(standby.node as Node).get('balance'));
    await operator.until('the loss is repaired', () => standby.node?.status().withLostRecords === undefined);
    await close([standby]);
    assert.is(await damageAt(standby), '');
  });
});

test.run();
