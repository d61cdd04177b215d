/** Whatever is no whole backup is refused with what it is. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { lineOf } from '../../../../src/engine/backup/format.ts';
import { BackupReader } from '../../../../src/engine/backup/reader.ts';
import { readSnapshot } from '../../../../src/storage/snapshot/format.ts';
import { backupOf, CLUSTER, KvShard, SLOT } from '../../../support/backup-kit.ts';

const test = suite<{ path: string }>('engine/backup/reader');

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

test('every shard comes back, large and small', async ({ path }) => {
  const large = 'x'.repeat(300_000);
  writeFileSync(path, await backupOf(new KvShard({ a: '1' }), new KvShard({ b: large }), new KvShard()));
  const [first, second, third] = readAll(path) as [KvShard, KvShard, KvShard];
  assert.equal([first.get('a'), second.get('b'), third.get('a')], ['1', large, undefined]);
});

test('a file that is none, of another format, or cut short is told at once', async ({ path }) => {
  const backup = await backupOf(new KvShard({ a: '1' }));
  const cases: [Uint8Array, RegExp][] = [
    [new Uint8Array(0), /is no backup/],
    [Buffer.from('x\n'), /is no backup/],
    [new Uint8Array(100_000), /is no backup/],
    [backup.subarray(0, 50), /is no backup/],
    [backup.subarray(0, -1), /is cut short/],
    [backup.subarray(0, 1000), /is cut short/],
    [Buffer.concat([backup, backup]), /is cut short/],
  ];
  for (const [bytes, message] of cases) {
    writeFileSync(path, bytes);
    assert.throws(() => new BackupReader(path), message);
  }
  const head = { synod: 'backup', format: 9, id: 1, clusterId: 2, shards: 0, routesByTag: true, machine: '' } as const;
  writeFileSync(path, lineOf({ ...head, madeAt: '' }));
  assert.throws(() => new BackupReader(path), /has format 9, this version reads 1/);
  assert.throws(() => new BackupReader(`${path}.not`), /cannot be read \(ENOENT\)/);
});

test('two backups make no third one', async ({ path }) => {
  const [one, other] = [await backupOf(new KvShard({ a: '1' })), await backupOf(new KvShard({ a: '2' }))] as const;
  writeFileSync(path, Buffer.concat([one.subarray(0, one.indexOf(10)), other.subarray(other.indexOf(10))]));
  assert.throws(() => readAll(path), /cut short|damaged/);
});

test.run();
