/** Whole nodes with read grants: what reads see, and what writes pay in virtual time. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { ReadGrantsStatus } from '../../../../src/api/status/status.ts';
import { openClient } from '../../../../src/client/client.ts';
import { kv, type Node } from '../../../../src/index.ts';
import { expectToPass } from '../harness/expect.ts';
import { type Host, KEYS } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { leaderFirst, shardAt } from '../harness/scene.ts';
import { checkedCall } from '../workloads/grant-workload.ts';

const LEASE_MS = 200;
/** The timing is that of production. With the simulator's usual long ticks, grants often lapse. */
const SETTINGS = { shards: 1, workers: 1, readGrants: true, tickMs: 10, heartbeatTicks: 5, electionTimeoutTicks: 40 };
const test = suite('sim read grants');

const grantsAt = (host: Host) => shardAt(host).readGrants as ReadGrantsStatus;
const storeAt = (host: Host) => kv(host.node as Node);
const get = (host: Host, key: string) => host.execute(() => storeAt(host).get(key, { consistency: 'lease' }));

function untilGranted(operator: Operator): Promise<void> {
  return operator.until('all followers hold grants', async () => {
    for (const host of operator.members) await get(host, 'other');
    return leaderFirst(operator.members)
      .slice(1)
      .every((host) => grantsAt(host).isHeld);
  });
}

/** The script gets the leader and then the followers, which hold grants. */
function scripted(title: string, voters: number, script: (operator: Operator, hosts: Host[]) => Promise<void>): void {
  const run = async (operator: Operator): Promise<void> => {
    operator.around.hasEndpoints = true;
    const hosts = await operator.bootstrap(new Array<number>(voters).fill(0));
    // Each client's first write follows an upgrade command, which marks all keys.
    for (const host of hosts) await checkedCall(host, KEYS[0], true);
    for (const host of hosts) await host.execute(() => storeAt(host).put('other', ''));
    await untilGranted(operator);
    await script(operator, leaderFirst(hosts));
  };
  test(title, async () => void (await expectToPass([1], run, SETTINGS)));
}

scripted('a get at any of five voters sees the write before it, and other keys stay local', 5, async (_, hosts) => {
  for (let n = 0; n < 10; n++) {
    const [writer, reader] = [hosts[n % 5], hosts[1 + (n % 4)]];
    await writer.execute(() => storeAt(writer).put('k', `${n}`, { ttlMs: 60_000, id: `write ${n}` }));
    const { localReads } = grantsAt(reader);
    await get(reader, 'other');
    assert.ok(grantsAt(reader).localReads > localReads);
    for (const entry of await Promise.all(hosts.map((host) => get(host, 'k')))) assert.is(entry?.value, `${n}`);
  }
  assert.equal([grantsAt(hosts[0]).holders, grantsAt(hosts[0]).stalls], [4, 0]);
});

scripted(
  'a key that has expired at the leader is absent at every holder',
  3,
  async (operator, [leader, ...holders]) => {
    for (const expiry of [() => ({ ttlMs: 130 }), () => ({ expiresAt: Date.now() + 130 })]) {
      await leader.execute(() => storeAt(leader).put('k', '', expiry()));
      while ((await get(leader, 'k')) !== undefined) await operator.around.world.sleep(1);
      assert.ok(holders.every((host) => grantsAt(host).isHeld));
      assert.equal(await Promise.all(holders.map((host) => get(host, 'k'))), [undefined, undefined]);
    }
  },
);

scripted("a remote client's write marks only its key", 3, async (_, [leader, holder]) => {
  await using client = openClient({ url: leader.url });
  await kv(client).put('k', '');
  await get(holder, 'k');
  let besideWrites = 0;
  for (let n = 0; n < 10; n++) {
    await kv(client).put('k', `${n}`, { ttlMs: 60_000 });
    const { localReads } = grantsAt(holder);
    for (const key of ['other', 'absent']) await get(holder, key);
    assert.is(grantsAt(holder).localReads, localReads + 2);
    if (shardAt(holder).commitWatermark < shardAt(leader).commitWatermark) besideWrites += 1;
    assert.is((await get(holder, 'k'))?.value, `${n}`);
  }
  assert.ok(besideWrites > 0);
});

async function timeWrite({ around }: Operator, host: Host): Promise<number> {
  const start = around.world.now;
  await host.execute(() => storeAt(host).put('k', ''));
  return around.world.now - start;
}

scripted('a killed holder delays writes once, by at most a lease', 3, async (operator, [leader, holder]) => {
  const usualMs = await timeWrite(operator, leader);
  holder.kill();
  const [firstMs, secondMs] = [await timeWrite(operator, leader), await timeWrite(operator, leader)];
  assert.ok(
    firstMs > LEASE_MS / 4 && firstMs <= LEASE_MS + 10 + usualMs && secondMs < LEASE_MS / 4,
    `${[firstMs, secondMs]}`,
  );
  await operator.until('the stall is reported', () => grantsAt(leader).stalls === 1);
});

scripted('a holder that closes delays no write', 3, async (operator, [leader, holder]) => {
  const stopped = holder.stop('close');
  const { world } = operator.around;
  for (const end = world.now + 2 * LEASE_MS; world.now < end || holder.process !== undefined; await world.sleep(5))
    assert.ok((await timeWrite(operator, leader)) < LEASE_MS / 4);
  await stopped;
  assert.is(grantsAt(leader).stalls, 0);
});

scripted(
  'gets stay current through a rolling resharding, and the new shards have grants',
  3,
  async (operator, hosts) => {
    const { world } = operator.around;
    let isDone = false;
    const callers = hosts.map(async (host) => {
      for (; !isDone; await world.sleep(20)) await checkedCall(host, world.prng.pick(KEYS), world.prng.chance(0.2));
    });
    for (const host of hosts) {
      await operator.stop([host]);
      host.commandLine = { members: idsOf(hosts), shards: 2, reshard: 'rolling' };
      host.start();
      await operator.ready([host]);
    }
    const shards = () => hosts.flatMap(({ node }) => node?.status().shards ?? []);
    await operator.until(
      'new shards are read under grants',
      () => shards().length === 6 && shards().some(({ readGrants }) => Number(readGrants?.localReads) > 10),
    );
    isDone = true;
    await Promise.all(callers);
  },
);

test.run();
