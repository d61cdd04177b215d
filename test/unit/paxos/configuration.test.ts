/** Configurations. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Configuration } from '../../../src/paxos/configuration.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';

const test = suite('paxos/configuration');

test('a configuration knows its own node, its peers and their indexes', () => {
  const configuration = new Configuration(1, [7, 8, 9], 1);
  assert.is(configuration.nodeId, 8);
  assert.is(configuration.peers, 0b101);
  assert.is(configuration.indexOf(9), 2);
  assert.is(configuration.indexOf(10), -1);
});

test('members are unique and include this node, and epochs start at 1', () => {
  assert.throws(() => new Configuration(1, [7, 7], 0), /must be distinct/);
  assert.throws(() => new Configuration(1, [7], 1), /must have a member index/);
  assert.throws(() => new Configuration(0, [7], 0), /epoch/);
});

test('the quorums must cover the same members', () => {
  assert.throws(() => new Configuration(1, [1, 2, 3], 0, new Quorums(5)), /match the member count/);
});

test('a non-member has no vote, whether its index was reassigned or no members are known', () => {
  const taken = new Configuration(4, [7, 8, 9], 1, new Quorums(3), 5);
  const unknown = Configuration.unknown(4, 1, 5);
  assert.equal([taken.isMember, taken.isVoter, taken.isKnown, taken.nodeId], [false, false, true, 5]);
  assert.equal([unknown.isMember, unknown.isVoter, unknown.isKnown, unknown.peers], [false, false, false, 0x7ffd]);
});

test('the search for the next voter skips free indexes', () => {
  const configuration = new Configuration(2, [7, 0, 9, 6], 0, new Quorums(4, undefined, undefined, 0b0101));
  assert.is(configuration.peers, 0b1100);
  assert.equal(
    [-1, 0, 1, 2, 3].map((place) => configuration.voterFrom(place)),
    [-1, 0, 2, 2, 0],
  );
});

test('a standby is a member that does not vote', () => {
  const quorums = new Quorums(3, undefined, undefined, 0b101);
  assert.equal(
    [0, 1, 2].map((self) => new Configuration(1, [7, 8, 9], self, quorums).isVoter),
    [true, false, true],
  );
});

test.run();
