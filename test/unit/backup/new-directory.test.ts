/** A directory is made whole or not at all, and nothing that stood there is lost. */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { NewDirectory, takeBackMove } from '../../../src/backup/new-directory.ts';
import { rewriteImageForRestore } from '../../../src/backup/rewritten-image.ts';
import { crc32c } from '../../../src/base/crc32c.ts';
import { writeSnapshotFile } from '../../../src/capture/snapshot-file.ts';
import { readRestored } from '../../../src/storage/datadir/restored-directory.ts';
import { CLUSTER, KvShard, SLOT, snapshotOf } from '../../support/backup-kit.ts';

const test = suite<{ root: string }>('backup/new-directory');
const HOME = { clusterId: CLUSTER, shards: 1, routesByTag: true, origin: {} };

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-home-'));
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

function fill(home: NewDirectory): KvShard {
  const shard = new KvShard({ a: '1' });
  const name = { clusterId: CLUSTER, group: 0, watermark: SLOT };
  for (const _step of writeSnapshotFile(home.stage, name, crc32c, shard.chunks()));
  return shard;
}

test('a directory is valid only after finish(), and abandon() removes it', ({ root }) => {
  const directory = join(root, 'a', 'b');
  const first = new NewDirectory(directory);
  fill(first);
  assert.is(readRestored(directory, 1), undefined);
  first.abandon();
  assert.not(existsSync(directory));
  mkdirSync(join(directory, 'lost+found'), { recursive: true });
  const second = new NewDirectory(directory);
  const shard = fill(second);
  second.finish(HOME);
  assert.is(readRestored(directory, 1)?.clusterId, CLUSTER);
  const [file] = readdirSync(join(directory, 'snapshots/group-0')) as [string];
  assert.is(Buffer.compare(readFileSync(join(directory, 'snapshots/group-0', file)), snapshotOf(shard, 0)), 0);
});

test('a directory that is not empty is refused, unless it is to be replaced', ({ root }) => {
  writeFileSync(join(root, 'node.json'), '{}');
  assert.throws(() => new NewDirectory(root), /holds node.json\. .*Nothing was changed/);
  writeFileSync(join(root, 'lock'), '');
  assert.throws(() => new NewDirectory(root), /is in use/);
  mkdirSync(join(root, 'snapshots/group-0'), { recursive: true });
  const home = new NewDirectory(root, true);
  fill(home);
  home.finish(HOME);
  const aside = readdirSync(root).find((name) => name.startsWith('replaced-')) as string;
  assert.equal(readdirSync(join(root, aside)).sort(), ['node.json', 'snapshots']);
  assert.equal(readdirSync(root).sort(), ['lock', aside, 'restored.json', 'snapshots']);
});

test('an interrupted move of the old data is undone, and a completed one is not', ({ root }) => {
  for (const name of ['node.json', 'stamp.json']) writeFileSync(join(root, name), name);
  const aside = join(root, 'replaced-2026');
  for (const path of [aside, join(root, 'restore.tmp')]) mkdirSync(path);
  renameSync(join(root, 'node.json'), join(aside, 'node.json'));
  takeBackMove(root);
  assert.equal(readdirSync(root).sort(), ['node.json', 'restore.tmp', 'stamp.json']);
  takeBackMove(root);
  const home = new NewDirectory(root, true);
  fill(home);
  home.finish(HOME);
  takeBackMove(root);
  assert.not(existsSync(join(root, 'node.json')));
  rmSync(join(root, 'restored.json'));
  takeBackMove(root);
  assert.ok(existsSync(join(root, 'node.json')), 'all was moved, but the new state did not count yet');
});

test('a move of the old data that fails halfway is undone, and keeps the old snapshots', ({ root }) => {
  const old = join(root, 'snapshots/group-0/old.snap');
  const aside = join(root, 'replaced-2026');
  for (const path of [aside, dirname(old)]) mkdirSync(path, { recursive: true });
  for (const path of [old, join(root, 'node.json')]) writeFileSync(path, '');
  const home = new NewDirectory(root, true);
  fill(home);
  renameSync(join(root, 'node.json'), join(aside, 'node.json'));
  home.abandon();
  takeBackMove(root);
  assert.equal([readdirSync(root).sort(), existsSync(old)], [['node.json', 'snapshots'], true]);
});

test('a restored image keeps its keys, drops its sessions and raises its revisions', () => {
  const old = new KvShard({ a: '1', b: '2' });
  const [first, second] = [old.sessions.open(3, 4, 0), old.sessions.open(5, 6, 0)];
  old.sessions.close(first);
  const reborn = new KvShard().restore(rewriteImageForRestore(old.applier.image(), 'kv', 10 ** 15));
  assert.equal([reborn.get('a'), reborn.get('b'), reborn.sessions.count], ['1', '2', 0]);
  assert.is(reborn.sessions.lookup(second), -1);
  assert.ok(reborn.sessions.open(7, 8, 0) > second, 'no id comes twice');
  assert.ok(reborn.put('a', '3') > 10 ** 15);
  assert.throws(() => [...rewriteImageForRestore(old.applier.image(), 'kv', 0)], /fencing tokens could repeat/);
});

test.run();
