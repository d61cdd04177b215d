/** Whatever is no whole backup is refused with what it is. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { lineOf } from '../../../src/backup/format.ts';
import { BackupReader } from '../../../src/backup/reader.ts';
import { crc32c } from '../../../src/base/crc32c.ts';
import { readSnapshot } from '../../../src/storage/snapshot/format.ts';
import { backupOf, CLUSTER, KvShard, SLOT } from '../../support/backup-kit.ts';

const test = suite<{ path: string }>('backup/reader');

test.before.each((context) => {
  context.path = join(mkdtempSync(join(tmpdir(), 'synod-read-')), 'file');
});
test.after.each(({ path }) => rmSync(join(path, '..'), { recursive: true }));

/** Reads all parts; the keys of each shard are looked at. */
function readAll(path: string): KvShard[] {
  const reader = new BackupReader(path);
  try {
    const shards: KvShard[] = [];
    for (let part = reader.next(); part !== undefined; part = reader.next()) {
      const name = { clusterId: CLUSTER, group: part.shard, watermark: part.slot };
      assert.is(part.slot, SLOT);
      shards.push(new KvShard().restore(readSnapshot(reader.source(part), name, crc32c)));
    }
    return shards;
  } finally {
    reader.close();
  }
}

test('large and small shards are read back unchanged', async ({ path }) => {
  const large = 'x'.repeat(300_000);
  writeFileSync(path, await backupOf(new KvShard({ a: '1' }), new KvShard({ b: large }), new KvShard()));
  const [first, second, third] = readAll(path) as [KvShard, KvShard, KvShard];
  assert.equal([first.get('a'), second.get('b'), third.get('a')], ['1', large, undefined]);
});

test('a file that is not a backup, has another format or is truncated is rejected when it is opened', async ({
  path,
}) => {
  const backup = await backupOf(new KvShard({ a: '1' }));
  const cases: [Uint8Array, RegExp][] = [
    [new Uint8Array(0), /is not a Synod backup/],
    [Buffer.from('x\n'), /is not a Synod backup/],
    [new Uint8Array(100_000), /is not a Synod backup/],
    [backup.subarray(0, 50), /is not a Synod backup/],
    [backup.subarray(0, -1), /is truncated/],
    [backup.subarray(0, -100), /is truncated/],
    [Buffer.concat([backup, backup]), /is truncated/],
  ];
  for (const [bytes, message] of cases) {
    writeFileSync(path, bytes);
    assert.throws(() => new BackupReader(path), message);
  }
  const head = { synod: 'backup', format: 9, id: 1, clusterId: 2, shards: 0, routesByTag: true, machine: '' } as const;
  writeFileSync(path, lineOf({ ...head, madeAt: '' }));
  assert.throws(() => new BackupReader(path), /has format 9, but this version reads format 1/);
  assert.throws(() => new BackupReader(`${path}.not`), /cannot be read \(ENOENT\)/);
});

test('a file spliced from two backups is rejected', async ({ path }) => {
  const [one, other] = [await backupOf(new KvShard({ a: '1' })), await backupOf(new KvShard({ a: '2' }))] as const;
  writeFileSync(path, Buffer.concat([one.subarray(0, one.indexOf(10)), other.subarray(other.indexOf(10))]));
  assert.throws(() => readAll(path), /truncated|damaged/);
});

test('added line ends are ignored, and compression or changed line ends are named', async ({ path }) => {
  const backup = Buffer.from(await backupOf(new KvShard({ a: '1' })));
  for (const added of ['\n', '\r\n', '\n\n']) {
    writeFileSync(path, Buffer.concat([backup, Buffer.from(added)]));
    assert.is(readAll(path)[0].get('a'), '1');
  }
  writeFileSync(path, gzipSync(backup));
  assert.throws(() => readAll(path), /compressed with gzip/);
  writeFileSync(path, backup.toString('latin1').replaceAll('\n', '\r\n'), 'latin1');
  assert.throws(() => readAll(path), /changed its line ends/);
});

test.run();
