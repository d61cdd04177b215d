/** Tools work on the directory of a node only while it does not run, and know whose it is. */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { openDirectory } from '../../../../src/storage/datadir/cluster-directory.ts';
import { openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';
import { appendAuditLine, lockOfflineDirectory } from '../../../../src/storage/datadir/offline-directory.ts';
import { writeRestored } from '../../../../src/storage/datadir/restored-directory.ts';

const test = suite<{ root: string }>('storage/datadir/offline-directory');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-stopped-'));
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

test('the metadata of the last start is readable, and the directory is locked meanwhile', ({ root }) => {
  const identity = { directory: root, cluster: 'c', id: 2, memberIds: [1, 2], shards: 3, workers: 1 };
  const said = { machine: 'audit', addresses: { 1: 'a:1', 2: 'b:2' } };
  const open = () => openNodeDirectory({ ...identity, ...said, bootstrap: true, lostReplicas: 'refuse' });
  const running = open();
  assert.throws(() => lockOfflineDirectory(root), /is held by/);
  running.release();
  const home = lockOfflineDirectory(root);
  assert.equal([home.nodeId, home.memberIds, home.shards, home.machine], [2, [1, 2], 3, 'audit']);
  assert.equal(home.addresses, said.addresses);
  assert.ok(home.workedMs > 0);
  assert.throws(open, /is held by/);
  home.release();
  appendAuditLine(root, 'done', 'this');
  appendAuditLine(root, 'done', 'that');
  assert.match(readFileSync(join(root, 'done.log'), 'utf8'), /^20\S+ this\n20\S+ that\n$/);
});

test('other kinds of directory are rejected with a description', ({ root }) => {
  assert.throws(() => lockOfflineDirectory(root), /is not the directory of a node/);
  writeRestored(root, { clusterId: 1, shards: 1, routesByTag: true, origin: {} });
  assert.throws(() => lockOfflineDirectory(root), /has not started yet: start it/);
  rmSync(join(root, 'restored.json'));
  openDirectory({
    rules: RULES_13,
    directory: root,
    replicas: 1,
    shards: 1,
    workers: 1,
    lostReplicas: 'refuse',
  }).release();
  assert.throws(() => lockOfflineDirectory(root), /holds all replicas of an in-process cluster/);
  assert.throws(() => lockOfflineDirectory(join(root, 'replica-0')), /open the directory above it with openCluster/);
});

test.run();
