/** Whom an accepted directory gives up, and when (T16). */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { firstMembers } from '../../../../src/paxos/member-set.ts';
import { checkNotGivenUp, ExcludedMembers } from '../../../../src/storage/datadir/excluded-members.ts';
import type { NodeFile } from '../../../../src/storage/datadir/node-metadata.ts';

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
function accept(memberIds: number[], standby = 0, hasForgotten = false): void {
  const peers = Object.fromEntries(memberIds.map((id) => [id, { incarnation: 10 * id, boots: 1 }]));
  const set = firstMembers(memberIds.map((id) => ({ id, host: 'here', port: id })));
  const members = { ...set, members: set.members.map((one) => ({ ...one, isVoter: one.id !== standby })) };
  opened().awaitPeers(
    { nodeId: 1, memberIds, peers, ...(standby > 0 && { members }) } as Partial<NodeFile> as NodeFile,
    hasForgotten,
  );
}

test('absent members are excluded only after a majority has connected', () => {
  accept([1, 2, 3, 4, 5]);
  for (const id of [2, 2]) opened().meet(id, 10 * id);
  assert.equal(givenUp(), []);
  opened().meet(4, 40);
  assert.equal(givenUp(), [30, 50]);
  opened().meet(5, 50);
  assert.equal(givenUp(), [30], 'a link that was admitted in the same moment counts');
});

test('a standby does not count toward that majority, and excludes no one', () => {
  accept([1, 2, 3, 4], 4);
  opened().meet(4, 40);
  assert.equal(givenUp(), []);
  rmSync(join(home, 'absent.json'));
  accept([1, 2, 3, 4], 1);
  opened().meet(2, 20);
  assert.equal(givenUp(), []);
});

test('a second accept readmits no one, and a new directory at the path has no exclusions', () => {
  accept([1, 2, 3]);
  opened().meet(2, 20);
  accept([1, 2, 3]);
  assert.equal(givenUp(), [30]);
  assert.equal(new ExcludedMembers(home, OWN + 1).givenUp, []);
});

test('an excluded directory no longer opens, but its replacement does', () => {
  checkNotGivenUp(home, OWN);
  opened().shutOut(3);
  assert.throws(() => checkNotGivenUp(home, OWN), /node 3 went on without this node.*'rejoin'/);
  checkNotGivenUp(home, OWN + 1);
});

test('the decision is pending until a majority has stored it, and only the accepted node lifts it', () => {
  accept([1, 2, 3]);
  opened().meet(2, 20);
  opened().confirm(2, []);
  assert.ok(opened().isPending);
  const peerHome = mkdtempSync(join(home, 'peer-'));
  const peer = (): ExcludedMembers => new ExcludedMembers(peerHome, 20);
  const decided = opened().shared;
  peer().merge(decided);
  assert.equal(peer().refused, [{ id: 3, incarnation: 30 }]);
  opened().confirm(2, peer().shared);
  assert.not(opened().isPending);
  opened().meet(3, 30);
  peer().merge(opened().shared);
  peer().merge(decided);
  assert.equal(peer().refused, []);
});

test('after a loss of votes, exclusions are permanent and include the standbys that are up', () => {
  accept([1, 2, 3, 4], 4, true);
  for (const id of [4, 2, 3]) opened().meet(id, 10 * id);
  assert.equal(
    opened().refused,
    [3, 4].map((id) => ({ id, incarnation: 10 * id })),
  );
  const excluded = new ExcludedMembers(mkdtempSync(join(home, 'peer-')), 30);
  excluded.merge(opened().shared);
  assert.ok(excluded.excludesSelf(3) && !opened().excludesSelf(1));
  assert.not(excluded.excludesSelf(2), 'another node may have drawn the same incarnation');
});

test('a member that rejoins with a new directory does not lift the exclusion of its old one', () => {
  accept([1, 2, 3]);
  opened().meet(2, 20);
  opened().meet(3, 31);
  assert.equal(givenUp(), [30]);
});

test('a pending decision also excludes the members and directories that only a peer knows', () => {
  accept([1, 2, 3]);
  opened().meet(2, 20);
  const stored = opened().shared;
  const others = [2, 3, 4].map((id) => ({ id, incarnation: 10 * id + 1 }));
  opened().review({ voters: [1, 2, 3], others });
  assert.equal(givenUp(), [30, 31, 41]);
  opened().confirm(2, stored);
  assert.ok(opened().isPending, 'the peer has not stored the extended decision');
  opened().confirm(2, opened().shared);
  opened().review({ voters: [1, 2, 5], others: [{ id: 5, incarnation: 50 }] });
  assert.equal([givenUp(), opened().isPending], [[30, 31, 41], false]);
});

test.run();
