/** Tests the store and a lock on three node processes, one of which is killed. Each process uses its own node. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { lock } from '../../../src/client/recipes/index.ts';
import { kv, openNode } from '../../../src/index.ts';
import type { ByteHost } from '../../../src/store/kv-calls.ts';
import { kv as commands } from '../../../src/wire/kv/single-key.ts';
import { effort } from '../../support/effort.ts';
import { NodeCluster } from '../../support/node-cluster.ts';
import { freePorts, type NodeProcess } from '../../support/node-process.ts';

const OPTIONS = { shards: 2, workers: 1, machine: 'kv' };

const hostOf = (node: NodeProcess): ByteHost => ({
  routing: node.routing(),
  propose: (key, command) => node.propose(key, command),
  read: (key, query, options) => node.read(key, query, { consistency: options?.consistency ?? 'linearizable' }),
});

const test = suite('integration: store over nodes');
const more = effort(test.skip, test);

more("changes made at one node are visible at the others, and a killed node's lock passes to a waiter", async () => {
  const cluster = await NodeCluster.make(3, OPTIONS);
  try {
    await cluster.startAll(true);
    const hosts = [0, 1, 2].map((index) => hostOf(cluster.node(index)));
    const [one, two, three] = hosts.map((host) => kv(host)) as [
      ReturnType<typeof kv>,
      ReturnType<typeof kv>,
      ReturnType<typeof kv>,
    ];
    await two.count('');
    const changes = two.watch('k');
    const seen: string[] = [];
    const watching = (async () => {
      for await (const { key } of changes) if (seen.push(key) === 20) break;
    })();
    await three.count('k');
    for (let n = 0; n < 20; n++) await (n % 2 === 0 ? one : three).put(`k${n}`, 'x', { if: 'absent' });
    await watching;
    assert.is(new Set(seen).size, 20);
    assert.is(await two.count('k'), 20);
    assert.is((await cluster.node(0).routing()).byTag, true);
    for (const tenant of ['acme', 'init', 'zeta']) {
      await one.transaction((tx) => ['ann', 'bob'].map((name) => tx.put(`{${tenant}}:${name}`, 'x')));
      const reply = await cluster.node(2).read(`{${tenant}}:bob`, commands.get(`{${tenant}}:bob`));
      assert.is(commands.decodeReply(reply).status, 'ok', 'a key lies where every call looks');
    }
    const first = await lock(hosts[0] as ByteHost, 'job', { ttlMs: 1000 });
    await cluster.kill(0);
    const second = await lock(hosts[1] as ByteHost, 'job', { ttlMs: 5000 });
    assert.ok(second.token > first.token);
    await second.release();
  } finally {
    await cluster.close();
  }
});

test('a node that stays down after a restart disables no feature', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-minority-'));
  const members = (await freePorts(3)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const open = (ids: number[]) =>
    Promise.all(
      ids.map((id) => openNode({ id, members, directory: join(directory, `${id}`), bootstrap: true, shards: 1 })),
    );
  let nodes = await open([1, 2, 3]);
  try {
    await Promise.all(nodes.map((node) => node.ready()));
    await nodes[0].propose('k', commands.put('k', 'before any upgrade'));
    await Promise.all(nodes.map((node) => node.close()));
    nodes = await open([1, 2]);
    const store = kv(nodes[0]);
    await using held = await lock(nodes[0], 'k');
    await store.put('k', 'v', { expiresAt: Date.now() + 3_600_000, held, id: 'one' });
    assert.is(Math.round(((await store.ttl('k')) ?? 0) / 3_600_000), 1);
  } finally {
    await Promise.all(nodes.map((node) => node.close()));
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
