/** A restored directory becomes that of any node, or of a cluster in one process, once. */

import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { acceptDirectory } from '../../../../src/storage/datadir/accept.ts';
import { openDirectory } from '../../../../src/storage/datadir/cluster-directory.ts';
import { openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';
import type { NodeIdentity } from '../../../../src/storage/datadir/node-metadata.ts';
import { readRestored, restoredClusterId, writeRestored } from '../../../../src/storage/datadir/restored-directory.ts';

const test = suite<{ root: string }>('storage/datadir/restored-directory');
const HOME = { clusterId: 99, shards: 2, routesByTag: true, origin: { backup: 1 } };
const IMAGE = 'snapshots/group-1/0000000000000007.snap';

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-restored-'));
  for (const group of [0, 1]) mkdirSync(join(context.root, `snapshots/group-${group}`), { recursive: true });
  writeFileSync(join(context.root, IMAGE.replace('group-1', 'group-0')), 'state');
  writeFileSync(join(context.root, IMAGE), 'state');
  writeRestored(context.root, HOME);
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

const asked = (directory: string, changes: Partial<NodeIdentity> = {}): NodeIdentity => ({
  ...{ directory, cluster: 'mine', id: 4, memberIds: [6, 4, 5], shards: 2, workers: 3 },
  ...{ bootstrap: false, lostReplicas: 'refuse' as const },
  ...changes,
});

test('the member with the lowest id keeps the restored state, and starts as unverified', ({ root }) => {
  const first = openNodeDirectory(asked(root));
  assert.equal([first.clusterId, first.logs, first.routesByTag, first.isUnverified], [99, 3, true, true]);
  first.release();
  assert.ok(existsSync(join(root, IMAGE)) && existsSync(join(root, 'origin.json')));
  assert.is(readRestored(root, 2), undefined);
  openNodeDirectory(asked(root)).release();
  for (const changes of [{ cluster: 'other' }, { memberIds: [4, 5] }, { id: 5 }])
    assert.throws(() => openNodeDirectory(asked(root, changes)), /belongs to/);
});

test('the other members set their restored state aside', ({ root }) => {
  openNodeDirectory(asked(root, { id: 5 })).release();
  assert.not(existsSync(join(root, 'snapshots')));
});

test('a start with the wrong members deletes nothing, and the node can still start alone', ({ root }) => {
  openNodeDirectory(asked(root, { id: 5 })).release();
  openNodeDirectory(asked(root, { id: 5, memberIds: [5] })).release();
  assert.ok(existsSync(join(root, IMAGE)));
});

test('a restored.json that an earlier copy has left does not make a member set its snapshots aside', ({ root }) => {
  openNodeDirectory(asked(root, { id: 5 })).release();
  renameSync(join(root, 'spare-snapshots'), join(root, 'snapshots'));
  writeRestored(root, HOME);
  openNodeDirectory(asked(root, { id: 5 })).release();
  assert.equal([existsSync(join(root, IMAGE)), readRestored(root, 2)], [true, undefined]);
});

for (const kind of ['node', 'cluster'])
  test(`a restored directory that was copied over another ${kind}'s is refused`, ({ root }) => {
    const options = { directory: root, replicas: 1, shards: 2, workers: 1, lostReplicas: 'refuse' as const };
    const open = () =>
      kind === 'node' ? openNodeDirectory(asked(root)) : openDirectory({ ...options, rules: RULES_13 });
    open().release();
    writeRestored(root, { ...HOME, clusterId: 100 });
    assert.throws(open, /files of another cluster.*again into an empty directory/);
  });

test('every replica of an in-process cluster gets the restored state', ({ root }) => {
  const options = { directory: root, replicas: 3, shards: 2, workers: 1, lostReplicas: 'refuse' as const };
  const cluster = openDirectory({ ...options, rules: RULES_13 });
  assert.equal([cluster.clusterId, cluster.isUnverified(1)], [99, false]);
  cluster.release();
  for (const replica of [0, 1, 2]) assert.ok(existsSync(join(root, `replica-${replica}`, IMAGE)));
  assert.not(existsSync(join(root, 'snapshots')));
  openDirectory({ ...options, rules: RULES_13 }).release();
});

test('another shard count is refused with the stored one, and nothing changes', ({ root }) => {
  const before = readdirSync(root);
  assert.throws(
    () => openNodeDirectory(asked(root, { shards: 4 })),
    /restored with 2 shards, not 4: open it with shards 2/,
  );
  assert.equal(readdirSync(root), before);
});

test("the id of a restored cluster is derived from the backup's id", () => {
  assert.is(restoredClusterId(5), restoredClusterId(5));
  assert.is.not(restoredClusterId(5), restoredClusterId(6));
  assert.ok(Number.isSafeInteger(restoredClusterId(5)) && restoredClusterId(5) > 0);
});

test('members that restore one backup with different releases get the same cluster id', () => {
  // These are the ids of release 0.10.
  assert.equal(
    [undefined, 1, 2].map((shards) => restoredClusterId(5, shards)),
    [7869720539951313, 6914527951406158, 5916227037097523],
  );
});

test('accept refuses a node that does not have the restored state of every shard yet', ({ root }) => {
  openNodeDirectory(asked(root, { id: 5 })).release();
  for (const group of [0, 1]) {
    mkdirSync(join(root, `snapshots/group-${group}`), { recursive: true });
    assert.throws(() => acceptDirectory(root), /has not received the restored state from node 4 yet/);
    writeFileSync(join(root, `snapshots/group-${group}/0000000000000007.snap`), 'state');
  }
  assert.ok(acceptDirectory(root)[0]?.wasInDoubt);
});

test('a recovered node that has met only empty members is pointed to the data that it was made from', ({ root }) => {
  mkdirSync(join(root, 'replaced-1'));
  const node = openNodeDirectory(asked(root, { id: 5 }));
  for (const id of [4, 6]) node.notePeer(id, { incarnation: 1, boots: 1, mark: 1, beat: 0 });
  node.release();
  assert.throws(() => acceptDirectory(root), /replaced-1 to a new directory, and run synod recover on that/);
});

test.run();
