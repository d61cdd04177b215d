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

test('a new member follows before it votes, and takes a free place', () => {
  assert.equal(wayTo(FIRST, 1, 2, 3, 4).map(shown), ['2: 1@0 2@1 3@2 4@3?', '3: 1@0 2@1 3@2 4@3']);
});

test('a member is replaced in two steps, and its place is given away no sooner than in a third', () => {
  const [, replaced] = wayTo(FIRST, 1, 3, 5);
  assert.is(shown(replaced as MemberSet), '3: 1@0 3@2 5@3');
  assert.equal(replaced?.removed, [2]);
  assert.equal(wayTo(replaced as MemberSet, 1, 3, 5, 6).map(shown), ['4: 1@0 3@2 5@3 6@1?', '5: 1@0 3@2 5@3 6@1']);
});

test('removing and moving take one step, and what is there already none', () => {
  assert.equal(wayTo(FIRST, 1, 3).map(shown), ['2: 1@0 3@2']);
  const moved = wanted(1, 2, 3).map((member) => (member.id === 2 ? { ...member, port: 9 } : member));
  assert.is(nextMembers(FIRST, moved, PLACES)?.members[1]?.port, 9);
  assert.is(nextMembers(FIRST, wanted(1, 2, 3), PLACES), undefined);
});

test('asking for the present voters gives up a change that waits for its standby', () => {
  const waiting = nextMembers(FIRST, wanted(1, 2, 3, 4), PLACES) as MemberSet;
  const back = nextMembers(waiting, wanted(1, 2, 3), PLACES) as MemberSet;
  assert.equal([shown(back), back.removed, goOn(back, PLACES)], ['3: 1@0 2@1 3@2', [4], undefined]);
});

test('a standby stays one where that is wanted', () => {
  const set = nextMembers(FIRST, [...wanted(1, 2, 3), { ...(wanted(4)[0] as WantedMember), isVoter: false }], PLACES);
  assert.equal([shown(set as MemberSet), goOn(set as MemberSet, PLACES)], ['2: 1@0 2@1 3@2 4@3?', undefined]);
});

test('old and new members must find places together', () => {
  assert.throws(() => nextMembers(FIRST, wanted(4, 5, 6), PLACES), /ERR_SYNOD_MEMBERS|several steps/);
});

test('groups that are behind follow, and the first one goes on when all have arrived', () => {
  const waiting = nextMembers(FIRST, wanted(1, 2, 3, 4), PLACES) as MemberSet;
  assert.equal(dueSteps(waiting, [2, 1, 2], PLACES), [{ group: 1, set: waiting }]);
  assert.equal(dueSteps(waiting, [2, 2], PLACES), [{ group: 0, set: goOn(waiting, PLACES) as MemberSet }]);
  assert.equal(dueSteps(FIRST, [1, 1], PLACES), []);
});

test('what is written is read again, and nothing else', () => {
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
