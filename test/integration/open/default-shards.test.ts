/** What a cluster gets if its settings leave the shard count open. */
import { rejects } from 'node:assert';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, loadNodeConfig, type NodeOptions, openCluster, openNode, type Store } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';

const test = suite('integration: the default shard count');

function putTogether(store: Store): Promise<unknown> {
  return store.transaction((tx) => {
    for (const key of 'abcdef') tx.put(key, 'new');
  });
}

test('a transaction over any keys works, and names hash tags once the count has grown', async () => {
  using root = mkdtempDisposableSync(join(tmpdir(), 'synod-default-shards-'));
  const open = (options = {}) => openCluster({ directory: root.path, replicas: 1, reshard: true, ...options });
  {
    await using cluster = await open();
    await putTogether(kv(cluster));
  }
  await (await open({ shards: 3 })).close();
  await using cluster = await open();
  assert.equal([cluster.status().shards.length, await kv(cluster).count('')], [3, 6]);
  await rejects(putTogether(kv(cluster)), { code: 'ERR_SYNOD_CROSS_SHARD', message: /same hash tag/ });
});

test('a node that rejoins takes the count of its cluster, and is refused with another one', async () => {
  using root = mkdtempDisposableSync(join(tmpdir(), 'synod-default-shards-'));
  const members = (await freePorts(3)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const optionsOf = (id: number, name: string): NodeOptions => ({ id, members, directory: join(root.path, name) });
  const nodes = await Promise.all(
    members.map(({ id }) => openNode({ ...optionsOf(id, `${id}`), shards: 2, bootstrap: true })),
  );
  try {
    await kv(nodes[0]).put('key', 'value', { timeout: 60_000 });
    await nodes[2].close();
    const options = { ...optionsOf(3, 'empty'), lostReplicas: 'rejoin' } as const;
    await rejects(openNode({ ...options, shards: 1 }), /has 2 shards, not 1/);
    const { config } = await loadNodeConfig({ options: { ...options, reshard: 'rolling' } });
    nodes[2] = await openNode(structuredClone(config));
    assert.is((await kv(nodes[2]).get('key', { timeout: 60_000 }))?.value, 'value');
    const { shards, reshard } = nodes[2].status();
    assert.equal([shards.length, reshard], [2, undefined]);
  } finally {
    await Promise.all(nodes.map((node) => node.close()));
  }
});

test.run();
