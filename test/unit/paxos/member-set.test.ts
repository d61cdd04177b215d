/** Sets of members, and the way from one to another. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  decodeMembers,
  dueSteps,
  encodeMembers,
  firstMembers,
  goOn,
  type MemberSet,
  nextMembers,
  type WantedMember,
} from '../../../src/paxos/member-set.ts';

const PLACES = 5;
const wanted = (...ids: number[]): WantedMember[] =>
  ids.map((id) => ({ id, incarnation: 0, host: 'h', port: id, isVoter: true }));
const FIRST = firstMembers(wanted(1, 2, 3));

/** Ids with places; a standby has a question mark. */
const shown = ({ epoch, members }: MemberSet): string =>
  `${epoch}: ${members.map(({ id, place, isVoter }) => `${id}@${place}${isVoter ? '' : '?'}`).join(' ')}`;

/** Every set on the way to the wanted voters. */
function wayTo(present: MemberSet, ...ids: number[]): MemberSet[] {
  const way: MemberSet[] = [];
  for (let next = nextMembers(present, wanted(...ids), PLACES); next !== undefined; next = goOn(next, PLACES))
    way.push(next);
  return way;
}

const test = suite('paxos/member-set');

test('a new member is a learner before it votes, and takes a free index', () => {
  assert.equal(wayTo(FIRST, 1, 2, 3, 4).map(shown), ['2: 1@0 2@1 3@2 4@3?', '3: 1@0 2@1 3@2 4@3']);
});

test('a member is replaced in two steps, and its index is not reused before a third', () => {
  const [, replaced] = wayTo(FIRST, 1, 3, 5);
  assert.is(shown(replaced as MemberSet), '3: 1@0 3@2 5@3');
  assert.equal(replaced?.removed, [2]);
  assert.equal(wayTo(replaced as MemberSet, 1, 3, 5, 6).map(shown), ['4: 1@0 3@2 5@3 6@1?', '5: 1@0 3@2 5@3 6@1']);
});

test('removing or moving a member takes one step, and an unchanged set takes none', () => {
  assert.equal(wayTo(FIRST, 1, 3).map(shown), ['2: 1@0 3@2']);
  const moved = wanted(1, 2, 3).map((member) => (member.id === 2 ? { ...member, port: 9 } : member));
  assert.is(nextMembers(FIRST, moved, PLACES)?.members[1]?.port, 9);
  assert.is(nextMembers(FIRST, wanted(1, 2, 3), PLACES), undefined);
});

test('a member can be moved by the change that adds a voter', () => {
  const moved = wanted(1, 2, 3, 4).map((member) => (member.id === 2 ? { ...member, port: 9 } : member));
  const last = goOn(nextMembers(FIRST, moved, PLACES) as MemberSet, PLACES);
  assert.equal(
    last?.members.map(({ port }) => port),
    [1, 9, 3, 4],
  );
});

test('requesting the current voters cancels a change that waits for its learner', () => {
  const waiting = nextMembers(FIRST, wanted(1, 2, 3, 4), PLACES) as MemberSet;
  const back = nextMembers(waiting, wanted(1, 2, 3), PLACES) as MemberSet;
  assert.equal([shown(back), back.removed, goOn(back, PLACES)], ['3: 1@0 2@1 3@2', [4], undefined]);
});

test('a standby remains a standby if that is requested', () => {
  const set = nextMembers(FIRST, [...wanted(1, 2, 3), { ...(wanted(4)[0] as WantedMember), isVoter: false }], PLACES);
  assert.equal([shown(set as MemberSet), goOn(set as MemberSet, PLACES)], ['2: 1@0 2@1 3@2 4@3?', undefined]);
});

test('there must be enough indexes for the old and new members together', () => {
  assert.throws(() => nextMembers(FIRST, wanted(4, 5, 6), PLACES), /ERR_SYNOD_MEMBERS|several steps/);
});

test('lagging groups follow the first group, which continues once all have caught up', () => {
  const waiting = nextMembers(FIRST, wanted(1, 2, 3, 4), PLACES) as MemberSet;
  assert.equal(dueSteps(waiting, [2, 1, 2], PLACES), [{ group: 1, set: waiting }]);
  assert.equal(dueSteps(waiting, [2, 2], PLACES), [{ group: 0, set: goOn(waiting, PLACES) as MemberSet }]);
  assert.equal(dueSteps(FIRST, [1, 1], PLACES), []);
});

test('a member set round-trips, and invalid encodings are rejected', () => {
  const [set] = wayTo(FIRST, 1, 2, 7) as [MemberSet];
  assert.equal(decodeMembers(encodeMembers(set)), set);
  for (const text of [
    '',
    '{}',
    '[1]',
    '{"epoch":2,"members":[],"removed":[]}',
    '{"epoch":2,"members":[{}],"removed":[]}',
  ])
    assert.throws(() => decodeMembers(new TextEncoder().encode(text)), /report this/, text);
});

test.run();
