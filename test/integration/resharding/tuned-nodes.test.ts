/** Applies the lines that `synod tune` prints to a cluster that serves. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { needsReshard, readExistingCluster, settingsLines } from '../../../src/cli/tune/apply-advice.ts';
import { kv, loadNodeConfig, openNode } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const TIMEOUT_MS = 120_000;

const test = suite('integration: the advice of synod tune');

test('the recommended lines can be deployed one node at a time, while the cluster serves', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-tuned-'));
  const members = (await freePorts(3)).map((port, at) => `${at + 1}@127.0.0.1:${port}`).join();
  const file = join(root, 'synod.yaml');
  const open = async (id: number, bootstrap = false) => {
    const options = { id, members, bootstrap, directory: join(root, `${id}`), timeoutMs: TIMEOUT_MS };
    return openNode((await loadNodeConfig({ file, options })).config);
  };
  writeFileSync(file, 'shards: 2\nworkers: 1');
  const nodes = await Promise.all([1, 2, 3].map((id) => open(id, true)));
  try {
    await Promise.all(nodes.map((node) => node.ready(TIMEOUT_MS)));
    const best = { shards: 3, workers: 1 };
    writeFileSync(file, settingsLines(best, needsReshard(readExistingCluster(join(root, '1')), best)).join('\n'));
    for (const at of nodes.keys()) {
      await nodes[at].close();
      assert.is(await kv(nodes[(at + 1) % 3]).increment('restarts'), at + 1);
      nodes[at] = await open(at + 1);
      await nodes[at].ready(TIMEOUT_MS);
    }
    await until(() => nodes.every((node) => node.status().shards.length === best.shards), TIMEOUT_MS);
    assert.is((await kv(nodes[0]).get('restarts'))?.value, '3');
  } finally {
    await Promise.all(nodes.map((node) => node.close()));
    rmSync(root, { recursive: true, force: true });
  }
});

test.run();
