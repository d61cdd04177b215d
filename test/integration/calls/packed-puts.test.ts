/** The status counts each put, although the puts of one job travel as one command. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster } from '../../../src/index.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/calls/packed-puts');

for (const native of ['auto', 'off'] as const) {
  test(`native ${native}: 300 puts of one job count as 300 commands`, async () => {
    await using cluster = await openCluster({
      durability: 'memory',
      replicas: 1,
      shards: 1,
      native,
      timeoutMs: 60_000,
    });
    const counts = () => cluster.status().shards[0].replicas[0];
    await kv(cluster).put('first', '');
    const before = { ...counts() };
    await kv(cluster).putMany(Array.from({ length: 300 }, (_, n) => [`key-${n}`, 'value']));
    await until(() => counts().commands >= before.commands + 300);
    assert.is(counts().commands, before.commands + 300);
  });
}

test.run();
