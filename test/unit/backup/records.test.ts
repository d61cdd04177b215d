/** The records of a backup are read without a machine. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { valuesOf } from '../../../src/backup/export.ts';
import { BackupReader } from '../../../src/backup/reader.ts';
import { type BackupRecord, type BackupShard, readShards } from '../../../src/backup/records.ts';
import { CALENDAR_BASE } from '../../../src/wire/kv/expiry.ts';
import { IMAGE_RECORD_BYTES } from '../../../src/wire/kv/layout.ts';
import { leaseKey } from '../../../src/wire/kv/reserved-keys.ts';
import { backupOf, KvShard } from '../../support/backup-kit.ts';

const test = suite('backup/records');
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

test('an export leaves out the values that have ended but are still stored', () => {
  const record = (key: Uint8Array, expiry: number): BackupRecord => {
    const words = new Int32Array(16);
    new Uint8Array(words.buffer).set(key, IMAGE_RECORD_BYTES);
    return { key, value: key, expiry, revision: 1, words };
  };
  const [logTimeMs, calendarOffset] = [100, 5000];
  const date = CALENDAR_BASE + logTimeMs + calendarOffset;
  const live = { always: 0, ttl: 101, date: date + 1, leased: -2 };
  const ended = { ttlEnded: 100, dateEnded: date, leaseEnded: -3, leaseGone: -4 };
  function* records(): Generator<BackupRecord> {
    for (const [key, expiry] of Object.entries({ ...live, ...ended })) yield record(Buffer.from(key), expiry);
    yield* [record(leaseKey(2), 101), record(leaseKey(3), 100)];
  }
  const store = { version: 5, revision: 1, calendarOffset, keys: 10 };
  const shard = { shard: 0, machine: undefined, rules: 0, logTimeMs, store, records: records() };
  const rest = { recipeKeys: 0, hasMachineState: false };
  const keys = Array.from(valuesOf(shard, new Uint8Array(0), rest), ({ key }) => Buffer.from(key).toString());
  assert.equal([keys, rest.recipeKeys], [Object.keys(live), 0]);
});

test.run();
