/** Whom an accepted directory gives up, and when (T16). */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { firstMembers } from '../../../../src/paxos/member-set.ts';
import { checkNotGivenUp, ExcludedMembers } from '../../../../src/storage/datadir/excluded-members.ts';
import type { NodeFile } from '../../../../src/storage/datadir/stored-formats.ts';

const test = suite('storage/datadir/excluded-members');

const OWN = 10;
let home = '';
test.before.each(() => {
  home = mkdtempSync(join(tmpdir(), 'synod-absentees-'));
});
test.after.each(() => rmSync(home, { recursive: true }));

/** Every step reads the file anew, as after a restart. */
const opened = (): ExcludedMembers => new ExcludedMembers(home, OWN);
const givenUp = (): number[] => opened().givenUp.map(({ incarnation }) => incarnation);

/** Node 1 is accepted; the incarnation of each member is ten times its id. */
function accept(memberIds: number[], standby = 0, without?: number[]): void {
  const peers = Object.fromEntries(memberIds.map((id) => [id, { incarnation: 10 * id, boots: 1, mark: 0, beat: 0 }]));
  const set = firstMembers(memberIds.map((id) => ({ id, host: 'here', port: id })));
  const members = { ...set, members: set.members.map((one) => ({ ...one, isVoter: one.id !== standby })) };
  opened().awaitPeers(
    { nodeId: 1, memberIds, peers, ...(standby > 0 && { members }) } as Partial<NodeFile> as NodeFile,
    without,
  );
}

function meet(...ids: number[]): void {
  for (const id of ids) opened().meet(id);
}

/** Reports that these members are unreachable, and returns the excluded directories. */
function absent(...ids: number[]): number[] {
  opened().excludeAbsent([1, 2, 3, 4, 5], (id) => ids.includes(id));
  return givenUp();
}

test('members are excluded only after a majority has connected, and only if all the rest are absent', () => {
  accept([1, 2, 3, 4, 5]);
  meet(2, 2);
  assert.equal(absent(3, 4, 5), []);
  meet(3);
  assert.equal(absent(5), [], 'node 4 answers, and has yet to connect');
  meet(4);
  assert.equal([absent(5), opened().excludedIds], [[50], [5]]);
});

test('if members are named, an absent one that is not named is awaited', () => {
  accept([1, 2, 3, 4, 5], 0, [5]);
  meet(2, 3);
  assert.equal([absent(4, 5), opened().awaitedIds, opened().isPending], [[], [4, 5], true]);
  meet(4);
  assert.equal(absent(4, 5), [50]);
});

test('a node that was removed meanwhile need not be named', () => {
  accept([1, 2, 3, 4, 9], 0, [4]);
  meet(2, 3);
  assert.equal(absent(4), [40, 90]);
});

test('a standby does not count toward the majority, and is not excluded if it connects', () => {
  accept([1, 2, 3, 4], 4);
  meet(4);
  assert.equal(absent(2, 3), []);
  meet(2);
  assert.equal(absent(3), [30]);
});

test('a former voter does not count toward the majority once a peer has reported the current voters', () => {
  accept([1, 2, 3, 4], 4);
  opened().review({ voters: [1, 3, 4], others: [2, 3, 4].map((id) => ({ id, incarnation: 10 * id })) });
  meet(2);
  assert.equal(absent(3, 4), []);
  meet(4);
  assert.equal(absent(3), [30]);
});

test('the directory of an absent standby is refused like that of a voter', () => {
  accept([1, 2, 3, 4], 4);
  meet(2);
  absent(3, 4);
  meet(3, 4);
  assert.equal(opened().refused, [
    { id: 3, incarnation: 30 },
    { id: 4, incarnation: 40 },
  ]);
});

test('a second accept readmits no one, and a new directory at the path has no exclusions', () => {
  accept([1, 2, 3]);
  meet(2);
  absent(3);
  accept([1, 2, 3], 0, []);
  assert.equal([givenUp(), opened().excludedIds], [[30], []]);
  meet(2);
  absent();
  assert.equal(opened().excludedIds, [3]);
  assert.equal(new ExcludedMembers(home, OWN + 1).givenUp, []);
});

test('an excluded directory no longer opens, but its replacement does', () => {
  checkNotGivenUp(home, OWN);
  opened().shutOut(3);
  assert.throws(() => checkNotGivenUp(home, OWN), /node 3 went on without this node.*'rejoin'/);
  checkNotGivenUp(home, OWN + 1);
});

test('the decision is pending until a majority has stored it, and is permanent', () => {
  accept([1, 2, 3]);
  meet(2);
  opened().confirm(2, []);
  absent(3);
  opened().confirm(2, []);
  assert.ok(opened().isPending);
  const peer = new ExcludedMembers(mkdtempSync(join(home, 'peer-')), 30);
  peer.merge(opened().shared);
  opened().confirm(2, peer.shared);
  assert.not(opened().isPending);
  meet(3);
  for (const one of [opened(), peer]) assert.equal(one.refused, [{ id: 3, incarnation: 30 }]);
  assert.ok(peer.excludesSelf(3) && !opened().excludesSelf(1));
  assert.not(peer.excludesSelf(2), 'another node may have drawn the same incarnation');
});

test('a member whose directory nobody has seen may still come', () => {
  opened().awaitPeers({ nodeId: 1, memberIds: [1, 2, 3], peers: {} } as NodeFile);
  meet(2);
  assert.equal([absent(3), opened().excludedIds, opened().refused], [[0], [3], []]);
  meet(3);
  assert.equal(opened().excludedIds, []);
});

test('a pending decision also excludes the members and directories that only a peer knows', () => {
  accept([1, 2, 3]);
  meet(2);
  absent(3);
  const stored = opened().shared;
  const others = [2, 3, 4].map((id) => ({ id, incarnation: 10 * id + 1 }));
  opened().review({ voters: [1, 2, 3], others });
  assert.equal(absent(3, 4), [30, 31, 41]);
  opened().confirm(2, stored);
  assert.ok(opened().isPending, 'the peer has not stored the extended decision');
  opened().confirm(2, opened().shared);
  opened().review({ voters: [1, 2, 5], others: [{ id: 5, incarnation: 50 }] });
  assert.equal([absent(5), opened().isPending], [[30, 31, 41], false]);
});

test.run();
