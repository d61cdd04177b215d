/** Whole nodes, 60 ms apart, whose links carry 8 Mbit/s and lose nothing. The timing is that of production. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { launch, leaderFirst, shardAt, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const BYTES_PER_MS = 1000;
const VALUE_BYTES = 500_000;
const SETTINGS: NodeOptions = {
  ...{ shards: 1, tickMs: 10, heartbeatTicks: 5, electionTimeoutTicks: 40, electionJitterTicks: 30 },
  ...{ payloadBytesMax: 1 << 20, laneBytes: 1 << 22, snapshotLogBytes: 0 },
};

/** Puts `count` values at `host`, `width` at a time. A call that fails ends the run. */
function load(host: Host, count: number, width: number, bytes = VALUE_BYTES): Promise<unknown> {
  let next = 0;
  const caller = async (): Promise<void> => {
    while (next < count) await kv(host.node as Node).put(`file/${next++}`, 'x'.repeat(bytes));
  };
  return host.execute(() => Promise.all(Array.from({ length: width }, caller)));
}

/** Waits for the links to drain, and checks that `host` has received each of `bytes` about once. */
async function expectOnce({ network, around: { world } }: Operator, host: Host, bytes: number): Promise<void> {
  await world.sleep(Math.max(0, network.drainedMs - world.now) + 500);
  const copies = (network.received.get(host.id) ?? 0) / bytes;
  assert.ok(copies >= 1 && copies < 1.2, `node ${host.id} received each byte ${copies.toFixed(2)} times`);
}

const elections = (hosts: Host[]): number[] => hosts.map((host) => shardAt(host).elections);

function play(script: (operator: Operator, hosts: Host[]) => Promise<void>): () => Promise<void> {
  const run = async (operator: Operator): Promise<void> => {
    const { network } = operator;
    network.latency = () => 30;
    const hosts = leaderFirst(await startVoters(operator, 3));
    for (const host of hosts) await load(host, 1, 1, 1);
    for (const { id } of hosts) network.slow.set(id, BYTES_PER_MS);
    network.received.clear();
    await script(operator, hosts);
  };
  return async () => void (await expectToPass(seedsFrom(1, effort(1, 3)), run, SETTINGS));
}

const test = suite('sim node narrow links');

for (const [role, at] of Object.entries({ leader: 0, follower: 1 }))
  test(
    `each value of a ${role} crosses each link once, and the leader stays`,
    play(async (operator, hosts) => {
      const before = elections(hosts);
      await load(hosts[at], 4, 2);
      for (const host of hosts.slice(1 - at)) await expectOnce(operator, host, 4 * VALUE_BYTES);
      assert.equal(elections(hosts), before);
    }),
  );

test(
  'a follower on a narrower link fetches no value that is still on its way, and takes over in a transfer',
  play(async (operator, hosts) => {
    const [leader, , far] = hosts;
    operator.network.slow.clear();
    operator.network.slowTo.set(far.id, BYTES_PER_MS);
    await load(leader, 3, 1);
    await expectOnce(operator, far, 3 * VALUE_BYTES);
    const before = elections(hosts);
    await load(leader, 4, 2);
    const more = load(leader, 4, 1);
    await leader.execute(async () => (leader.node as Node).transferLeadership(0, far.id));
    await more;
    await operator.until('the transfer takes effect', () => shardAt(far).role === 'leader', 5000);
    assert.equal(elections(hosts), [before[0], before[1], before[2] + 1]);
  }),
);

test(
  'a node that catches up receives each value once',
  play(async (operator, [leader, , late]) => {
    await late.stop('kill');
    await load(leader, 4, 2);
    operator.network.received.clear();
    await launch(operator, late);
    const end = shardAt(leader).commitWatermark;
    await operator.until('the node has caught up', () => shardAt(late).commitWatermark >= end);
    await expectOnce(operator, late, 4 * VALUE_BYTES);
  }),
);

test.run();
