/** Values of nearly 1 MiB need no setting in a new cluster, also at a node that joins it later. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, loadNodeConfig, openCluster, openNode } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';

const LARGE = 'v'.repeat(2 ** 20 - 128);
const test = suite('large values');
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-large-'));
});

test.after.each(() => rmSync(root, { recursive: true, force: true }));

test('a new cluster takes large values between small ones, also after a restart', async () => {
  for (const start of [1, 2]) {
    await using cluster = await openCluster({ directory: root, shards: 1, replicas: 1 });
    const store = kv(cluster);
    const values = Array.from({ length: 12 }, (_, i) => (i % 3 === 0 ? LARGE : `small ${start}`.repeat(1000 * i)));
    await Promise.all(values.map((value, i) => store.put(`key-${i}`, value)));
    for (const [i, value] of values.entries()) assert.ok((await store.get(`key-${i}`))?.value === value);
    assert.is((await store.getMany(values.map((_, i) => `key-${i}`))).length, values.length);
    assert.is(await codeOf(store.put('key', 'v'.repeat(2 ** 20))), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
  }
});

test('a cluster of an earlier release keeps its limit', async () => {
  unpackFixture('store-8113388.br', root);
  const { replicas } = JSON.parse(readFileSync(join(root, 'cluster.json'), 'utf8'));
  await using cluster = await openCluster({ directory: root, replicas });
  assert.is(await codeOf(kv(cluster).put('key', 'v'.repeat(70_000))), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
});

test("a node that joins takes the cluster's limit", async () => {
  const members = (await freePorts(2)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const options = (id: number) => ({ id, members: members.slice(0, id), shards: 1, directory: join(root, `${id}`) });
  await using first = await openNode({ ...options(1), bootstrap: true });
  await first.ready();
  const { config } = await loadNodeConfig({ options: { ...options(2), join: true } });
  const joining = openNode(config);
  await first.changeMembers(members);
  await using second = await joining;
  await kv(second).put('key', LARGE);
  assert.ok((await kv(first).get('key'))?.value === LARGE);
  assert.is((await loadNodeConfig({ options: options(2) })).config.payloadBytesMax, 2 ** 20);
});

test.run();
