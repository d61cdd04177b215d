/**
 * Commit b7a1e9ed wrote the fixture: three nodes whose snapshots end at different slots, of which node 3 missed the last
 * ten writes. It must never be regenerated.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openNode } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';

const KEYS = Array.from({ length: 40 }, (_, n) => n);

const test = suite('stored nodes');
const more = effort(test.skip, test);

test('nodes of release 0.3 keep their data and agree on their history, also after new snapshots', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-stored-nodes-'));
  unpackFixture('three-nodes-b7a1e9ed.br', root);
  const members = (await freePorts(3)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const lines: string[] = [];
  const note = (_fields: object, text: string): void => void lines.push(text);
  const logger = { debug: note, info: note, warn: note, error: note };
  try {
    for (const run of [1, 2]) {
      const nodes = await Promise.all(
        members.map(({ id }) => openNode({ id, members, directory: join(root, `${id}`), shards: 1, logger })),
      );
      try {
        for (const node of nodes) {
          await node.ready();
          await kv(node).put('later', `${run} ${node.id}`);
          await Promise.all(KEYS.map(async (n) => assert.is((await kv(node).get(`key-${n}`))?.value, `value ${n}`)));
          node.snapshot(0);
          await until(() => node.status().shards[0].snapshot.taken > 0);
        }
      } finally {
        await Promise.all(nodes.map((node) => node.close()));
      }
    }
    assert.not.match(lines.join('\n'), /differ/);
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
});

test('a cluster that routes by whole keys lets a lost node rejoin, also with bootstrap left on', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-stored-nodes-'));
  const members = (await freePorts(3)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const shared = { members, shards: 2, workers: 1, timeoutMs: 60_000, startTimeoutMs: 60_000 };
  const open = (id: number, options = {}) => openNode({ ...shared, id, directory: join(root, `${id}`), ...options });
  const keys = KEYS.map((n) => `${n}{tag}`);
  let nodes = await Promise.all(members.map(({ id }) => open(id, { bootstrap: true })));
  const closeAll = () => Promise.all(nodes.map((node) => node.close()));
  try {
    await Promise.all(nodes.map((node) => node.ready()));
    await closeAll();
    for (const { id } of members) {
      const path = join(root, `${id}`, 'node.json');
      const { routesByTag, crc32c, ...oldest } = JSON.parse(readFileSync(path, 'utf8'));
      writeFileSync(path, JSON.stringify(oldest));
    }
    nodes = await Promise.all(members.map(({ id }) => open(id)));
    await Promise.all(nodes.map((node) => node.ready()));
    assert.is(new Set(keys.map((key) => nodes[0].shardOf(key))).size, 2);
    await Promise.all(keys.map((key) => kv(nodes[0]).put(key, key)));
    for (const bootstrap of [false, true]) {
      await nodes[2].close();
      rmSync(join(root, '3'), { recursive: true });
      nodes[2] = await open(3, { bootstrap, lostReplicas: 'rejoin' });
      await nodes[2].ready();
      assert.equal(await Promise.all(keys.map(async (key) => (await kv(nodes[2]).get(key))?.value)), keys);
    }
  } finally {
    await closeAll();
    rmSync(root, { recursive: true, force: true });
  }
});

more(
  'they can change their shard count at their first start, while their logs still have the oldest rules',
  async () => {
    const root = mkdtempSync(join(tmpdir(), 'synod-stored-nodes-'));
    unpackFixture('three-nodes-b7a1e9ed.br', root);
    const members = (await freePorts(3)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
    const options = { members, shards: 2, reshard: true, timeoutMs: 60_000 };
    const nodes = await Promise.all(
      members.map(({ id }) => openNode({ ...options, id, directory: join(root, `${id}`) })),
    );
    try {
      for (const node of nodes) {
        assert.is(node.status().shards.length, 2);
        await kv(node).put('later', `${node.id}`);
        await Promise.all(KEYS.map(async (n) => assert.is((await kv(node).get(`key-${n}`))?.value, `value ${n}`)));
      }
    } finally {
      await Promise.all(nodes.map((node) => node.close()));
      rmSync(root, { recursive: true, force: true });
    }
  },
);

test.run();
