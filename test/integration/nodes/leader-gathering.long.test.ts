/** Under a moderate load, one node takes over the busy shards, and no write fails or is applied twice. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/index.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';
import { until } from '../../support/until.ts';

const KEYS = Array.from({ length: 1024 }, (_, n) => `key-${n}`);

const test = suite('leader gathering');

test('busy shards move to the leader of shard 0 without a failed write', async () => {
  await using cluster = await openLocalNodes({ shards: 4, timeoutMs: 60_000 });
  const node = cluster.nodes[1];
  const store = kv(node);
  let rounds = 0;
  await until(async () => {
    rounds += 1;
    const counts = await Promise.all(KEYS.map((key) => store.increment(key)));
    assert.ok(counts.every((count) => count === rounds));
    const leaders = node.status().shards.map(({ leader }) => leader);
    return leaders.every((leader) => leader > 0 && leader === leaders[0]);
  }, 170_000);
});

test.run();
