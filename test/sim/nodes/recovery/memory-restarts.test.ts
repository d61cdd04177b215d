/** Nodes with in-memory logs have the same settings at every start, and must tell a new cluster from a lost state. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, type Node } from '../../../../src/index.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { seedsFrom } from '../harness/simulate.ts';

const test = suite('sim restarts with in-memory logs');

async function tell(
  story: (hosts: Host[], restart: (...hosts: Host[]) => Promise<void>, operator: Operator) => Promise<void>,
) {
  const script = async (operator: Operator): Promise<void> => {
    const commandLine = { members: [1, 2, 3], shards: 2, bootstrap: true, lostReplicas: 'rejoin' as const };
    const hosts = [1, 2, 3].map((id) =>
      Object.assign(new Host(id, commandLine, operator.around), { hasClient: false }),
    );
    const restart = async (...some: Host[]): Promise<void> => {
      for (const host of some) host.kill();
      for (const host of some) host.start();
      await operator.until('they are open', () => some.every(({ node }) => node));
      await operator.around.world.sleep(3000);
    };
    await story(hosts, restart, operator);
    for (const host of hosts) host.kill();
  };
  await expectToPass(seedsFrom(1, effort(2, 30)), script, { durability: 'memory' });
}

const put = (host: Host) => host.execute(() => kv(host.node as Node).put('key', 'kept'));
const get = (host: Host) =>
  host.execute(async () => (await kv(host.node as Node).get('key', { timeout: 15_000 }))?.value);

test('a cluster forms although its nodes restart before all have started', () =>
  tell(async ([first, second, third], restart) => {
    await restart(first, second);
    for (const host of [second, first, second, third]) await restart(host);
    await put(first);
    for (const host of [first, second, third]) {
      await restart(host);
      assert.is(await get(host), 'kept');
    }
  }));

test('nodes that restart after the cluster has formed have lost their state, until all stop at once', () =>
  tell(async (hosts, restart) => {
    await restart(...hosts);
    await put(hosts[0]);
    const [first, second, third] = hosts;
    const logs: string[] = [];
    third.onLog = (text) => logs.push(text);
    // Both have lost their state, so the first node alone must not decide what they had voted for.
    await restart(second, third);
    assert.is(await get(first).catch(() => 'no answer'), 'no answer');
    await restart(first);
    assert.is(await get(first).catch(() => 'no answer'), 'no answer', 'an empty state is not served');
    assert.match(logs.join('\n'), /stop all nodes at once/);
    await restart(...hosts);
    assert.is(await get(first), undefined);
  }));

test.run();
