/** A store of several times its limit, on real threads and files. */
import { mkdtempDisposableSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster } from '../../../src/index.ts';
import { linuxPart, loadNative } from '../../../src/platform/addon/binding.ts';

const test = suite('cold state');
const withAddon = linuxPart(loadNative('auto').binding) === undefined ? test.skip : test;
const MIB = 1 << 20;
const VALUES = 5000;
const BATCH = 100;
const textOf = (n: number): string => `${n}`.padEnd(16_000, '.');
const keyOf = (n: number): string => `${n}`.padStart(5, '0');

withAddon('it is written, listed and loaded again, and a start without the setting is refused', async () => {
  // The temporary folder may be in memory, which the setting refuses.
  using folder = mkdtempDisposableSync(join(import.meta.dirname, 'cold-'));
  const options = { directory: folder.path, replicas: 1, shards: 2, workers: 1, memoryBytesMax: 240 * MIB };
  for (const isFirst of [true, false]) {
    await using cluster = await openCluster({ ...options, coldBytesMax: 400 * MIB });
    const store = kv(cluster);
    for (let n = 0; isFirst && n < VALUES; n += BATCH)
      await store.putMany(Array.from({ length: BATCH }, (_, i): [string, string] => [keyOf(n + i), textOf(n + i)]));
    if (isFirst) for (const shard of [0, 1]) cluster.snapshot(shard);
    let count = 0;
    for await (const { value } of store.list('')) assert.ok(value === textOf(count++));
    assert.equal([count, (await store.get(keyOf(7)))?.value === textOf(7)], [VALUES, true]);
    while (cluster.status().shards.some(({ replicas }) => replicas[0].snapshot.bytes === 0)) await store.get(keyOf(0));
    const { coldBytes, coldReads, usedBytes, limitBytes } = cluster.status().memory;
    assert.ok(
      coldBytes > limitBytes && coldReads > 0 && usedBytes < limitBytes,
      JSON.stringify(cluster.status().memory),
    );
  }
  const refusal = await openCluster(options).then(
    (cluster) => cluster.close(),
    (error) => error,
  );
  assert.match(refusal?.message, 'set coldBytesMax again');
});

test.run();
