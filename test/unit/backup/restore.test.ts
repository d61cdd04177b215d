/** A backup becomes a directory, or nothing is changed. */
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { restore } from '../../../src/backup/restore.ts';
import { crc32c } from '../../../src/base/crc32c.ts';
import { readRestored } from '../../../src/storage/datadir/restored-directory.ts';
import { openSnapshotFile } from '../../../src/storage/snapshot/file-store.ts';
import { readSnapshot } from '../../../src/storage/snapshot/format.ts';
import { backupOf, CLUSTER, KvShard, SLOT } from '../../support/backup-kit.ts';
import { codeOf } from '../../support/error-codes.ts';

const test = suite<{ root: string; file: string; directory: string }>('backup/restore');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-restore-'));
  context.file = join(context.root, 'backup');
  context.directory = join(context.root, 'data');
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

function stateIn(directory: string, group: number): KvShard {
  const folder = join(directory, 'snapshots', `group-${group}`);
  const source = openSnapshotFile(join(folder, readdirSync(folder)[0] as string));
  const clusterId = readRestored(directory, 2)?.clusterId ?? 0;
  const shard = new KvShard().restore(readSnapshot(source, { clusterId, group, watermark: SLOT }, crc32c));
  source.close();
  return shard;
}

test('every shard is restored under a new cluster id, which is the same for each restore of a backup', async ({
  root,
  file,
  directory,
}) => {
  writeFileSync(file, await backupOf(new KvShard({ a: '1' }), new KvShard({ b: '2' })));
  const restored = await restore(file, directory);
  assert.equal([restored.directory, restored.shards], [directory, 2]);
  assert.equal([stateIn(directory, 0).get('a'), stateIn(directory, 1).get('b')], ['1', '2']);
  await restore(file, join(root, 'second'));
  const [one, other] = [directory, join(root, 'second')].map((path) => readRestored(path, 2)?.clusterId);
  assert.is(one, other);
  assert.is.not(one, CLUSTER);
  assert.ok(
    stateIn(join(root, 'second'), 0).put('a', 'x') > stateIn(directory, 0).put('a', 'x'),
    'no token comes twice',
  );
});

test('damage at any position is detected, and no directory is left behind', async ({ file, directory }) => {
  const backup = await backupOf(new KvShard({ a: '1' }), new KvShard({ b: '2' }));
  for (let at = 30; at < backup.length; at += 7919) {
    const damaged = Uint8Array.from(backup);
    damaged[at] = (damaged[at] as number) ^ 4;
    writeFileSync(file, damaged);
    assert.is(await codeOf(restore(file, directory)), 'ERR_SYNOD_BACKUP', `byte ${at}`);
    assert.not(existsSync(directory));
  }
});

test.run();
