/** Disk use stays within what "Disk space" in src/docs/sizing.md promises: across restarts, and under sustained writes. */
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster } from '../../../src/index.ts';

const MIB = 2 ** 20;
/** Set DISK_USE_SECONDS for the full size: 50 restarts, and three replicas that write for this long. */
const SECONDS = Number(process.env['DISK_USE_SECONDS'] ?? 0);
const [REPLICAS, RESTARTS] = SECONDS > 0 ? [3, 50] : [1, 5];

const test = suite<{ directory: string }>('integration/durability/disk-use');
test.before.each((context) => {
  context.directory = mkdtempSync(join(tmpdir(), 'synod-disk-use-'));
});
test.after.each(({ directory }) => rmSync(directory, { recursive: true }));

/** Files may be renamed or deleted while they are counted. */
function bytesIn(directory: string): number {
  return readdirSync(directory, { withFileTypes: true }).reduce((sum, entry) => {
    const path = join(directory, entry.name);
    return sum + (entry.isDirectory() ? bytesIn(path) : (statSync(path, { throwIfNoEntry: false })?.size ?? 0));
  }, 0);
}

for (const [durability, restarts] of [
  ['auto', RESTARTS],
  ['fs', 2],
] as const) {
  test(`${durability}: one key and ${restarts} restarts stay within 1.5 times the first size`, async ({
    directory,
  }) => {
    const sizes: number[] = [];
    for (let start = 0; start <= restarts; start++) {
      const cluster = await openCluster({ directory, durability, replicas: REPLICAS, shards: 2, workers: 1 });
      try {
        assert.is(await kv(cluster).increment('starts'), start + 1);
        sizes.push(bytesIn(directory));
      } finally {
        await cluster.close();
      }
    }
    const [first, peak] = [sizes[0], Math.max(...sizes)];
    console.log(`${durability}: first ${Math.round(first / MIB)} MiB, peak ${Math.round(peak / MIB)} MiB`);
    assert.ok(peak <= 1.5 * first, `sizes in MiB: ${sizes.map((size) => Math.round(size / MIB))}`);
  });
}

for (const [valueBytes, callers] of [
  [1024, 512],
  [16_384, 32],
]) {
  test(`sustained puts of ${valueBytes} bytes stay within the disk formula`, async ({ directory }) => {
    const [snapshotLogBytes, stateBytes] = SECONDS > 0 ? [256 * MIB, 100 * MIB] : [64 * MIB, 8 * MIB];
    // The manual's formula for one worker, two snapshots kept and no lagging replica.
    const limit = REPLICAS * (4 * snapshotLogBytes + 64 * MIB + 8 * stateBytes);
    const cluster = await openCluster({
      directory,
      replicas: REPLICAS,
      shards: 4,
      workers: 1,
      snapshotLogBytes,
      timeoutMs: 120_000,
    });
    const value = new Uint8Array(valueBytes).fill(1);
    const end = performance.now() + SECONDS * 1000;
    let puts = 0;
    let peak = 0;
    const isDone = (): boolean =>
      peak > limit || (SECONDS > 0 ? performance.now() > end : REPLICAS * puts * valueBytes > 1.5 * limit);
    const sampler = setInterval(() => {
      peak = Math.max(peak, bytesIn(directory));
    }, 100);
    const write = async (): Promise<void> => {
      while (!isDone()) {
        const key = `key-${puts++ % (stateBytes / valueBytes)}`;
        await cluster.propose(key, kv.put(key, value));
      }
    };
    try {
      await Promise.all(Array.from({ length: callers }, write));
    } finally {
      clearInterval(sampler);
      await cluster.close();
    }
    const [written, most, allowed] = [REPLICAS * puts * valueBytes, peak, limit].map((n) => Math.round(n / MIB));
    const summary = `${puts} puts of ${valueBytes} bytes: ${written} MiB written, peak ${most} MiB, limit ${allowed} MiB`;
    console.log(summary);
    assert.ok(peak <= limit, summary);
  });
}

test.run();
