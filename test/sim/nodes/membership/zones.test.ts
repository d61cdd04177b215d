/** Tries the costs and the timeouts of zones.md on whole nodes that are 200 ms apart, in virtual time. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../../src/api/codecs/codecs.ts';
import { lock, rateLimiter } from '../../../../src/client/recipes/index.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { leaderFirst, shardAt, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const ROUND_TRIP_MS = 200;
const ADVICE: NodeOptions = { electionTimeoutTicks: 100, electionJitterTicks: 60 };
/** The timing is that of production. Simulated nodes have leases only with `readGrants`, but no follower asks for a grant. */
const SETTINGS: NodeOptions = { shards: 1, tickMs: 10, heartbeatTicks: 5, readGrants: true };

type Call = (node: Node, key: string) => Promise<unknown>;

const put: Call = (node, key) => kv(node).put(key, 'value');
const leaseGet: Call = (node, key) => kv(node).get(key, { consistency: 'lease' });
const CALLS: Record<string, Call> = {
  put,
  increment: (node, key) => kv(node).increment(key, 1),
  lock: (node, key) => lock(node, key),
  rateLimit: (node, key) => rateLimiter(node, 'api', { limit: 9, perMs: 1000 }).take(key),
  get: (node, key) => kv(node).get(key),
  session: (node, key) => kv(node).get(key, { consistency: 'session' }),
  update: (node, key) => kv<number>(node, { codec: json }).update(key, (count = 0) => count + 1),
  transaction: (node, key) =>
    kv(node).transaction(async (tx) => {
      for (const name of 'abc') tx.put(key + name, (await tx.get(key + name))?.value ?? 'new');
    }),
};

/** Returns the round trips that a call takes, to a fifth. */
async function tripsOf({ around: { world } }: Operator, host: Host, call: Call): Promise<number> {
  const start = world.now;
  await host.execute(() => call(host.node as Node, `key-${start}`));
  return Math.round((5 * (world.now - start)) / ROUND_TRIP_MS) / 5;
}

/** Checks the round trips of a write and of a linearizable read, from which those of the other calls follow. */
async function expectCosts(operator: Operator, host: Host, write: number, read: number): Promise<void> {
  const costs: Record<string, number> = {};
  for (const [name, call] of Object.entries(CALLS)) costs[name] = await tripsOf(operator, host, call);
  const single = { put: write, increment: write, lock: write, rateLimit: write, update: write };
  assert.equal(costs, { ...single, get: read, session: 0, transaction: read + write });
}

function play(voters: number, script: (operator: Operator, hosts: Host[]) => Promise<void>): () => Promise<void> {
  const run = async (operator: Operator): Promise<void> => {
    operator.network.latency = () => ROUND_TRIP_MS / 2;
    const hosts = leaderFirst(await startVoters(operator, voters));
    for (const host of hosts.slice(0, 2)) await tripsOf(operator, host, put);
    await script(operator, hosts);
  };
  return async () => void (await expectToPass(seedsFrom(1, effort(1, 3)), run, { ...SETTINGS, ...ADVICE }));
}

const test = suite('sim node zones');

test(
  'each of three voters needs one round trip, the lease holds, and a failover is brief',
  play(3, async (operator, hosts) => {
    const [leader, follower] = hosts;
    for (const host of [follower, leader]) await expectCosts(operator, host, 1, 1);
    for (let n = 0; n < 20; n++) {
      await operator.around.world.sleep(23);
      assert.is(await tripsOf(operator, leader, leaseGet), 0);
    }
    assert.is(await tripsOf(operator, follower, put), 2, 'after a lease read at the leader');
    assert.equal(
      hosts.map((host) => shardAt(host).elections),
      [1, 0, 0],
    );
    await leader.stop('kill');
    assert.ok((await tripsOf(operator, follower, put)) < 20);
  }),
);

effort(test.skip, test)(
  'a follower of five voters needs two round trips',
  play(5, async (operator, [leader, follower]) => {
    await expectCosts(operator, follower, 2, 2);
    await expectCosts(operator, leader, 1, 1);
  }),
);

effort(test.skip, test)(
  'a standby needs two round trips',
  play(3, async (operator, voters) => {
    const standby = await operator.offer();
    await operator.change(voters[0], { voters, standbys: [standby] });
    await tripsOf(operator, standby, put);
    await expectCosts(operator, standby, 2, 2);
    assert.is(await tripsOf(operator, standby, leaseGet), 1);
  }),
);

test(
  'a standby can be added at the longest round trip, even with the handshakes of TLS',
  play(1, async (operator, voters) => {
    // A probe takes three one-way trips here. With TLS it takes three round trips of up to 400 ms.
    operator.network.latency = () => 400;
    const standby = await operator.offer();
    await operator.change(voters[0], { voters, standbys: [standby] });
    await operator.expectService(standby);
  }),
);

test.run();
