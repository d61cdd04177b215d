import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { nextVotingState, type VotingEvent, type VotingState } from '../../../src/paxos/voting-state.ts';

const test = suite('voting state');

const after = (...events: VotingEvent[]): VotingState => events.reduce<VotingState>(nextVotingState, 'trusted');
const EVENTS = ['loss', 'promise', 'copy', 'rollback', 'twoVoters', 'otherVoters', 'epoch', 'floor'] as const;
const events = fc.array(fc.constantFrom(...EVENTS));

test('a copy asks again in every epoch', () => {
  assert.equal(
    [after('copy'), after('copy', 'floor'), after('copy', 'floor', 'epoch')],
    ['asking', 'provisional', 'asking'],
  );
});

test('a loss outweighs the doubt about a copy, and ends with a recovered promise', () => {
  assert.equal([after('loss', 'copy', 'floor'), after('loss', 'promise', 'copy')], ['lost', 'asking']);
});

test('only verification makes a copy trusted', async () => {
  await fc.assert(
    fc.property(events, (later) => {
      assert.is.not(after('copy', ...later), 'trusted');
      assert.is(after('copy', ...later, 'verified'), 'trusted');
    }),
  );
});

test('T10: a proven rollback is remembered until verification, and allows votes only between two voters', async () => {
  await fc.assert(
    fc.property(events, (later) => {
      assert.match(after('rollback', ...later), /^(rolledBack|pair)/);
      assert.is(after('rollback', ...later, 'epoch', 'otherVoters', 'floor'), 'rolledBack');
    }),
  );
});

test.run();
