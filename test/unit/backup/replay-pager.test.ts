/** Replays and migrations outside a worker, whose state passes through scratch files. */
import { mkdtempDisposableSync, readdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { runReplay, ShardReplayer } from '../../../src/backup/shard-replay.ts';
import { ImageSpool, readSpooled } from '../../../src/backup/spooled-image.ts';
import { loadHostedMachine } from '../../../src/machine/hosting/load.ts';
import { DiskScratchFile } from '../../../src/platform/scratch-file.ts';
import { CLUSTER, KvShard, SLOT, snapshotOf } from '../../support/backup-kit.ts';

const test = suite('backup: scratch files');
const VALUES = Object.fromEntries(Array.from({ length: 1000 }, (_, n) => [`key-${n}`, `${n}`.padEnd(1000, '.')]));
const temporary = () => mkdtempDisposableSync(join(tmpdir(), 'synod-replay-'));

/** Returns a folder that can be created, and one that cannot. */
function foldersIn(root: string): string[] {
  writeFileSync(join(root, 'file'), '');
  return [join(root, 'scratch'), join(root, 'file', 'scratch')];
}

test('a replay is complete with or without its disk, and the next one frees it', async () => {
  using root = temporary();
  const base = { watermark: SLOT, path: join(root.path, 'snapshot') };
  writeFileSync(base.path, snapshotOf(new KvShard(VALUES), 0));
  for (const [index, folder] of foldersIn(root.path).entries()) {
    using replayer = new ShardReplayer(await loadHostedMachine('kv'), undefined, { folder, memoryBytes: 100_000 });
    const generation = { clusterId: CLUSTER, shards: 1, logs: 1 };
    const replay = () => runReplay(replayer.replay(generation, 0, base, SLOT, () => undefined, []) as never);
    const first = await replay();
    const copy = new KvShard().restore(Iterator.from(first.image()).toArray());
    assert.ok(Object.entries(VALUES).every(([key, value]) => copy.get(key) === value));
    assert.is(first.paged!.pager.file.usedBytes > 500_000, index === 0);
    await replay();
    assert.is(first.paged!.pager.file.usedBytes, 0);
  }
});

test('a spooled image keeps in memory its start, and whatever cannot be written', () => {
  using root = temporary();
  const chunks = [1, 2, 3, 4].map((n) => new Uint8Array(100).fill(n));
  for (const [index, folder] of foldersIn(root.path).entries()) {
    const file = new DiskScratchFile(folder, 'image');
    const spool = new ImageSpool(file, 150);
    for (const chunk of chunks) spool.add(chunk);
    assert.is(spool.chunks.filter((chunk) => chunk instanceof Uint8Array).length, [1, 4][index]);
    assert.equal([...readSpooled(file, spool.chunks)], chunks);
    file.close();
  }
  assert.equal(readdirSync(join(root.path, 'scratch')), []);
});

test('a damaged chunk is refused', () => {
  using root = temporary();
  const file = new DiskScratchFile(root.path, 'image');
  const spool = new ImageSpool(file, 0);
  spool.add(new Uint8Array(100));
  file.write(Uint8Array.of(1), 1, 50);
  assert.throws(() => [...readSpooled(file, spool.chunks)], /checksum is wrong.*TMPDIR/);
  file.close();
});

test.run();
