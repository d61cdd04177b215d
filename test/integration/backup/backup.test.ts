/** A cluster is backed up under load, and goes on from the backup as one node, as three, and in one process; a node that is left alone recovers. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forceNewCluster } from '../../../src/backup/force-new-cluster.ts';
import { type Cluster, kv, type Node, type NodeOptions, openCluster, openNode, restore } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const KEYS = Array.from({ length: 60 }, (_, index) => `key-${index}`);
const SHARDS = 3;

const test = suite<{ root: string; file: string }>('backup');
const more = effort(test.skip, test);

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-backup-'));
  context.file = join(context.root, 'backup');
});
test.after.each(({ root }) => rmSync(root, { recursive: true, force: true }));

type Handle = Cluster | Node;

async function get(handle: Handle, key: string): Promise<string> {
  return new TextDecoder().decode(kv.decodeReply(await handle.read(key, kv.get(key))).value);
}

async function put(handle: Handle, key: string, value: string): Promise<number> {
  return kv.decodeReply(await handle.propose(key, kv.put(key, value))).revision;
}

async function expectAll(handle: Handle, value: string): Promise<void> {
  for (const key of KEYS) assert.is(await get(handle, key), value, key);
}

async function startAll(root: string, name: string, ids: readonly number[], more: NodeOptions = {}): Promise<Node[]> {
  const ports = await freePorts(ids.length);
  const members = ids.map((id, index) => `${id}@127.0.0.1:${ports[index]}`).join();
  const options = { members, shards: SHARDS, workers: 1, ...more };
  return await Promise.all(ids.map((id) => openNode({ ...options, id, directory: join(root, `${name}-${id}`) })));
}

for (const durability of effort(['auto'] as const, ['auto', 'memory'] as const))
  test(`${durability}: a backup under load contains every write acknowledged before the call`, async ({
    root,
    file,
  }) => {
    const place = durability === 'memory' ? {} : { directory: join(root, 'data') };
    const cluster = await openCluster({ ...place, replicas: effort(1, 3), shards: SHARDS, durability });
    await Promise.all(KEYS.map((key) => put(cluster, key, 'before')));
    let isOver = false;
    let last = 0;
    const load = (async () => {
      for (let i = 0; !isOver; i++) last = Math.max(last, await put(cluster, `other-${i % 100}`, 'x'.repeat(1000)));
    })();
    assert.ok((await cluster.backup(file)) > 0);
    isOver = true;
    await load;
    await cluster.close();
    await restore(file, join(root, 'one-7'));
    const [node] = (await startAll(root, 'one', [7])) as [Node];
    await node.ready();
    await expectAll(node, 'before');
    assert.ok((await put(node, 'other-0', 'x')) > last, 'no revision comes twice');
    await node.close();
  });

more('three nodes and an in-process cluster start from one backup and survive restarts', async ({ root, file }) => {
  const [source] = (await startAll(root, 'source', [1], { bootstrap: true })) as [Node];
  await source.ready();
  await Promise.all(KEYS.map((key) => put(source, key, 'old')));
  await source.backup(file);
  await source.close();
  for (const name of ['three-1', 'three-2', 'three-3', 'cluster']) await restore(file, join(root, name));
  const starts = [
    ['old', 'new'],
    ['new', 'newer'],
  ] as const;
  for (const [value, next] of starts) {
    const nodes = await startAll(root, 'three', [1, 2, 3]);
    const [first, second, third] = nodes as [Node, Node, Node];
    await third.ready();
    await expectAll(third, value);
    await Promise.all(KEYS.map((key) => put(first, key, next)));
    await expectAll(second, next);
    await Promise.all(nodes.map((node) => node.close()));
    const cluster = await openCluster({ directory: join(root, 'cluster'), shards: SHARDS });
    await expectAll(cluster, value);
    await Promise.all(KEYS.map((key) => put(cluster, key, next)));
    await cluster.close();
  }
});

more('the last of three nodes is recovered as a new cluster with every acknowledged write', async ({ root }) => {
  const nodes = await startAll(root, 'lost', [1, 2, 3], { bootstrap: true });
  const [first] = nodes as [Node];
  await first.ready();
  const revisions = await Promise.all(KEYS.map((key) => put(first, key, 'precious')));
  await expectAll(first, 'precious');
  await Promise.all(nodes.map((node) => node.close()));
  const recovery = await forceNewCluster(join(root, 'lost-1'));
  assert.is(recovery.shards.length, SHARDS);
  const [left] = (await startAll(root, 'lost', [1])) as [Node];
  await left.ready();
  await expectAll(left, 'precious');
  assert.ok((await put(left, 'key-0', 'later')) > Math.max(...revisions) + 1000);
  const members = `1@127.0.0.1:${left.status().members[0]?.port},4@127.0.0.1:${await freePorts(1)}`;
  const joining = openNode({ id: 4, directory: join(root, 'new-4'), members, shards: SHARDS, workers: 1, join: true });
  const isTaken = (): Promise<boolean> =>
    left.changeMembers(members).then(
      () => true,
      () => false,
    );
  await until(() => Promise.race([isTaken(), joining.then(() => true)]));
  const joined = await joining;
  assert.is(await get(joined, 'key-0'), 'later');
  await Promise.all([joined.close(), left.close()]);
});

test.run();
