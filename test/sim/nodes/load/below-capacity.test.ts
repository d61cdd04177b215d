/** Nodes refuse no call that they could answer in time, and their own work does not wait behind their callers. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import { LOG_QUEUE_MS } from '../../../../src/base/queueing.ts';
import { rateLimiter } from '../../../../src/client/recipes/index.ts';
import { effort } from '../../../support/effort.ts';
import type { Host } from '../harness/host.ts';
import { leaderFirst } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { expectAllServed } from './capacity-scene.ts';
import { at, Calls, type CostlyNode, onCostlyNodes } from './costly-scene.ts';

const test = suite('sim nodes: below the capacity');

for (const seed of seedsFrom(1, effort(8, 200)))
  test(`no patient call is refused, and no healthy job starves, in the scene of seed ${seed}`, () =>
    expectAllServed(seed));

/** Makes `count` calls at once, and requires that all succeed. */
async function expectServed(host: Host, count: number, call: (node: CostlyNode) => Promise<unknown>): Promise<void> {
  const calls = new Calls();
  await at(host, (node) => Promise.all(seedsFrom(0, count).map(() => calls.make(() => call(node)))));
  const failed = calls.endings.filter(({ code }) => code !== 'ok');
  assert.is(failed.length, 0, `${failed.length} of ${count} calls failed at node ${host.id}: ${failed[0]?.message}`);
}

for (const kind of ['propose', 'read'] as const)
  test(`bursts of ${kind} that need up to two thirds of their timeout are served, whatever came before`, () =>
    onCostlyNodes(async ({ around: { world } }, hosts) => {
      for (const host of hosts.slice(0, 2))
        for (const [count, ms, pauseMs] of [
          [16, 50, 0],
          [16, 50, 0],
          [16, 50, 2000],
          [200, 0.01, 0],
          [40, 20, 0],
          [40, 10, 0],
          [60, 1, 500],
          [100, 3, 0],
        ]) {
          // A follower votes only between commands, so 16 commands of 50 ms need up to 1.3 s even without a timeout.
          const timeout = kind === 'propose' && ms === 50 ? 1600 : Math.max(300, 1.5 * count * ms);
          await expectServed(host, count, (node) => node[kind]('k', { ms }, { timeout }));
          await world.sleep(pauseMs);
        }
    }));

test('a first burst of large commands at a distance is served within two round trips', () =>
  onCostlyNodes(async (operator, hosts) => {
    operator.network.latency = () => 100;
    // A link remembers its earlier round trips.
    for (const host of hosts) host.kill();
    for (const host of hosts) host.start();
    await operator.ready();
    await operator.around.world.sleep(3000);
    const [leader] = leaderFirst(hosts);
    await expectServed(leader, 1, (node) => node.propose('k', { ms: 0 }));
    const job = { ms: 0, padding: 'x'.repeat(10_000) };
    await expectServed(leader, 40, (node) => node.propose('k', job, { timeout: 450 }));
  }));

test("a message is delivered while the calls of its leader's node still wait", () =>
  onCostlyNodes(
    async (operator, [leader, other]) => {
      const calls = new Calls();
      const send = (node: CostlyNode) => node.propose('k', { ms: 20 }, { timeout: 60_000 });
      for (let i = 0; i < 4; i++) await expectServed(leader, 16, send);
      const burst = at(leader, (node) => Promise.all(seedsFrom(0, 300).map(() => calls.make(() => send(node)))));
      const from = ['a', 'b', 'c', 'd', 'e', 'f'].find(
        (key) => other.node?.shardOf(key) !== other.node?.shardOf('k'),
      ) as string;
      await at(other, (node) => node.propose(from, { ms: 0, later: [{ id: 7, ms: 0 }], to: 'k' }));
      await operator.until('the message has arrived', async () =>
        (await at(other, (node) => node.read('k', { ms: 0 }))).includes(7),
      );
      assert.ok(calls.endings.length < 150, `${calls.endings.length} calls went first`);
      await burst;
    },
    { shards: 2 },
  ));

test('a rate limiter tells the overload of any node from an outage', () =>
  onCostlyNodes(async ({ around: { world } }, hosts) => {
    const isAdmitted = (host: Host, timeout: number) =>
      at(host, (node) =>
        rateLimiter(node as never, 'api', { limit: 1, perMs: 600_000 })
          .take('user', 1, { timeout })
          .then(
            ({ ok }) => ok,
            (error: SynodError) => !error.overloaded,
          ),
      );
    assert.equal([await isAdmitted(hosts[0], 1000), await isAdmitted(hosts[1], 1000)], [true, false]);
    const burst = expectServed(hosts[0], 400, (node) => node.propose('k', { ms: 20 }, { timeout: 60_000 }));
    await world.sleep(100);
    // The last calls come after the first, long slot. A shorter one could then fall between two signs of load.
    for (const timeout of [50, 1000, 50, 1000, 50, 1000, LOG_QUEUE_MS])
      for (const host of hosts.slice(0, 2))
        assert.not(await isAdmitted(host, timeout), `node ${host.id}, ${timeout} ms`);
    await burst;
    for (const host of hosts.slice(1)) host.kill();
    for (const timeout of [50, 1000]) assert.ok(await isAdmitted(hosts[0], timeout));
  }));

test.run();
