/** Release 0.4 (5b3e1354) wrote these fixtures through stored-orders-main.ts. They must never be regenerated. */
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, kv, type Node, type Opened, openCluster, openNode, restore } from '../../../src/index.ts';
import { RedisListener } from '../../../src/server/resp/listener.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { askRedis, CUSTOMERS, type Kind, SHARDS, writeOrders } from './stored-orders.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const TOKYO_HOUR = 9;
const optionsFor = (folder: string, kind: Kind) => ({
  machine: writeOrders(folder, ENTRY, kind, 2),
  shards: SHARDS,
  timeoutMs: 120_000,
  spinUs: 0,
});

async function assertWhole(handle: Opened<Cluster | Node, UntypedMachine>): Promise<void> {
  for (const key of CUSTOMERS) {
    assert.is(await handle.propose(key, { euros: 5, timer: 'soon', afterMs: 1 }, { id: 'before' }), 5);
    assert.is(await handle.propose(key, { euros: 2, timer: 'late', afterMs: 3000 }, { id: 'after' }), 700);
    await until(async () => (await handle.read(key, null)).fired.length > 1);
    const fired = ['soon', 'late'].map((name) => [name, TOKYO_HOUR]);
    assert.equal(await handle.read(key, null), { sum: 700, fired, hour: TOKYO_HOUR });
  }
  assert.is(await kv(handle).increment('count', 1, { id: 'before' }), 1);
  assert.is(await kv(handle).increment('count', 1, { id: 'after' }), 2);
  const lines = ['GET place', 'SELECT 1', 'GET place', 'SELECT 15', 'GET place', 'PERSIST place'];
  const replies = await askRedis({ RespServer, RedisListener }, handle, ...lines);
  assert.is(replies.replaceAll('\r\n', ' '), '$4 zero +OK $3 one +OK $4 last :1 +OK ');
}

const test = suite('data stored by release 0.4');

for (const end of ['closed', 'killed']) {
  test(`a cluster that was ${end} opens with its state, ids, timers, time zone and Redis databases`, async () => {
    using scratch = new MachineModules();
    unpackFixture(`orders-cluster-${end}-5b3e1354.br`, scratch.data);
    await using cluster = await openCluster<UntypedMachine>({
      ...optionsFor(scratch.root, 'plain'),
      directory: scratch.data,
    });
    await assertWhole(cluster);
  });

  test(`nodes that were ${end} open whole`, async () => {
    using scratch = new MachineModules();
    unpackFixture(`orders-nodes-${end}-5b3e1354.br`, scratch.data);
    const members = (await freePorts(3)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
    const options = { ...optionsFor(scratch.root, 'store'), members };
    const nodes = await Promise.all(
      members.map(({ id }) => openNode<UntypedMachine>({ ...options, id, directory: join(scratch.data, `${id}`) })),
    );
    try {
      await assertWhole(nodes[0]);
      for (const node of nodes) for (const key of CUSTOMERS) assert.is((await node.read(key, null)).sum, 700);
    } finally {
      await Promise.all(nodes.map((node) => node.close()));
    }
  });

  test(`a backup of a node that was ${end} restores whole`, async () => {
    using scratch = new MachineModules();
    unpackFixture(`orders-backup-${end}-5b3e1354.br`, scratch.root);
    await restore(join(scratch.root, 'orders.synod'), scratch.data);
    const options = optionsFor(scratch.root, 'store');
    await using cluster = await openCluster<UntypedMachine>({ ...options, directory: scratch.data, replicas: 1 });
    await assertWhole(cluster);
  });
}

test.run();
