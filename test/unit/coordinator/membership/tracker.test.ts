/** How a node's thread makes a change go on until every group has arrived. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { MembershipTracker } from '../../../../src/coordinator/membership/tracker.ts';
import { firstMembers, type MemberSet, type WantedMember } from '../../../../src/paxos/member-set.ts';
import { codeOf } from '../../../support/code-of.ts';

const member = (id: number, isVoter = true): WantedMember => ({ id, host: 'h', port: id, isVoter, incarnation: 0 });
const FIRST = firstMembers([member(1), member(2), member(3)]);

/** Two groups; what they are asked for, and who the members are as far as is known. */
function make(present = FIRST, shards = 2) {
  const wanted: { group: number; set: MemberSet; isAsking: boolean }[] = [];
  const adopted: number[] = [];
  const membership = new MembershipTracker({
    present,
    shards,
    want: (group, set, isAsking) => void wanted.push({ group, set, isAsking }),
    onMembers: ({ epoch }) => void adopted.push(epoch),
  });
  const learn = (groupId: number, set: MemberSet, isFounded = true): void =>
    membership.onGroup({ kind: 'members', groupId, set, isFounded });
  return { membership, wanted, adopted, learn };
}

const test = suite('coordinator/membership/tracker');

test('the first group is asked for a change, the others follow it, and the call resolves with the last', async () => {
  const { membership, wanted, adopted, learn } = make();
  const change = membership.change([member(1), member(2)]);
  const [asked] = wanted;
  assert.equal([asked?.group, asked?.set.epoch, asked?.isAsking], [0, 2, true]);
  const set = asked?.set as MemberSet;
  learn(0, set);
  assert.equal([adopted, membership.isSettled, membership.members.length], [[2], false, 2]);
  learn(1, set, false);
  assert.not.ok(membership.isSettled, 'who left may not go yet');
  learn(1, set);
  await change;
  assert.ok(membership.isSettled);
});

test('requesting the current members succeeds at once, removed ids are rejected, and a voter is required', async () => {
  const { membership, wanted } = make({ ...FIRST, removed: [9] });
  await membership.change([member(3), member(2), member(1)]);
  assert.is(await codeOf(membership.change([member(1), member(9)])), 'ERR_SYNOD_MEMBERS');
  assert.is(await codeOf(membership.change([member(1, false)])), 'ERR_SYNOD_MEMBERS');
  assert.equal(wanted, []);
});

test('one change at a time; the same one again only waits for it', async () => {
  const { membership, wanted, learn } = make();
  const target = [member(1), member(2), member(3), member(4)];
  const first = membership.change(target);
  assert.is(await codeOf(membership.change([member(1)])), 'ERR_SYNOD_MEMBERS_BUSY');
  const step = wanted[0]?.set as MemberSet;
  for (const group of [0, 1]) learn(group, step);
  const last = wanted.at(-1)?.set as MemberSet;
  assert.equal([last.epoch, last.wanted, last.members.every(({ isVoter }) => isVoter)], [3, undefined, true]);
  membership.giveUp(new SynodError('ERR_SYNOD_TIMEOUT', 'The test has ended.'));
  assert.is(await codeOf(first), 'ERR_SYNOD_TIMEOUT');
  const again = membership.change(target);
  for (const group of [0, 1]) learn(group, last);
  await again;
});

test('a change of an address does not succeed through another change that has the same voters', async () => {
  const { membership, wanted, learn } = make();
  const moved = (port: number): WantedMember[] => [member(1), { ...member(2), port }, member(3)];
  const overtaken = codeOf(membership.change(moved(8)));
  for (const group of [0, 1]) learn(group, { ...firstMembers(moved(9)), epoch: 2 });
  assert.is(await overtaken, 'ERR_SYNOD_MEMBERS_BUSY');
  membership.change([...moved(9), member(4)]).catch(() => {});
  learn(0, wanted.at(-1)?.set as MemberSet);
  membership.giveUp(new SynodError('ERR_SYNOD_TIMEOUT', 'The test has ended.'));
  const during = codeOf(membership.change([...moved(8), member(4)]));
  membership.close(new SynodError('ERR_SYNOD_CLOSED', 'closed'));
  assert.is(await during, 'ERR_SYNOD_MEMBERS_BUSY');
});

