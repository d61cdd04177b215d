/** The home of a replica opens as a node's directory: once, whole, and only as what it was. */

import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { type OpenedDirectory, openDirectory } from '../../../../src/storage/datadir/cluster-directory.ts';
import { movedCluster } from '../../../../src/storage/datadir/convert-replica.ts';
import { clusterIdOf, openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';
import type { NodeIdentity } from '../../../../src/storage/datadir/node-metadata.ts';
import { hasCode } from '../../../support/device-suite.ts';

const test = suite<{ root: string }>('storage/datadir/convert-replica');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-adopt-'));
});
test.after.each(({ root }) => rmSync(root, { recursive: true, force: true }));

const openCluster = (root: string): OpenedDirectory =>
  openDirectory({
    rules: RULES_13,
    directory: join(root, 'data'),
    replicas: 3,
    shards: 5,
    workers: 2,
    lostReplicas: 'refuse',
  });

/** A cluster that was opened, and closed; its id. */
function makeCluster(root: string): number {
  const opened = openCluster(root);
  for (const replica of [0, 1, 2]) {
    for (const log of [0, 1]) writeFileSync(join(opened.logDirectory(replica, log), '0.seg'), '');
  }
  opened.settle();
  opened.release();
  return opened.clusterId;
}

const asked = (directory: string, cluster: string, changes: Partial<NodeIdentity> = {}): NodeIdentity => ({
  ...{ directory, cluster, id: 2, memberIds: [1, 2, 3], shards: 5, workers: 1 },
  ...{ bootstrap: false, lostReplicas: 'refuse' as const },
  ...changes,
});

test('a replica folder becomes a node directory with its logs, cluster id and key routing', ({ root }) => {
  const clusterId = makeCluster(root);
  const home = join(root, 'elsewhere');
  cpSync(join(root, 'data/replica-1'), home, { recursive: true });
  for (const start of [1, 2]) {
    const opened = openNodeDirectory(asked(home, `moved-${clusterId}`));
    assert.equal([opened.clusterId, opened.logs, opened.routesByTag, opened.hasLostState], [clusterId, 2, true, false]);
    assert.is(opened.boots, 1 + start);
    assert.not(existsSync(join(home, 'identity.json')));
    opened.release();
  }
});

test('the error gives the required cluster name, and every other mistake is rejected before any change', ({ root }) => {
  const clusterId = makeCluster(root);
  const home = join(root, 'data/replica-1');
  const before = readFileSync(join(home, 'identity.json'), 'utf8');
  const name = `moved-${clusterId}`;
  const mistakes: [NodeIdentity, RegExp][] = [
    [asked(home, 'synod'), new RegExp(`open every node with cluster: '${name}'`)],
    [asked(home, name, { memberIds: [1, 2, 3, 4, 5] }), /one of 3 replicas, so the members must be 1, 2, 3/],
    [asked(home, name, { id: 3 }), /belongs to node 2, not 3/],
    [asked(home, name, { shards: 4 }), /made with 5 shards, not 4/],
  ];
  for (const [identity, message] of mistakes) assert.throws(() => openNodeDirectory(identity), message);
  assert.is(readFileSync(join(home, 'identity.json'), 'utf8'), before);
  assert.not(existsSync(join(home, 'node.json')));
});

test('a folder in use as a replica cannot become a node, and a converted one is no longer a replica', ({ root }) => {
  const clusterId = makeCluster(root);
  const home = join(root, 'data/replica-1');
  const cluster = openCluster(root);
  assert.throws(() => openNodeDirectory(asked(home, `moved-${clusterId}`)), hasCode('ERR_SYNOD_DIRECTORY_LOCKED'));
  cluster.release();
  openNodeDirectory(asked(home, `moved-${clusterId}`)).release();
  assert.throws(() => openCluster(root), /is now the directory of a node/);
});

test('a folder of the first release needs its cluster.json, or must first be opened by this version', ({ root }) => {
  const clusterId = makeCluster(root);
  const home = join(root, 'data/replica-1');
  for (const path of [join(home, 'identity.json'), join(root, 'data/cluster.json')]) {
    const { shape: _shape, routesByTag: _routesByTag, ...first } = JSON.parse(readFileSync(path, 'utf8'));
    writeFileSync(path, JSON.stringify(first));
  }
  const alone = join(root, 'alone');
  cpSync(home, alone, { recursive: true });
  assert.throws(() => openNodeDirectory(asked(alone, 'synod')), /Open the cluster once with openCluster/);
  const opened = openNodeDirectory(asked(home, `moved-${clusterId}-whole`));
  assert.is(opened.routesByTag, false);
  opened.release();
});

test('only the name of a converted cluster encodes an id', () => {
  assert.is(clusterIdOf('moved-4711', [1, 2, 3]), 4711);
  assert.equal(movedCluster('moved-4711-whole'), { clusterId: 4711, routesByTag: false });
  for (const name of ['synod', 'moved-', 'moved-0', 'moved-1x', 'Moved-1']) assert.is(movedCluster(name), undefined);
});

test.run();
