/** What a proposer says, to whom, and what it waits for. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { sendAccept, sendFetchVote, sendPrepare } from '../../../src/paxos/proposer.ts';
import { drain, makeState } from '../../support/core.ts';

const BALLOT = 7;
const test = suite('paxos/proposer-messages');

test('I5: PREPARE waits for the local promise, and carries the attempt, the watermark and the authorizing ballot', () => {
  const state = makeState();
  state.promiseSequence = 3;
  state.lastSequence = 4;
  state.releasedBallot = 5;
  state.window.advance(9);
  sendPrepare(state, BALLOT, 2, 0b110);
  const [prepare] = drain(state.outbox);
  assert.equal(
    [prepare?.kind, prepare?.to, prepare?.ballot, prepare?.slot, prepare?.commit, prepare?.aux, prepare?.aux2],
    ['PREPARE', 0b110, BALLOT, 9, 9, 5, 2],
  );
  assert.is(prepare?.sequence, 3);
});

test('the value of a vote is requested from the other members that hold it', () => {
  const state = makeState();
  const { window } = state;
  state.tick = 12;
  assert.throws(() => sendFetchVote(state, BALLOT, 4), /only a value that was reported/);
  window.reportedBallot[window.index(4)] = 6;
  window.reportedHolders[window.index(4)] = 0b101;
  sendFetchVote(state, BALLOT, 4);
  const [fetch] = drain(state.outbox);
  assert.equal([fetch?.kind, fetch?.to, fetch?.slot, fetch?.aux], ['FETCH_VOTE', 0b100, 4, 6]);
  assert.is(window.sentTick[window.index(4)], 12);
});

test('ACCEPT is sent without waiting (S1), and not at all without a recipient', () => {
  const state = makeState();
  const { window } = state;
  const i = window.index(2);
  window.valueLength[i] = 8;
  state.lastSequence = 5;
  sendAccept(state, BALLOT, 2, 0);
  assert.equal(drain(state.outbox), []);
  sendAccept(state, BALLOT, 2, 0b10);
  const [accept] = drain(state.outbox);
  assert.equal([accept?.kind, accept?.to, accept?.slot, accept?.length, accept?.sequence], ['ACCEPT', 0b10, 2, 8, 0]);
});

test.run();
