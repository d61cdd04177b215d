/** What the records of a log mean to the group that finds them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { makeBallot } from '../../../../src/paxos/ballot.ts';
import { Recovery, recoverUnverified } from '../../../../src/paxos/recovery.ts';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { markFlags, recoverLoss, recoverRecord } from '../../../../src/replica/group/recovery.ts';
import {
  KIND_FLOOR,
  KIND_LEARNED,
  KIND_MARK,
  KIND_PROMISE,
  KIND_VOTE,
  KIND_VOTE_AGAIN,
} from '../../../../src/storage/wal/format.ts';
import type { RecoveredRecord } from '../../../../src/storage/wal/wal.ts';
import { makeState } from '../../../support/core.ts';

const BALLOT = makeBallot(3, 2);

function record(kind: number, fields: Partial<RecoveredRecord> = {}): RecoveredRecord {
  return {
    kind,
    group: 4,
    epoch: 1,
    ballot: BALLOT,
    slot: 0,
    sequence: 1,
    commitWatermark: 0,
    valueLength: 32,
    valueCrc: 77,
    position: 4160,
    ...fields,
  };
}

/** A driver's state and index, without its effects. */
function make() {
  const state = makeState();
  const index: [number, number][] = [];
  const replica = { state, recovery: new Recovery(state) };
  const driver = { groupId: 4, replica, recoverIndex: (slot: number, at: number) => index.push([slot, at]) };
  return {
    ...replica,
    index,
    recover: (found: RecoveredRecord) => recoverRecord(driver as unknown as GroupDriver, found),
  };
}

const test = suite('replica/group/recovery');

test('a promise is kept, with the watermark that it was written under', () => {
  const { state, index, recover } = make();
  recover(record(KIND_PROMISE, { sequence: 9, commitWatermark: 5 }));
  assert.equal([state.promisedBallot, state.promiseSequence, state.seenBallot], [BALLOT, 9, BALLOT]);
  assert.equal([state.commitWatermark, state.lastSequence], [5, 9]);
  assert.equal(index, []);
});

test('a vote implies a promise, and its value is located at its record', () => {
  const { state, index, recover } = make();
  recover(record(KIND_VOTE, { slot: 2, sequence: 6 }));
  const i = state.window.index(2);
  assert.equal([state.promisedBallot, state.window.voteBallot[i]], [BALLOT, BALLOT]);
  assert.equal([state.window.valueLength[i], state.window.valueCrc[i], state.window.learned[i]], [32, 77, 0]);
  assert.equal(index, [[2, 4160]]);
});

test('a vote for a recorded value leaves the value where it is', () => {
  const { state, index, recover } = make();
  recover(record(KIND_VOTE, { slot: 2, sequence: 6 }));
  const higher = makeBallot(4, 1);
  recover(record(KIND_VOTE_AGAIN, { slot: 2, sequence: 7, ballot: higher, position: 8192 }));
  assert.is(state.window.voteBallot[state.window.index(2)], higher);
  assert.equal(index, [[2, 4160]]);
});

test('a learned value is chosen, and is not a vote (S5)', () => {
  const { state, index, recover } = make();
  recover(record(KIND_LEARNED, { slot: 1, sequence: 3 }));
  const i = state.window.index(1);
  assert.equal([state.window.learned[i], state.window.voteBallot[i], state.promisedBallot], [1, 0, 0]);
  assert.equal(index, [[1, 4160]]);
});

test('values below the watermark are found again, although the window is past them', () => {
  const { state, index, recover } = make();
  recover(record(KIND_VOTE, { slot: 0, sequence: 1, position: 4160 }));
  recover(record(KIND_VOTE, { slot: 1, sequence: 2, position: 4288, commitWatermark: 1 }));
  recover(record(KIND_LEARNED, { slot: 0, sequence: 3, position: 4416, commitWatermark: 1 }));
  assert.is(state.commitWatermark, 1);
  assert.equal(index.at(-1), [0, 4416]);
});

test('a record that does not affect a group is only counted', () => {
  const { state, index, recover } = make();
  recover(record(KIND_FLOOR, { sequence: 8 }));
  assert.equal([state.lastSequence, state.promisedBallot, index.length], [8, 0, 0]);
});

test('unknown kinds, and the records of other groups, stop the recovery', () => {
  const { recover } = make();
  assert.throws(() => recover(record(99)), /must be known/);
  assert.throws(() => recover(record(KIND_VOTE, { group: 5 })), /must belong to this group/);
});

test('S12: the marker of a group that lost its state repeats the loss until a promise follows', () => {
  const lost = make();
  recoverLoss({ replica: lost } as unknown as GroupDriver);
  const { state, recover } = make();
  recover(record(KIND_MARK, { valueCrc: markFlags(lost.state) }));
  assert.ok(state.isRejoining);
  recover(record(KIND_PROMISE, { ballot: BALLOT + 1 }));
  assert.equal([state.isRejoining, markFlags(state)], [false, 0]);
  recoverUnverified(state, true);
  assert.is(markFlags(state), 0, 'the directory records a rollback, so that synod accept can overrule it');
});

test.run();
