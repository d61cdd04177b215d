/**
 * In the guest: a cluster of one replica, which no peer can repair, on persistent memory with bad blocks. The blocks are
 * entered in the kernel's list, and the emulated module cannot clear them. Argument: a directory on /dev/pmem0.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, kv, openCluster } from '../../../src/index.ts';
import { until } from '../../support/until.ts';

const SECTOR_BYTES = 512;
const MIB = 2 ** 20;
const WAIT_MS = 240_000;
const VALUE = 'x'.repeat(100_000);

/** The cluster that was opened last. If a failed test left it open, the guest would not exit. */
let latest: Cluster | undefined;

async function open(directory: string): Promise<Cluster> {
  const timeouts = { tickMs: 100, startTimeoutMs: WAIT_MS, timeoutMs: WAIT_MS };
  latest = await openCluster({ directory, durability: 'dax', replicas: 1, shards: 1, spinUs: 0, ...timeouts });
  return latest;
}

const filesIn = (directory: string, name: RegExp): string[] =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => name.test(basename(path)))
    .sort()
    .map((path) => join(directory, path));

/** Tells the kernel that the sector at `offset` of a file is bad. */
function spoil(file: string, offset: number): void {
  const sector = offset / SECTOR_BYTES;
  const extents = execFileSync('filefrag', ['-v', `-b${SECTOR_BYTES}`, file], { encoding: 'utf8' });
  for (const match of extents.matchAll(/^ *\d+: *(\d+)\.\. *(\d+): *(\d+)/gm)) {
    const [first, last, physical] = match.slice(1).map(Number);
    if (sector < first || sector > last) continue;
    writeFileSync('/sys/block/pmem0/badblocks', `${physical + sector - first} 1\n`);
    return;
  }
  throw new Error(`${file} has no block at ${offset}: ${extents}`);
}

const test = suite('bad blocks');
test.after.each(() => latest?.close());

test('bad blocks that never held data do not prevent a start, and a spare file with one is set aside', async () => {
  const directory = mkdtempSync(join(process.argv[2], 'unused-'));
  const first = await open(directory);
  assert.is(first.status().workers[0].device, 'dax');
  await kv(first).put('a', 'kept');
  await first.close();
  spoil(filesIn(directory, /\.seg$/)[0], 8 * MIB);
  spoil(filesIn(directory, /^spare-/)[0], MIB / 4);
  const second = await open(directory);
  assert.is((await kv(second).get('a'))?.value, 'kept');
  for (let n = 0; n < 5; n++) await kv(second).put('b', VALUE);
  assert.is(second.status().workers[0].restarts, 0);
  await second.close();
  assert.ok(filesIn(directory, /^bad-blocks-/).length > 0);
});

test('a store to a block that has gone bad restarts only the worker, and no write is lost', async () => {
  const directory = mkdtempSync(join(process.argv[2], 'store-'));
  const keys = Array.from({ length: 24 }, (_, n) => `key-${n}`);
  const first = await open(directory);
  await kv(first).put('a', 'kept');
  const [segment] = filesIn(directory, /\.seg$/);
  // The kernel checks its list only when it maps a page for writing. Writeback makes it map the segment's pages again.
  execFileSync('sync', [segment]);
  spoil(segment, 2 * MIB + MIB / 8);
  // Without another replica, calls fail until the worker is back.
  for (const key of keys)
    await until(
      () =>
        kv(first)
          .put(key, VALUE)
          .then(
            () => true,
            () => false,
          ),
      WAIT_MS,
    );
  assert.is(first.status().workers[0].restarts, 1);
  await first.close();
  const second = await open(directory);
  for (const key of keys) assert.ok((await kv(second).get(key))?.value === VALUE, key);
  await second.close();
});

test.run();
