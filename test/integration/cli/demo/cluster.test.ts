import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Histogram } from '../../../../src/base/histogram.ts';
import { type ClientCluster, DemoCluster, makeClients } from '../../../../src/cli/demo/cluster.ts';
import { parseDemoOptions } from '../../../support/parse-flags.ts';

const COMMANDS_MAX = 10_000;
const options = parseDemoOptions(['--shards', '3', '--durability', 'memory', '--in-flight', '48']);

const test = suite<{ cluster: DemoCluster }>('demo cluster');

test.before(async (context) => {
  context.cluster = await DemoCluster.open(options, '', COMMANDS_MAX);
});
test.after(({ cluster }) => cluster.close());

test('the cluster reports its device, durability and workers', ({ cluster }) => {
  assert.equal([cluster.device, cluster.durable, cluster.workers], ['memory', false, 1]);
  assert.is(cluster.leaders.length, 3);
});

test('every shard has a lane whose session is open', async ({ cluster }) => {
  for (let shard = 0; shard < 3; shard++) {
    const lane = await cluster.openLane(shard);
    assert.is(lane.shard, shard);
    const offset = lane.claim(64);
    assert.ok(offset > 0);
    lane.words.fill(0, offset >> 2, (offset >> 2) + 16);
    lane.words[offset >> 2] = 100 + shard;
    lane.words[(offset >> 2) + 2] = 1;
    lane.publish();
    while (lane.poll(() => {}, 1) === 0) await lane.wait();
  }
});

test('the highest client number of all shards is known', async ({ cluster }) => {
  assert.is(await cluster.highestClient(), 102);
});

test("killing a leader's worker reports the shards that it led, and other replicas take them over", async ({
  cluster,
}) => {
  const before = cluster.leaders;
  const kill = cluster.killLeaderOf(1);
  assert.ok(kill !== undefined);
  assert.equal(
    kill.shards,
    [0, 1, 2].filter((shard) => before[shard] === before[1]),
  );
  await kill.gone;
  assert.is(await cluster.highestClient(), 102);
});

test('all replicas report the same state, including the restarted one', async ({ cluster }) => {
  const reports = await cluster.reports();
  assert.equal(cluster.problems, []);
  assert.is(reports.length, 9);
  for (const { shard, outOfOrder, clients } of reports) {
    assert.is(outOfOrder, 0);
    assert.equal(
      clients.map(({ client, count }) => [client, count]),
      [[100 + shard, 1]],
    );
  }
});

test('no worker is killed if the remaining replicas would not form a quorum', async () => {
  const single = await DemoCluster.open({ ...options, replicas: 1 }, '', COMMANDS_MAX);
  assert.is(single.killLeaderOf(0), undefined);
  await single.close();
});

/** Lanes that take everything and answer nothing. */
function makeCluster(highest: number): ClientCluster {
  const memory = new Uint8Array(4096);
  return {
    shardOf: (key) => Number(key.at(-1)) % 3,
    highestClient: () => Promise.resolve(highest),
    openLane: (shard) =>
      Promise.resolve({
        memory,
        words: new Int32Array(memory.buffer),
        shard,
        claim: () => 64,
        publish() {},
        poll: () => 0,
        wait: () => Promise.resolve(),
      }),
  };
}

const shares = parseDemoOptions(['--shards', '3', '--in-flight', '10', '--keys', '30']);

test('each shard gets one client, with an id above those of earlier runs', async () => {
  const clients = await makeClients(makeCluster(41), shares, new Histogram());
  assert.equal(
    clients.map(({ id, shard }) => [id, shard]),
    [
      [42, 0],
      [43, 1],
      [44, 2],
    ],
  );
});

test('all commands in flight are distributed among the clients', async () => {
  const clients = await makeClients(makeCluster(0), shares, new Histogram());
  assert.equal(
    clients.map((client) => client.fill(1000)),
    [4, 3, 3],
  );
});

test('equal seeds issue equal commands, and different clients issue different ones', async () => {
  const digests = async (): Promise<number[]> => {
    const clients = await makeClients(makeCluster(0), shares, new Histogram());
    for (const client of clients) client.fill(3);
    return clients.map(({ ledger }) => ledger.digest);
  };
  const first = await digests();
  assert.equal(await digests(), first);
  assert.is(new Set(first).size, 3);
});

test.run();
