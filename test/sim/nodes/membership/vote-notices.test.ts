/** Whole nodes that are far apart: what writes and reads cost in virtual time, without any forcing. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, type Node } from '../../../../src/index.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { leaderFirst, shardAt, startVoters } from '../harness/scene.ts';
import { isAheadOfLeader } from '../workloads/notice-workload.ts';

const ROUND_TRIP_MS = 60;
/** The timing is that of production. Simulated nodes have leases only beside `readGrants`, which no follower uses here. */
const SETTINGS = { shards: 1, workers: 1, readGrants: true, tickMs: 10, heartbeatTicks: 5, electionTimeoutTicks: 40 };
const test = suite('sim nodes: vote notices');

const storeAt = (host: Host) => kv(host.node as Node);
const put = (host: Host, value = '') => host.execute(() => storeAt(host).put('k', value));
const get = (host: Host, consistency: 'linearizable' | 'lease' = 'linearizable') =>
  host.execute(() => storeAt(host).get('k', { consistency }));

/** Returns the number of round trips that `call` takes. */
async function trips({ around }: Operator, call: () => Promise<unknown>): Promise<number> {
  const start = around.world.now;
  await call();
  return (around.world.now - start) / ROUND_TRIP_MS;
}

/** Makes `count` calls that begin `apartMs` after each other, and returns the round trips of the slowest. */
async function slowest(
  operator: Operator,
  count: number,
  apartMs: number,
  call: () => Promise<unknown>,
): Promise<number> {
  const calls: Promise<number>[] = [];
  for (; calls.length < count; await operator.around.world.sleep(apartMs)) calls.push(trips(operator, call));
  return Math.max(...(await Promise.all(calls)));
}

async function start(operator: Operator): Promise<Host[]> {
  operator.network.latency = () => ROUND_TRIP_MS / 2;
  const hosts = await startVoters(operator, 3);
  await operator.until('the first node leads', () => shardAt(hosts[0]).role === 'leader');
  for (const host of hosts) await put(host);
  await operator.around.world.sleep(1000);
  return hosts;
}

async function writesTakeOneTrip(operator: Operator, hosts: Host[]): Promise<void> {
  for (const writer of hosts) {
    const took = await trips(operator, () => put(writer, `${writer.id}`));
    assert.ok(took < 1.2, `a put at node ${writer.id} takes ${took} round trips`);
    assert.is(isAheadOfLeader(writer, hosts), writer !== hosts[0]);
    for (const entry of await Promise.all(hosts.map((host) => get(host)))) assert.is(entry?.value, `${writer.id}`);
  }
}

async function readsOverlap(operator: Operator, hosts: Host[]): Promise<void> {
  const writes = slowest(operator, 20, 11, () => put(hosts[1]));
  const took = await Promise.all(hosts.map((host) => slowest(operator, 60, 3, () => get(host))));
  assert.ok(Math.max(...took, await writes) < 1.35, `gets take up to ${took} round trips`);
}

async function leaseReadsStayFast(operator: Operator, [leader, follower]: Host[]): Promise<void> {
  await put(follower, 'new');
  assert.is((await get(leader, 'lease'))?.value, 'new');
  const [took] = await Promise.all([
    slowest(operator, 30, 50, () => get(leader, 'lease')),
    slowest(operator, 30, 50, () => put(follower)),
  ]);
  assert.ok(took < 0.1, `lease gets take up to ${took} round trips`);
  await operator.around.world.sleep(1000);
  assert.ok((await trips(operator, () => put(follower))) < 1.2, 'notices resume');
}

async function writeSurvivesItsLeader(operator: Operator, [leader, follower, third]: Host[]): Promise<void> {
  await put(follower, 'last');
  assert.ok(isAheadOfLeader(follower, [leader]));
  leader.kill();
  await operator.until('another node leads', () => shardAt(leaderFirst([follower, third])[0]).role === 'leader');
  assert.is((await get(third))?.value, 'last');
}

test('every call takes one round trip, lease gets take none, and an early answer outlasts the leader', async () => {
  const script = async (operator: Operator): Promise<void> => {
    const hosts = await start(operator);
    for (const step of [writesTakeOneTrip, readsOverlap, leaseReadsStayFast, writeSurvivesItsLeader])
      await step(operator, hosts);
  };
  await expectToPass([1], script, SETTINGS);
});

test.run();
