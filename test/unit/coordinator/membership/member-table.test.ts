/** The members of a node's cluster by place, over changes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { MemberTable } from '../../../../src/coordinator/membership/member-table.ts';
import { firstMembers, type MemberSet, nextMembers, type WantedMember } from '../../../../src/paxos/member-set.ts';

const HOSTING = { logs: 1, workers: 1 };
const member = (id: number, isVoter = true, port = id): WantedMember => ({
  id,
  host: 'h',
  port,
  isVoter,
  incarnation: 0,
});
const FIRST = firstMembers([member(5), member(6), member(7)]);
const next = (present: MemberSet, ...wanted: WantedMember[]): MemberSet =>
  nextMembers(present, wanted, 15) as MemberSet;

const test = suite('coordinator/membership/member-table');

test('a new member gets a free index, and a former member keeps its index until that is needed', () => {
  const roster = new MemberTable(FIRST, 6, 1, HOSTING);
  const { topology } = roster;
  assert.equal([topology.nodeIds, topology.hosted, topology.voters], [[5, 6, 7], [1], [0, 1, 2]]);
  const second = next(FIRST, member(5), member(6));
  assert.equal(roster.adopt(second), { come: [], moved: [] });
  assert.equal(
    [topology.nodeIds, topology.voters],
    [
      [5, 6, 7],
      [0, 1],
    ],
  );
  const { come } = roster.adopt(next(second, member(5), member(6), member(9, false)));
  assert.equal(
    [come.map(({ id, place }) => [id, place]), topology.nodeIds, topology.voters],
    [[[9, 2]], [5, 6, 9], [0, 1]],
  );
});

test('former members are remembered across a restart while they may be needed', () => {
  const roster = new MemberTable(FIRST, 6, 1, HOSTING);
  const second = next(FIRST, member(6), member(9, false));
  const left = roster.besides(second);
  assert.equal(
    left.map(({ id, place }) => [id, place]),
    [
      [5, 0],
      [7, 2],
    ],
  );
  const { topology } = new MemberTable(second, 6, 1, HOSTING, left);
  assert.equal([topology.nodeIds, topology.voters], [[5, 6, 7, 9], [1]]);
});

test('a member keeps its index when its address changes', () => {
  const roster = new MemberTable(FIRST, 6, 1, HOSTING);
  const { come, moved } = roster.adopt(next(FIRST, member(5, true, 99), member(6), member(7)));
  assert.equal([come, moved.map(({ id, port }) => [id, port])], [[], [[5, 99]]]);
  assert.equal(
    roster.entries.map(({ port }) => port),
    [99, 6, 7],
  );
});

test('a removed node keeps its last index', () => {
  const { topology } = new MemberTable(next(FIRST, member(5), member(7)), 6, 1, HOSTING);
  assert.equal([topology.nodeIds, topology.hosted, topology.voters], [[5, 6, 7], [1], [0, 2]]);
});

test('a removed node keeps its id when another node has its index', () => {
  const successor = { id: 4, place: 0, incarnation: 0, host: 'h', port: 4, isVoter: true };
  const table = new MemberTable({ epoch: 4, members: [successor], removed: [3] }, 3, 0, { logs: 1, workers: 1 });
  assert.equal(table.topology.nodeIds, [3]);
});

test.run();
