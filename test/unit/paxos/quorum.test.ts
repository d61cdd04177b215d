/** Quorums, majority and flexible. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { MEMBERS_MAX } from '../../../src/base/limits.ts';
import { majority, Quorums } from '../../../src/paxos/quorum.ts';

const test = suite('paxos/quorum');

test('two majorities always intersect', () => {
  for (let members = 1; members <= MEMBERS_MAX; members++) assert.ok(2 * majority(members) > members);
});

test('whether a set is a quorum depends on its size', () => {
  const quorums = new Quorums(3);
  assert.not(quorums.isAcceptQuorum(0b001));
  assert.ok(quorums.isAcceptQuorum(0b101));
  assert.ok(quorums.isPrepareQuorum(0b110));
});

test('flexible quorums: a small accept quorum needs a large prepare quorum', () => {
  const quorums = new Quorums(5, 4, 2);
  assert.ok(quorums.isAcceptQuorum(0b00011));
  assert.not(quorums.isPrepareQuorum(0b00111));
  assert.not(quorums.isLeaderQuorum(0b00111));
});

test('quorums that would not intersect are rejected', () =>
  assert.throws(() => new Quorums(5, 2, 3), /must intersect/));

test('M6: responses of non-voting members do not count', () => {
  const quorums = new Quorums(5, undefined, undefined, 0b10011);
  assert.is(quorums.acceptQuorum, 2);
  assert.not(quorums.isAcceptQuorum(0b01101), 'one voter and two that follow');
  assert.ok(quorums.isAcceptQuorum(0b10010) && quorums.isPrepareQuorum(0b00011));
  assert.ok(quorums.meetsEveryPrepareQuorum(0b00011));
  assert.not(quorums.meetsEveryPrepareQuorum(0b01101));
  assert.throws(() => new Quorums(3, undefined, undefined, 0b1000), /subset of the members/);
});

test.run();
