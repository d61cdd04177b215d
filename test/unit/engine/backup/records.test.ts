/** The records of a backup are read without a machine. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BackupReader } from '../../../../src/engine/backup/reader.ts';
import { type BackupShard, readShards } from '../../../../src/engine/backup/records.ts';
import { backupOf, KvShard } from '../../../support/backup-kit.ts';

const test = suite('engine/backup/records');
const root = mkdtempSync(join(tmpdir(), 'synod-records-'));
const file = join(root, 'backup');
const many = Object.fromEntries(Array.from({ length: 300 }, (_, i) => [`key-${1000 + i}`, `${i}`.repeat(400)]));
const backup = await backupOf(new KvShard(many), new KvShard(), new KvShard({ b: '', a: '1' }));

test.after(() => rmSync(root, { recursive: true }));

function read<Result>(bytes: Uint8Array, visit: (shard: BackupShard) => Result): Result[] {
  writeFileSync(file, bytes);
  const reader = new BackupReader(file);
  try {
    return readShards(reader).map(visit).toArray();
  } finally {
    reader.close();
  }
}

const entriesOf = ({ records }: BackupShard): string[][] =>
  records.toArray().map(({ key, value }) => [key, value].map((bytes) => Buffer.from(bytes).toString()));

test('each shard gives its records in order, and they stay valid', () => {
  assert.equal(read(backup, entriesOf), [Object.entries(many), [], Object.entries({ a: '1', b: '' })]);
});

test('a shard may be left unread, or read in part', () => {
  const firstOf = (shard: BackupShard): unknown => shard.records.find(() => true)?.key.length;
  assert.equal(read(backup, firstOf), [8, undefined, 1]);
  assert.equal(
    read(backup, ({ store }) => store?.keys),
    [300, 0, 2],
  );
});

test('damage is reported, whether or not the records are read', () => {
  for (let at = 400; at < backup.length; at += 99_991)
    for (const visit of [entriesOf, (): void => {}]) {
      const damaged = Uint8Array.from(backup);
      damaged[at] ^= 4;
      assert.throws(
        () => read<unknown>(damaged, visit),
        ({ code }: { code: string }) => code === 'ERR_SYNOD_BACKUP',
      );
    }
});

test.run();
