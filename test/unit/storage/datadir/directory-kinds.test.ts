/** A directory is never taken for an empty one because it was opened with the wrong function. */

import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { openDirectory } from '../../../../src/storage/datadir/cluster-directory.ts';
import { openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';

const test = suite<{ root: string }>('storage/datadir/directory-kinds');
const COMMON = { shards: 1, workers: 1, lostReplicas: 'refuse' } as const;

const asCluster = (directory: string): void =>
  openDirectory({ rules: RULES_13, ...COMMON, directory, replicas: 3 }).release();
const asNode = (directory: string, bootstrap = true): void =>
  openNodeDirectory({ ...COMMON, directory, cluster: 'synod', id: 1, memberIds: [1], bootstrap }).release();

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-kinds-'));
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

test('a node refuses the directory of an in-process cluster, with or without bootstrap', ({ root }) => {
  asCluster(root);
  for (const bootstrap of [true, false]) assert.throws(() => asNode(root, bootstrap), /replicas of an in-process/);
  assert.not(existsSync(join(root, 'node.json')));
});

test('an in-process cluster refuses the directory of a node', ({ root }) => {
  asNode(root);
  assert.throws(() => asCluster(root), /is the directory of a node/);
  assert.not(existsSync(join(root, 'cluster.json')));
});

test('an in-process cluster refuses the folder of one replica', ({ root }) => {
  asCluster(root);
  assert.throws(() => asCluster(join(root, 'replica-1')), /Open the directory above it/);
});

test.run();
