/** Rebuilding a replica's state from its log records. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Configuration } from '../../../src/paxos/configuration.ts';
import { STOP_SIGN } from '../../../src/paxos/message.ts';
import {
  recoverCommit,
  recoverEpoch,
  recoverLearned,
  recoverLostState,
  recoverMark,
  recoverPromise,
  recoverSequence,
  recoverValue,
} from '../../../src/paxos/recovery.ts';
import { makeState } from '../../support/core.ts';

const test = suite('paxos/recovery');

test('I20: the promise, votes, watermark and sequences are recovered from the records', () => {
  const state = makeState();
  recoverPromise(state, 7, 1);
  recoverValue(state, 0, 7, 2, 8, 1);
  recoverCommit(state, 1);
  recoverValue(state, 1, 7, 3, 9, 2);
  assert.equal(
    [state.promisedBallot, state.commitWatermark, state.lastSequence, state.persistedSequence],
    [7, 1, 3, 3],
  );
  assert.equal([state.window.voteBallot[1], state.window.valueLength[1], state.window.nextSlot], [7, 9, 2]);
});

test('Y3: a vote implies the promise of its ballot', () => {
  const state = makeState();
  recoverPromise(state, 7, 1);
  recoverValue(state, 0, 9, 2, 8, 1);
  assert.is(state.promisedBallot, 9);
});

test('Y1: a lower promise after a higher one changes nothing', () => {
  const state = makeState();
  recoverPromise(state, 9, 1);
  recoverPromise(state, 7, 2);
  assert.equal([state.promisedBallot, state.promiseSequence, state.lastSequence], [9, 1, 2]);
});

test('the last record of a slot wins, and a learned value is not a vote', () => {
  const state = makeState();
  recoverValue(state, 0, 7, 1, 8, 1);
  recoverValue(state, 0, 0, 2, 9, 2);
  assert.equal([state.window.valueLength[0], state.window.learned[0], state.window.voteBallot[0]], [9, 1, 7]);
});

test('a marker restores hard state but is not a new promise, so lost state stays lost', () => {
  const state = makeState();
  recoverLostState(state);
  recoverMark(state, 7, 5, 1);
  assert.equal([state.promisedBallot, state.truncationPoint, state.lastSequence, state.isRejoining], [7, 5, 1, true]);
  recoverMark(state, 0, 3, 2);
  assert.equal([state.promisedBallot, state.truncationPoint, state.lastSequence], [7, 5, 2]);
});

test('Y2: a member that lost its state has no votes, and keeps its learned values', () => {
  const state = makeState();
  recoverValue(state, 0, 7, 1, 8, 1);
  recoverValue(state, 1, 0, 2, 9, 2);
  recoverLostState(state);
  const { voteBallot, recorded, learned } = state.window;
  assert.equal([voteBallot[0], recorded[0], recorded[1], learned[1]], [0, 0, 1, 1]);
  assert.ok(state.isRejoining);
});

test('values below the watermark are not held in the window', () => {
  const state = makeState();
  recoverCommit(state, 5);
  recoverValue(state, 3, 7, 1, 8, 1);
  assert.is(state.window.recorded[3], 0);
});

test('I6: the next ballot is higher than every recovered ballot', () => {
  const state = makeState();
  recoverPromise(state, 2 ** 30, 1);
  assert.is(state.seenBallot, 2 ** 30);
  recoverSequence(state, 12);
  assert.is(state.persistedSequence, 12);
});

test('Y4, M4: a watermark past a stop-sign means that the epoch has ended', () => {
  const state = makeState();
  recoverValue(state, 0, 7, 1, 8, 1);
  recoverValue(state, 1, 7, 2, STOP_SIGN + 8, 2);
  recoverCommit(state, 1);
  assert.is(state.nextEpochSlot, 0);
  recoverCommit(state, 2);
  assert.is(state.nextEpochSlot, 2);
});

test('Y4, S16: a void stop-sign below a snapshot ends no epoch', () => {
  const [snapshot, marked] = [makeState(), makeState()];
  for (const state of [snapshot, marked]) recoverValue(state, 1, 7, 2, STOP_SIGN + 8, 2);
  recoverCommit(snapshot, 2, 2);
  recoverMark(marked, 7, 2, 3);
  recoverCommit(marked, 2);
  assert.equal([snapshot.nextEpochSlot, marked.nextEpochSlot, marked.commitWatermark], [0, 0, 2]);
});

test('Y5, M5, M14, M16: an epoch record voids older votes, but keeps the promise and any loss of state', () => {
  const state = makeState();
  recoverValue(state, 0, 7, 1, STOP_SIGN + 8, 1);
  recoverValue(state, 1, 7, 2, 8, 2);
  recoverLostState(state);
  recoverEpoch(state, new Configuration(2, [1, 2, 3], 0), 1, 7, 3);
  assert.equal([state.configuration.epoch, state.outbox.epoch, state.nextEpochSlot], [2, 2, 0]);
  assert.equal([state.commitWatermark, state.window.nextSlot, state.window.voteBallot[1]], [1, 1, 0]);
  assert.equal([state.promisedBallot, state.promiseSequence, state.isRejoining], [7, 3, true]);
});

test('T21: recovery ends at the first slot that is not known to be chosen, or after a stop-sign', () => {
  const endAfter = (values: [ballot: number, length: number][]): number[] => {
    const state = makeState();
    for (const [slot, [ballot, length]] of values.entries()) recoverValue(state, slot, ballot, slot + 1, length, 1);
    recoverLearned(state);
    return [state.commitWatermark, state.nextEpochSlot];
  };
  const fetched: [number, number] = [0, 8];
  assert.equal(endAfter([fetched, fetched, [7, 8], fetched]), [2, 0]);
  assert.equal(endAfter([fetched, [0, STOP_SIGN + 8], fetched]), [2, 2]);
});

test.run();
