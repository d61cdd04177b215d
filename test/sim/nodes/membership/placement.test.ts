/** Where whole nodes place the leaders of their shards by default. */
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeOptions } from '../../../../src/config/index.ts';
import { SpreadTrial } from '../../../../src/coordinator/workers/spread-trial.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/store/open.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const test = suite('sim node placement');

// The nodes have loopback addresses, so their leaders spread only if the host has a core for each.
const { availableParallelism } = os;
function setCores(count: () => number): void {
  os.availableParallelism = count;
  syncBuiltinESMExports();
}
test.before(() => setCores(() => 3));
test.after(() => setCores(availableParallelism));

/** Waits until node 3 reports these leaders, and checks that it serves. */
type Expect = (leaders: string) => Promise<void>;

const shardsAt = ({ node }: Host) => (node as Node).status().shards;

function scripted(
  title: string,
  script: (operator: Operator, hosts: Host[], expect: Expect) => Promise<void>,
  settings?: NodeOptions,
  /** Is added to the round trips of node 1. */
  distanceMs = 0,
): void {
  const play = async (operator: Operator): Promise<void> => {
    const { network, around } = operator;
    if (distanceMs > 0) network.latency = () => 1 + (around.world.current.process.host === 1 ? distanceMs : 0);
    const hosts = await startVoters(operator, 3);
    await script(operator, hosts, async (leaders) => {
      const areThere = (): boolean => shardsAt(hosts[2]).every(({ shard, leader }) => `${leader}` === leaders[shard]);
      await operator.until(`the leaders are ${leaders}`, areThere);
      await operator.expectService(hosts[2]);
    });
  };
  test(title, async () => void (await expectToPass(seedsFrom(1, effort(1, 4)), play, { shards: 4, ...settings })));
}

scripted(
  'one node leads all shards at the start, after a failover and after the return',
  async (operator, hosts, expect) => {
    await expect('1111');
    await operator.stop([hosts[0]]);
    await expect('2222');
    await operator.start([hosts[0]]);
    await expect('1111');
  },
);

scripted('a shard that the operator has moved stays, and takes no other along', async (operator, [first], expect) => {
  await expect('1111');
  await first.execute(() => (first.node as Node).transferLeadership(0, 3));
  await expect('3111');
  const ballots = (): number[] => shardsAt(first).map(({ ballot }) => ballot);
  const before = ballots();
  await operator.idle(30_000);
  assert.equal(ballots(), before);
});

scripted(
  'the next voter leads the shards that canLead denies to the first',
  (_operator, _hosts, expect) => expect('1222'),
  {
    canLead: (shard, node) => node !== 1 || shard === 0,
  },
);

scripted("all nodes follow the first voter's trial", async (operator, [first], expect) => {
  const { sample } = SpreadTrial.prototype;
  await expect('1111');
  try {
    // The simulated load is too light to start a trial.
    SpreadTrial.prototype.sample = function (this: SpreadTrial) {
      sample.call(this, this.isSpread ? 2e8 : 1e8);
    };
    await expect('1231');
    await operator.idle(30_000);
    assert.equal(
      shardsAt(first).map(({ leader }) => leader),
      [1, 2, 3, 1],
    );
  } finally {
    SpreadTrial.prototype.sample = sample;
  }
  await expect('1111');
});

scripted(
  'a leader that is far from both others steps aside for good, and says why',
  async (operator, hosts, expect) => {
    const { world } = operator.around;
    await expect('1111');
    const lines: string[] = [];
    hosts[0].onLog = (text) => void lines.push(text);
    await expect('2222');
    await operator.until('node 1 is distant', () => shardsAt(hosts[2])[0].preferred === 2);
    assert.match(lines.join('\n'), /Node 1 is distant: it reaches a majority in 15\d\.\d ms, and node 2 in 2\.\d ms/);
    const before = shardsAt(hosts[2]).map(({ ballot }) => ballot);
    await world.sleep(30_000);
    assert.equal(
      shardsAt(hosts[2]).map(({ ballot }) => ballot),
      before,
    );
    const start = world.now;
    await hosts[2].execute(() => kv(hosts[2].node as Node).put('key', 'value'));
    assert.ok(world.now - start < 75, `a put took ${world.now - start} ms of virtual time`);
    await operator.stop([hosts[1]]);
    await operator.expectService(hosts[2]);
  },
  {},
  150,
);

test.run();
