/** The states of a node's directory, and the transitions between them across restarts. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { MemberSet } from '../../../../src/paxos/member-set.ts';
import { directoryState } from '../../../../src/storage/datadir/directory-state.ts';
import { clusterIdOf, openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';
import type { JoinedCluster, OpenedNodeDirectory } from '../../../../src/storage/datadir/node-metadata.ts';
import { lockOfflineDirectory } from '../../../../src/storage/datadir/offline-directory.ts';

const test = suite('storage/datadir/directory-state');
const CLUSTER: JoinedCluster = { clusterId: clusterIdOf('c', [1]), memberIds: [1], shards: 1 };

let directory = '';
test.before.each(() => {
  directory = mkdtempSync(join(tmpdir(), 'synod-state-'));
});
test.after.each(() => rmSync(directory, { recursive: true }));

const setOf = (epoch: number, ids: number[], removed: number[] = []): MemberSet => ({
  ...{ epoch, removed },
  members: ids.map((id) => ({ id, place: id - 1, incarnation: 0, host: 'h', port: id, isVoter: true })),
});

/** One start of node 3. */
function run<T>(use: (opened: OpenedNodeDirectory) => T, joined?: JoinedCluster): T {
  const identity = { directory, cluster: 'c', id: 3, memberIds: [1, 3], shards: 1, workers: 1, joined };
  const opened = openNodeDirectory({ ...identity, bootstrap: false, lostReplicas: 'refuse' });
  try {
    return use(opened);
  } finally {
    opened.release();
  }
}

test('a directory goes from waiting to member to removed, and a restart keeps each state', () => {
  const states = [run(({ state }) => state, CLUSTER)];
  assert.throws(() => run((opened) => opened.noteMembers(setOf(2, [1, 2]))), /from state 'waiting' to 'waiting'/);
  assert.throws(() => lockOfflineDirectory(directory), /holds no state/);
  for (const set of [setOf(3, [1, 2, 3]), setOf(4, [1, 2], [3])]) {
    run((opened) => opened.noteMembers(set));
    states.push(run(({ state }) => state));
  }
  assert.equal(states, ['waiting', 'member', 'removed']);
  assert.throws(() => run((opened) => opened.noteMembers(setOf(5, [1, 3]))), /from state 'removed' to 'member'/);
});

test('a waiting directory in which an earlier version stored other members still waits', () => {
  assert.is(directoryState({ nodeId: 3, isJoined: true, members: setOf(2, [1, 2]) }), 'waiting');
});

test('a replacement is newer than a lost directory that was made with the clock years ahead', () => {
  const lastIncarnation = 2 ** 52 + 2 ** 51;
  const joined: JoinedCluster = { ...CLUSTER, isBack: 'member', set: setOf(2, [1, 2, 3]), lastIncarnation };
  assert.ok(run(({ incarnation }) => incarnation, joined) > lastIncarnation);
});

test.run();
