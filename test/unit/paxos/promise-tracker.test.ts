/** What phase 1 remembers. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PROMISE_VOTE } from '../../../src/paxos/message.ts';
import { PromiseTracker } from '../../../src/paxos/promise-tracker.ts';
import { makeState, message } from '../../support/core.ts';

function make() {
  const state = makeState();
  const ledger = new PromiseTracker(state);
  state.lastAttempt = 2;
  ledger.begin(1);
  const vote = (from: number, slot: number, aux: number, attempt: number): void =>
    ledger.onPromiseVote(message(PROMISE_VOTE, { from, slot, aux, commit: attempt, length: aux, crc: aux }));
  return { state, ledger, vote };
}

const test = suite('paxos/promise-tracker');

test('I7: keeps the report of the highest ballot, whatever the order', () => {
  for (const order of [
    [3, 7],
    [7, 3],
  ]) {
    const { state, vote } = make();
    vote(1, 0, order[0], 1);
    vote(2, 0, order[1], 1);
    assert.is(state.window.reportedBallot[0], 7);
    assert.is(state.window.reportedLength[0], 7);
  }
});

test('tracks every member that holds the highest-ballot value', () => {
  const { state, vote } = make();
  vote(1, 0, 7, 1);
  vote(2, 0, 7, 1);
  assert.is(state.window.reportedHolders[0], 0b110);
});

test("I7: reports the candidate's own votes, also behind a gap", () => {
  const { state, ledger } = make();
  for (const slot of [0, 2]) {
    state.window.occupy(slot);
    state.window.recorded[slot] = 1;
    state.window.voteBallot[slot] = 7;
  }
  ledger.reportOwn();
  assert.equal([...state.window.reportedBallot.subarray(0, 3)], [7, 0, 7]);
  assert.is(ledger.end, 3);
});

test('a duplicate report counts once', () => {
  const { ledger, vote } = make();
  vote(1, 0, 7, 1);
  vote(1, 0, 7, 1);
  assert.is(ledger.reportsOf(1), 1);
});

test('I9: a new attempt restarts the count, and an older one is not counted', () => {
  const { ledger, vote } = make();
  vote(1, 0, 7, 1);
  vote(1, 1, 7, 1);
  vote(1, 0, 7, 2);
  assert.is(ledger.reportsOf(1), 1);
  vote(1, 2, 7, 1);
  assert.is(ledger.reportsOf(1), 1);
});

test('the end is just after the highest reported slot', () => {
  const { ledger, vote } = make();
  vote(1, 4, 7, 1);
  vote(1, 2, 7, 1);
  assert.is(ledger.end, 5);
});

test.run();