test('an abandoned change continues once every group has begun it, so that none stays an epoch behind', () => {
  const { membership, wanted, learn } = make();
  membership.change([member(1), member(2), member(3), member(4)]).catch(() => {});
  learn(0, wanted[0]?.set as MemberSet);
  membership.giveUp(new SynodError('ERR_SYNOD_TIMEOUT', 'The test has ended.'));
  const back = membership.change([member(1), member(2), member(3)]);
  assert.equal([...new Set(wanted.map(({ set }) => set.epoch))], [2]);
  learn(1, wanted[0]?.set as MemberSet);
  const last = wanted.at(-1);
  assert.equal([last?.group, last?.set.epoch, last?.set.members.length], [0, 3, 3]);
  for (const group of [0, 1]) learn(group, last?.set as MemberSet);
  return back;
});

test('any other target replaces a change whose learner is still catching up', async () => {
  const { membership, wanted, learn } = make();
  const first = membership.change([member(1), member(2), member(3), member(4, false), member(5)]);
  for (const group of [0, 1]) learn(group, wanted[0].set);
  const second = membership.change([member(1), member(2), member(3), member(4, false)]);
  assert.is(await codeOf(first), 'ERR_SYNOD_MEMBERS_BUSY');
  const { set } = wanted[wanted.length - 1];
  assert.equal(set.removed, [5]);
  assert.ok(
    wanted.every(({ isAsking }) => isAsking),
    'every step is forwarded to the leader',
  );
  for (const group of [0, 1]) learn(group, set);
  await second;
});

test('the same call again waits until every group has arrived', async () => {
  const { membership, wanted, learn } = make();
  const target = [member(1), member(2)];
  const first = membership.change(target);
  const set = wanted[0]?.set as MemberSet;
  learn(0, set);
  membership.giveUp(new SynodError('ERR_SYNOD_TIMEOUT', 'The test has ended.'));
  assert.is(await codeOf(first), 'ERR_SYNOD_TIMEOUT');
  const again = membership.change(target);
  learn(1, set);
  await again;
});

test('requesting the current members does not succeed while an abandoned change may still begin', async () => {
  const { membership } = make();
  const change = membership.change([member(1), member(2)]);
  membership.giveUp(new SynodError('ERR_SYNOD_TIMEOUT', 'The test has ended.'));
  assert.is(await codeOf(change), 'ERR_SYNOD_TIMEOUT');
  assert.is(await codeOf(membership.change([member(1), member(2), member(3)])), 'ERR_SYNOD_MEMBERS_BUSY');
});

test('the caller is notified at once if another change came first', async () => {
  const { membership, wanted, learn } = make();
  const change = membership.change([member(1), member(2)]);
  const other = { ...(wanted[0]?.set as MemberSet), members: FIRST.members.slice(1) };
  learn(1, FIRST);
  learn(0, other);
  assert.is(await codeOf(change), 'ERR_SYNOD_MEMBERS_BUSY');
});

test('thousands of groups are asked for a change about once each', async () => {
  const shards = 3000;
  const { membership, wanted, learn } = make(FIRST, shards);
  const change = membership.change([member(1), member(2)]);
  for (let group = 0; group < shards; group++) {
    learn(group, wanted[0].set);
    assert.is(membership.arrived, group + 1);
  }
  await change;
  assert.is(new Set(wanted.map(({ group }) => group)).size, shards);
  assert.ok(wanted.length < 2 * shards, `${wanted.length} wishes`);
});

test.run();
