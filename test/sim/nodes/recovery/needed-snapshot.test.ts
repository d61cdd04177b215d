/** What a node reports, and how it answers, while it needs a snapshot that is slow to come or does not fit its disk. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../../src/api/status/overview.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { FileSnapshotStore } from '../../../../src/storage/snapshot/file-store.ts';
import { kv } from '../../../../src/store/open.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { code, launch, leaderFirst, shardAt, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const test = suite('sim nodes: a needed snapshot');
const { freeBytes } = FileSnapshotStore.prototype;
test.after.each(() => void Object.assign(FileSnapshotStore.prototype, { freeBytes }));

const storeAt = ({ node }: Host) => kv(node as Node);
const withoutVote = ({ node }: Host) => node?.status().withoutVote;
const overviewAt = (host: Host) => host.execute(() => host.node?.assess?.() as Promise<Overview>);

/** Runs `script` when the third host is down, and the others have truncated the slots that it lacks. */
function scripted(title: string, script: (operator: Operator, hosts: Host[]) => Promise<void>): void {
  const run = async (operator: Operator): Promise<void> => {
    const hosts = leaderFirst(await startVoters(operator, 3));
    const [leader, follower, late] = hosts;
    await late.stop('kill');
    await operator.around.world.sleep(2000);
    for (let round = 0; round < 6; round++) {
      await leader.execute(() => storeAt(leader).put(`key-${round}`, 'x'.repeat(900_000)));
      for (const host of [leader, follower]) {
        const { taken } = shardAt(host).snapshot;
        await host.execute(async () => (host.node as Node).snapshot(0));
        await operator.until('the snapshot is taken', () => shardAt(host).snapshot.taken > taken);
      }
    }
    await script(operator, hosts);
  };
  const settings = { shards: 1, payloadBytesMax: 1 << 20, laneBytes: 1 << 22, snapshotLogBytes: 0 };
  test(title, async () => void (await expectToPass(seedsFrom(1, 1), run, settings)));
}

scripted('without space for it, the disk is full and nothing is fetched until there is', async (operator, hosts) => {
  const [leader, follower, late] = hosts;
  let free = 100_000;
  FileSnapshotStore.prototype.freeBytes = () => free;
  await launch(operator, late);
  await operator.around.world.sleep(15_000);
  assert.equal(withoutVote(late), [0]);
  assert.match(String(shardAt(late).refusal), 'The snapshot that shard 0 needs has no space');
  for (const call of [() => storeAt(late).get('key-0'), () => storeAt(late).put('key', 'value')])
    assert.is(code(await late.execute<unknown>(call).catch((error) => error)), 'ERR_SYNOD_DISK_FULL');
  const { title, text } = await overviewAt(leader);
  assert.match(title, `node ${late.id} has a full disk`);
  assert.match(text, 'No other node may fail');
  assert.equal(
    [shardAt(late).snapshot.failures, shardAt(leader).snapshot.sentBytes, shardAt(follower).snapshot.sentBytes],
    [1, 0, 0],
  );
  free = 1e9;
  await operator.ready([late]);
  await late.execute(() => storeAt(late).put('key', 'value'));
  assert.equal([shardAt(late).snapshot.error, late.node?.status().workers[0].log], [undefined, 'sound']);
});

scripted('a node has no vote for as long as its transfer takes', async (operator, [leader, , late]) => {
  const { network, around } = operator;
  let hasGivenUp = false;
  late.onLog = (text) => {
    hasGivenUp ||= text.includes('is not catching up');
  };
  network.slowTo.set(late.id, 250);
  await launch(operator, late);
  await around.world.sleep(15_000);
  assert.equal([withoutVote(late), shardAt(late).snapshot.isNeeded], [[0], true]);
  const { voting, title } = await overviewAt(leader);
  assert.equal([voting, title], [2, `Serving, node ${late.id} is catching up`]);
  await operator.ready([late]);
  assert.equal([shardAt(late).snapshot.installed, hasGivenUp], [1, false]);
});

test.run();
