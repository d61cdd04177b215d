/** An operator takes a directory as it is. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { acceptDirectory } from '../../../../src/storage/datadir/accept.ts';
import { openDirectory } from '../../../../src/storage/datadir/cluster-directory.ts';
import { openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';

const test = suite('storage/datadir/accept');
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-accept-'));
});

test.after.each(() => {
  rmSync(root, { recursive: true, force: true });
});

const NODE = { cluster: 'c', id: 1, memberIds: [1, 2, 3], shards: 1, workers: 1, bootstrap: true };

test('after a first start, an accepted node votes without the absent member, and the action is recorded', () => {
  const open = () => openNodeDirectory({ ...NODE, directory: root, lostReplicas: 'refuse' });
  const first = open();
  assert.ok(first.isUnverified);
  assert.throws(() => acceptDirectory(root), /held by process/);
  first.release();
  assert.equal(
    acceptDirectory(root).map(({ home, wasInDoubt }) => [home, wasInDoubt]),
    [[root, true]],
  );
  assert.ok(existsSync(join(root, 'accepted.log')));
  assert.not(acceptDirectory(root)[0]?.wasInDoubt);
  const second = open();
  assert.not(second.isUnverified);
  second.release();
});

test('every replica of an in-process cluster is examined', () => {
  openDirectory({ directory: root, replicas: 3, shards: 1, workers: 1, lostReplicas: 'refuse' }).release();
  assert.equal(
    acceptDirectory(root).map(({ wasInDoubt }) => wasInDoubt),
    [false, false, false],
  );
});

test('a foreign directory is rejected and left unchanged', () => {
  for (const path of [root, join(root, 'nowhere')]) assert.throws(() => acceptDirectory(path), /Check the path/);
  assert.not(existsSync(join(root, 'nowhere')));
});

test.run();
