/** A state that exceeds the buffers of a build changes its shard count in each way, and leaves no scratch file. */
import { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, kv, type Node, type NodeOptions, openCluster, openNode, restore } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: resharding through scratch files');
/** The keys alone exceed the buffers, so the index of a rolling change reaches the disk too. */
const KEYS = Array.from({ length: 6000 }, (_, n) => `${n}-`.padEnd(1000, 'k'));

test('a rolling change under writes, a restore and a change at the start keep every key', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-spilled-'));
  const [directory, restored, backup] = ['node', 'restored', 'backup'].map((name) => join(root, name));
  const members = `1@127.0.0.1:${(await freePorts(1))[0]}`;
  const settings = { workers: 1, timeoutMs: 60_000 };
  const open = (options: NodeOptions) => openNode({ ...settings, id: 1, members, directory, ...options });
  const expected = new Map(KEYS.map((key, n) => [key, `${n}`]));
  const check = async (handle: Node | Cluster, shards: number): Promise<void> => {
    const entries = await kv(handle).list('').toArray();
    assert.equal([handle.status().shards.length, entries.length], [shards, expected.size]);
    assert.ok(entries.every(({ key, value }) => expected.get(key) === value));
  };
  try {
    {
      await using first = await open({ shards: 2, bootstrap: true });
      await kv(first).putMany([...expected]);
    }
    {
      await using node = await open({ shards: 3, reshard: 'rolling' });
      for (let n = 0; node.status().shards.length === 2; n++) {
        const key = KEYS[(61 * n) % 3000];
        await (n % 3 === 0 ? kv(node).delete(key) : kv(node).put(key, `changed ${n}`));
        if (n % 3 === 0) expected.delete(key);
        else expected.set(key, `changed ${n}`);
      }
      await until(() => node.status().reshard === undefined);
      await check(node, 3);
      await until(() => !existsSync(join(directory, 'snapshots', 'retired.tmp')));
      await node.backup(backup);
    }
    await restore(backup, restored, { shards: 5 });
    await using cluster = await openCluster({
      ...settings,
      directory: restored,
      replicas: 1,
      shards: 2,
      reshard: true,
    });
    await check(cluster, 2);
    assert.equal(
      readdirSync(root, { recursive: true }).filter((name) => name.includes('scratch')),
      [],
    );
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
});

test.run();
