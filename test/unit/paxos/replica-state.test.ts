/** What the roles share. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HEARTBEAT } from '../../../src/paxos/message.ts';
import { makeState } from '../../support/core.ts';

const test = suite('paxos/replica-state');

test('persist sequences count up', () => {
  const state = makeState();
  assert.equal([state.nextSequence(), state.nextSequence(), state.lastSequence], [1, 2, 2]);
});

test('I4: a send cannot depend on an unissued persist sequence, or be addressed to its sender', () => {
  const state = makeState();
  assert.throws(() => state.send(HEARTBEAT, 0b010, 1), /never issued/);
  assert.throws(() => state.send(HEARTBEAT, 0b001, 0), /itself/);
});

test('the highest ballot seen is kept', () => {
  const state = makeState();
  state.see(9);
  state.see(4);
  assert.is(state.seenBallot, 9);
});

test('T21: a copy lags until every awaited standby has reported a watermark that the copy has reached', () => {
  const state = makeState();
  state.awaitedStandbys = 0b110;
  assert.not(state.lagsNonVoters, 'a trusted replica waits for no standby');
  state.onVotingEvent('copy');
  state.reportedCommits[1] = 0;
  assert.ok(state.lagsNonVoters, 'member 2 has not reported');
  state.reportedCommits[2] = 1;
  assert.ok(state.lagsNonVoters, 'member 2 is ahead');
  state.reportedCommits[2] = 0;
  assert.not(state.lagsNonVoters);
});

test.run();
