/** An operator takes a directory as it is. */

import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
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

test('after a first start, a node can be accepted, and the action is recorded', () => {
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
  assert.ok(second.isAccepted);
  second.markVerified();
  second.release();
  assert.not(acceptDirectory(root, { without: [3] })[0].wasInDoubt);
});

test('with names, one run suffices after a proven rollback, and further runs change nothing', () => {
  const node = openNodeDirectory({ ...NODE, memberIds: [1, 2, 3, 4, 5], directory: root, lostReplicas: 'refuse' });
  node.markRolledBack({ start: 9, mark: 1, beat: 0 }, 2, true);
  node.release();
  const files = () => ['absent.json', 'stamp.json'].map((name) => readFileSync(join(root, name), 'utf8'));
  const [{ wasInDoubt, needsAll }] = acceptDirectory(root, { without: [4, 5] });
  assert.equal([wasInDoubt, needsAll], [true, false]);
  const before = files();
  assert.not(acceptDirectory(root, { without: [5, 4] })[0].wasInDoubt);
  assert.equal(files(), before);
  assert.ok(acceptDirectory(root, { without: [5] })[0].wasInDoubt, 'other names replace these');
});

test('without names, a proven rollback needs a second run before a member may be excluded', () => {
  const node = openNodeDirectory({ ...NODE, directory: root, lostReplicas: 'refuse' });
  node.markRolledBack({ start: 9, mark: 1, beat: 0 }, 2, true);
  node.release();
  const outcomes = [1, 2, 3].map(() => acceptDirectory(root)[0]).map((one) => [one.wasInDoubt, one.needsAll]);
  assert.equal(outcomes.join(' '), 'true,true true,false false,false');
});

test('names that are no other members, or that leave no majority, are rejected', () => {
  openNodeDirectory({ ...NODE, directory: root, lostReplicas: 'refuse' }).release();
  for (const id of [1, 9])
    assert.throws(() => acceptDirectory(root, { without: [id] }), /not among the other members \(2, 3\)/);
  assert.throws(() => acceptDirectory(root, { without: [2, 3] }), /no majority. Use synod recover/);
  assert.not(existsSync(join(root, 'absent.json')));
});

test('every replica of an in-process cluster is examined', () => {
  openDirectory({
    rules: RULES_13,
    directory: root,
    replicas: 3,
    shards: 1,
    workers: 1,
    lostReplicas: 'refuse',
  }).release();
  assert.equal(
    acceptDirectory(root).map(({ wasInDoubt }) => wasInDoubt),
    [false, false, false],
  );
  assert.throws(() => acceptDirectory(root, { without: [3] }), /does not belong to a voting node/);
});

test('a foreign directory is rejected and left unchanged', () => {
  for (const path of [root, join(root, 'nowhere')]) assert.throws(() => acceptDirectory(path), /Check the path/);
  assert.not(existsSync(join(root, 'nowhere')));
});

test.run();
