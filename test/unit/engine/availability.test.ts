import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { describeLostMajority, listOf, shardsWithoutVote } from '../../../src/engine/availability.ts';

const test = suite('engine/availability');

const members = [
  ...[1, 2, 3].map((id) => ({ id, votes: true })),
  { id: 4, votes: false },
  { id: 5, votes: false, isLearning: true },
];

test('voters, learners and removed nodes lack votes until they have them; standbys never do', () => {
  const lacking = (id: number, isUnverified = false) =>
    shardsWithoutVote({ id, members }, ['leader', 'rejoining', 'follower'], isUnverified);
  assert.equal(lacking(1), [1]);
  assert.equal(lacking(1, true), [0, 1, 2]);
  assert.equal(lacking(4), []);
  assert.equal(lacking(5), [0, 1, 2]);
  assert.equal(lacking(6), [0, 1, 2]);
});

test('only links to voters make a majority', () => {
  const loss = (id: number, ...up: number[]) =>
    describeLostMajority({ id, members, links: up.map((node) => ({ node, state: 'up' })) });
  assert.is(loss(1, 2), undefined);
  assert.is(loss(1, 4, 5), 'Node 1 cannot reach a majority: nodes 2 and 3 are unreachable.');
  assert.is(loss(4, 1), 'Node 4 cannot reach a majority: nodes 2 and 3 are unreachable.');
});

test('long lists are abbreviated', () => {
  assert.is(listOf('shard', [7]), 'shard 7');
  assert.match(listOf('shard', [...Array(1000).keys()]), /^shards 0, 1, .*, 15 and 984 more$/);
});

test.run();
