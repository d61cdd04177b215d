/** TTLs, timers, the delays of jobs and rate limits count the time that the cluster was down. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Node } from '../../../../src/handles/node.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { kv } from '../../../../src/store/open.ts';
import { queue } from '../../../../src/store/recipes/queue.ts';
import { rateLimiter } from '../../../../src/store/recipes/rate-limiter.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { callAt, launch, leaderFirst, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const MINUTE_MS = 60_000;
const LONG_MS = 10 * MINUTE_MS;
/** What changes of leader may add to a TTL, and the time that a read takes. */
const LATE_MS = 4000;
const [FIRST, SECOND] = [1, 2].map(
  (version) => new URL(`../machines/codes-machine.js?version=${version}`, import.meta.url).href,
);

const at = <Result>(host: Host, call: (node: Node) => Promise<Result>) => host.execute(() => call(host.node as Node));

const take = (host: Host, perMs: number) =>
  at(host, (node) => rateLimiter(node, `${perMs}`, { limit: 1, perMs }).take('ann'));

async function stopFor(operator: Operator, hosts: Host[], ms: number): Promise<void> {
  for (const host of hosts) await host.stop('power cut');
  operator.around.world.wallStepMs += ms;
}

async function restart(operator: Operator, hosts: Host[], machine = FIRST): Promise<Host> {
  await stopFor(operator, hosts, 5 * MINUTE_MS);
  for (const host of hosts) await launch(operator, host, machine);
  await operator.ready();
  return hosts[0];
}

async function restore(operator: Operator, hosts: Host[], shards?: number): Promise<Host> {
  await operator.until('a node is backed up', () => hosts[0].backUp());
  await stopFor(operator, hosts, 5 * MINUTE_MS);
  const host = Object.assign(operator.newHost({ members: [] }), { backup: hosts[0].backup, hasClient: false });
  operator.around.settings.shards = shards ?? 2;
  await operator.runTool(host, { name: 'restore', ...(shards && { shards, machine: FIRST }) });
  operator.found([host], false);
  await operator.start([host]);
  await operator.ready();
  return host;
}

/** Each returns a host that serves afterwards. */
const OUTAGES: Record<string, (operator: Operator, hosts: Host[]) => Promise<Host>> = {
  'a power cut': restart,
  'a restore': restore,
  'a restore with other shards': (operator, hosts) => restore(operator, hosts, 3),
  async 'a stop for a new version, whose migration sets a TTL'(operator, hosts) {
    const host = await restart(operator, hosts, SECOND);
    await operator.until('version 2 is active', () => host.node?.status().machine?.activeVersion === 2);
    const leftMs = (await callAt(host, 'read', 'long', 'migrated')) as number;
    assert.ok(leftMs > LONG_MS - LATE_MS, `${leftMs} ms are left`);
    return host;
  },
  async 'the loss of the majority'(operator, [leader, other, survivor]) {
    await stopFor(operator, [leader, other], 0);
    await operator.around.world.sleep(MINUTE_MS + LATE_MS);
    for (const host of [leader, other]) await launch(operator, host);
    await operator.ready();
    return survivor;
  },
  async 'the loss of all followers'(operator, [leader, ...others]) {
    await stopFor(operator, others, 0);
    await operator.around.world.sleep(MINUTE_MS + LATE_MS);
    await launch(operator, others[0]);
    await operator.around.world.sleep(LATE_MS);
    await launch(operator, others[1]);
    await operator.ready();
    return leader;
  },
};

async function run(script: (operator: Operator, hosts: Host[], startMs: number) => Promise<void>): Promise<void> {
  for (const url of [FIRST, SECOND]) await loadHostedMachine(url);
  const prepared = async (operator: Operator): Promise<void> => {
    const hosts = leaderFirst(await startVoters(operator, 3));
    const startMs = Date.now();
    for (const [key, ttlMs] of Object.entries({ short: MINUTE_MS, long: LONG_MS })) {
      await at(hosts[0], (node) => kv(node).put(key, '1', { ttlMs }));
      await callAt(hosts[0], 'propose', key, ttlMs);
      await at(hosts[0], (node) => queue(node, 'mails').add(1, { delayMs: ttlMs }));
      await at(hosts[0], (node) => queue(node, 'mails').add(1, { delayMs: ttlMs, group: key }));
      await take(hosts[0], ttlMs);
    }
    await operator.around.world.sleep(5000);
    await script(operator, hosts, startMs);
  };
  await expectToPass(seedsFrom(1, effort(1, 10)), prepared, { shards: 2, machine: FIRST });
}

/** Returns what is left of the TTLs of a store's key and of a machine's value. */
async function leftOf(host: Host, key: string): Promise<number[]> {
  return [(await at(host, (node) => kv(node).ttl(key))) ?? 0, (await callAt(host, 'read', key, 'code')) as number];
}

const test = suite('sim node downtime');

for (const [name, outage] of Object.entries(OUTAGES))
  test(`TTLs, timers, delayed jobs and rate limits count ${name}`, () =>
    run(async (operator, hosts, startMs) => {
      const host = await outage(operator, hosts);
      assert.equal([await callAt(host, 'read', 'short', 'seen'), await callAt(host, 'read', 'long', 'seen')], [1, 0]);
      assert.equal(await leftOf(host, 'short'), [0, 0]);
      assert.ok((await take(host, MINUTE_MS)).ok);
      for (const leftMs of [...(await leftOf(host, 'long')), (await take(host, LONG_MS)).retryAfterMs]) {
        const lateMs = Date.now() + leftMs - (startMs + LONG_MS);
        assert.ok(lateMs >= 0 && lateMs < LATE_MS, `a key ends ${lateMs} ms late`);
      }
      const indexed = (node: Node) => (node as unknown as IndexHandle).index('all').count(['code']);
      assert.is(await at(host, indexed), 1);
      assert.is(await at(host, (node) => queue(node, 'mails').delayed()), 2);
    }));

test('a step of the wall clock ends no TTL, even just before the leader dies', () =>
  run(async (operator, [leader, other]) => {
    const { world } = operator.around;
    world.wallStepMs += LONG_MS;
    await world.sleep(2000);
    await leader.stop('kill');
    world.wallStepMs += LONG_MS;
    await world.sleep(5000);
    for (const leftMs of await leftOf(other, 'short')) assert.ok(leftMs > MINUTE_MS - 13_000, `${leftMs} ms are left`);
  }));

interface IndexHandle {
  index(name: string): { count(prefix: unknown[]): Promise<number> };
}

test.run();
