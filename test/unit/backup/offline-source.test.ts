/** A node that does not run is backed up like one that does, to its end or to an earlier slot. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { backupStopped } from '../../../src/backup/offline-source.ts';
import { BackupReader } from '../../../src/backup/reader.ts';
import { crc32c } from '../../../src/base/crc32c.ts';
import type { Slot } from '../../../src/base/types.ts';
import { lockOfflineDirectory } from '../../../src/storage/datadir/offline-directory.ts';
import { readSnapshot } from '../../../src/storage/snapshot/format.ts';
import { collect, KvShard } from '../../support/backup-kit.ts';
import { codeOf } from '../../support/error-codes.ts';
import { unpackFixture } from '../../support/stored-directory.ts';

const test = suite<{ root: string; directory: string }>('backup/offline-source');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-source-'));
  context.directory = join(context.root, 'data');
  unpackFixture('node-4fc4c1e.br', context.directory);
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

test('the backup of a stopped node is valid, and a shard can stop at an earlier slot', async ({ root, directory }) => {
  const until = new Map([[1, 2 as Slot]]);
  const file = join(root, 'backup');
  writeFileSync(file, await collect(backupStopped(directory, { machine: 'kv', until })));
  const reader = new BackupReader(file);
  const slots: number[] = [];
  for (let part = reader.next(); part !== undefined; part = reader.next()) {
    slots.push(part.slot);
    const name = { clusterId: reader.head.clusterId, group: part.shard, watermark: part.slot };
    new KvShard().restore(readSnapshot(reader.source(part), name, crc32c));
  }
  reader.close();
  assert.ok((slots[0] as number) > 2);
  assert.is(slots[1], 2);
});

test('the backup fails for an unknown machine, a running node, or a slot beyond the log', async ({ directory }) => {
  assert.is(await codeOf(collect(backupStopped(directory))), 'ERR_SYNOD_CONFIG');
  const until = new Map([[0, (10 ** 9) as Slot]]);
  assert.is(await codeOf(collect(backupStopped(directory, { machine: 'kv', until }))), 'ERR_SYNOD_CONFIG');
  const held = lockOfflineDirectory(directory);
  assert.is(await codeOf(collect(backupStopped(directory, { machine: 'kv' }))), 'ERR_SYNOD_DIRECTORY_LOCKED');
  held.release();
});

test('a limit for a shard that does not exist is refused, not ignored', async ({ directory }) => {
  const until = new Map([[2, 1 as Slot]]);
  const error = await collect(backupStopped(directory, { machine: 'kv', until })).catch((cause) => cause);
  assert.is(error.code, 'ERR_SYNOD_CONFIG');
  assert.match(error.message, 'has no shard 2: its last shard is 1');
});

test.run();
