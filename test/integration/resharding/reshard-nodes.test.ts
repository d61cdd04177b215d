/** Three node processes change their shard count and their workers through their settings. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { kv } from '../../../src/index.ts';
import { NodeCluster } from '../../support/node-cluster.ts';
import { freePorts } from '../../support/node-process.ts';

const KEYS = Array.from({ length: 40 }, (_, n) => `key-${100 + n}`);

const test = suite('integration: resharding nodes');

test('killed nodes, of which one was behind, keep every write, and an open client sees all new shards', async () => {
  const ports = await freePorts(3);
  const cluster = await NodeCluster.make(3, { shards: 2, workers: 1 });
  const startAll = async (options: object): Promise<void> => {
    await Promise.all(ports.map((listen, index) => cluster.start(index, { ...options, client: { listen } })));
    await cluster.ready();
  };
  const client = openClient({ url: ports.map((port) => `http://127.0.0.1:${port}`).join(), timeoutMs: 60_000 });
  try {
    await startAll({ bootstrap: true });
    const store = kv(client);
    const sum = await store.increment('sum', 1, { id: 'once' });
    await cluster.kill(2);
    await Promise.all(KEYS.map((key) => store.put(key, key, { ttlMs: 3_600_000 })));
    await Promise.all([cluster.kill(0), cluster.kill(1)]);

    await startAll({ shards: 5, workers: 2, reshard: true });
    const listed = await store.list('key-').toArray();
    assert.equal(
      listed.map(({ value }) => value),
      KEYS,
    );
    assert.is(await store.increment('sum', 1, { id: 'once' }), sum);
    const { shards, workers } = await cluster.node(2).status();
    assert.equal([shards.length, workers.length], [5, 2]);

    // The request may stay in the settings, and the member that was behind is needed for the majority.
    await Promise.all([cluster.kill(0), cluster.kill(2)]);
    await cluster.start(2, { shards: 5, workers: 2, reshard: true, client: { listen: ports[2] } });
    assert.is(await store.count('key-'), KEYS.length);
  } finally {
    await client.close();
    await cluster.close();
  }
});

test.run();
