/** The proposer's contracts. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Acceptor } from '../../../src/paxos/acceptor.ts';
import { BALLOT_CHOSEN, ballotRound, makeBallot } from '../../../src/paxos/ballot.ts';
import { Learner } from '../../../src/paxos/learner.ts';
import {
  ACCEPT,
  ACCEPTED,
  PROMISE,
  PROMISE_VOTE,
  REJECT,
  STOP_SIGN,
  UNVERIFIED_FLAG,
  VOTE_VALUE,
} from '../../../src/paxos/message.ts';
import { VALUE_NOOP, VALUE_RECORDED } from '../../../src/paxos/outbox.ts';
import { Proposer } from '../../../src/paxos/proposer.ts';
import { CANDIDATE, FOLLOWER, LEADER } from '../../../src/paxos/replica-state.ts';
import { PROPOSAL_NONE } from '../../../src/paxos/slot-window.ts';
import { drain, makeState, message, sent } from '../../support/core.ts';

function make(members = 3) {
  const state = makeState(0, members);
  const acceptor = new Acceptor(state);
  const proposer = new Proposer(state, acceptor, new Learner(state));
  const persist = (): void => {
    state.persistedSequence = state.lastSequence;
    proposer.onPersisted();
  };
  /** Member 1 answers with these votes: [slot, ballot, length]. */
  const promise = (votes: [number, number, number][] = [], commit = 0, claimed = votes.length): number => {
    const attempt = state.lastAttempt;
    for (const [slot, aux, length] of votes) {
      proposer.onPromiseVote(
        message(PROMISE_VOTE, { ballot: proposer.ballot, slot, aux, length, crc: length, commit: attempt }),
      );
    }
    return proposer.onPromise(message(PROMISE, { ballot: proposer.ballot, slot: attempt, aux: claimed, commit }));
  };
  return { state, acceptor, proposer, persist, promise };
}

function lead(votes: [number, number, number][] = []) {
  const parts = make();
  parts.proposer.campaign();
  parts.persist();
  parts.promise(votes);
  return parts;
}

const test = suite('paxos/proposer');

test('P1, I6: a campaign takes a ballot above everything promised and seen', () => {
  const { state, acceptor, proposer } = make();
  acceptor.promise(makeBallot(3, 2));
  state.see(makeBallot(9, 3));
  proposer.campaign();
  assert.is(ballotRound(proposer.ballot), 10);
  assert.is(state.promisedBallot, proposer.ballot);
});

test('P18, I24: a promise that may lack votes counts only if all members promised', () => {
  const { state, proposer, persist } = make();
  const promise = (from: number, length: number): void => {
    proposer.onPromise(message(PROMISE, { from, ballot: proposer.ballot, slot: state.lastAttempt, length }));
  };
  proposer.campaign();
  persist();
  promise(1, UNVERIFIED_FLAG);
  assert.is(state.role, CANDIDATE);
  promise(2, UNVERIFIED_FLAG);
  assert.is(state.role, LEADER);
  proposer.campaign();
  persist();
  promise(1, UNVERIFIED_FLAG);
  assert.is(state.role, CANDIDATE, 'counted anew in every candidacy');
  promise(2, 0);
  assert.is(state.role, LEADER);
});

test("P2, I5: PREPARE waits for the candidate's own promise", () => {
  const { state, proposer } = make();
  proposer.campaign();
  const prepare = drain(state.outbox).find(({ kind }) => kind === 'PREPARE');
  assert.is(prepare?.sequence, state.promiseSequence);
  assert.ok(state.promiseSequence > 0);
});

test("P13: the candidate's own promise counts only once it is durable", () => {
  const { state, proposer, persist, promise } = make();
  proposer.campaign();
  promise();
  assert.is(state.role, CANDIDATE);
  persist();
  assert.is(state.role, LEADER);
});

test('P4, I9: a member counts only when all reports of one answer arrived', () => {
  const { state, proposer, persist, promise } = make();
  proposer.campaign();
  persist();
  promise([[0, 5, 8]], 0, 2);
  assert.is(state.role, CANDIDATE);
});

test('P5, I8: if a member is ahead, the candidate waits until it has caught up', () => {
  const { state, proposer, persist, promise } = make();
  proposer.campaign();
  persist();
  assert.is(promise([], 7), 7);
  assert.is(state.role, CANDIDATE);
});

test('P6, I7: gaps get no-ops, reported values are fetched before they are proposed', () => {
  const { state, proposer } = lead([[1, makeBallot(1, 2), 8]]);
  const actions = drain(state.outbox);
  assert.ok(actions.some(({ op, slot, flags }) => op === 'PERSIST_VOTE' && slot === 0 && flags === VALUE_NOOP));
  assert.ok(actions.some(({ kind, slot }) => kind === 'FETCH_VOTE' && slot === 1));
  assert.not(proposer.canPropose);
});

test('P6: a slot that an earlier leadership awaited gets a no-op, even if it lies above every reported vote', () => {
  const { state, proposer, persist, promise } = lead([[1, makeBallot(1, 2), 8]]);
  proposer.stepDown();
  proposer.campaign();
  persist();
  drain(state.outbox);
  promise();
  const votes = drain(state.outbox).filter(({ op, slot }) => op === 'PERSIST_VOTE' && slot === 1);
  assert.equal([votes.map(({ flags }) => flags), proposer.canPropose], [[VALUE_NOOP], true]);
});

test('P6: a locally held value of the highest reported ballot is proposed at once', () => {
  const { state, acceptor, proposer, persist, promise } = make();
  acceptor.onAccept(message(ACCEPT, { ballot: makeBallot(1, 2), slot: 0, length: 8, crc: 8 }));
  proposer.campaign();
  persist();
  drain(state.outbox);
  promise([[0, makeBallot(1, 2), 8]]);
  assert.ok(drain(state.outbox).some(({ op, flags }) => op === 'PERSIST_VOTE' && flags === VALUE_RECORDED));
});

test('P3: two values reported at one ballot throw', () => {
  const { acceptor, proposer, persist, promise } = make();
  acceptor.onAccept(message(ACCEPT, { ballot: makeBallot(1, 2), slot: 0, length: 8, crc: 8 }));
  proposer.campaign();
  persist();
  assert.throws(() => promise([[0, makeBallot(1, 2), 9]]), /P3/);
});

test('P7: an arriving value is proposed only if it is the requested one', () => {
  const { state, proposer } = lead([[0, BALLOT_CHOSEN, 8]]);
  drain(state.outbox);
  proposer.onVoteValue(message(VOTE_VALUE, { ballot: proposer.ballot, slot: 0, length: 9, crc: 9 }));
  assert.is(proposer.awaitedValues, 1);
  proposer.onVoteValue(message(VOTE_VALUE, { ballot: proposer.ballot, slot: 0, length: 8, crc: 8 }));
  assert.is(proposer.awaitedValues, 0);
  assert.equal(sent(drain(state.outbox)), ['ACCEPT']);
});

test('a leader waits for values with the timeout of its election, extended while values arrive', () => {
  const { state, proposer } = lead([
    [0, BALLOT_CHOSEN, 8],
    [1, BALLOT_CHOSEN, 8],
  ]);
  const pass = (ticks: number): void => {
    for (let n = 0; n < ticks; n++) {
      state.tick += 1;
      proposer.onTick();
      drain(state.outbox);
    }
  };
  state.timeoutFactor = 2;
  pass(70);
  proposer.onVoteValue(message(VOTE_VALUE, { ballot: proposer.ballot, slot: 0, length: 8, crc: 8 }));
  drain(state.outbox);
  pass(70);
  assert.is(state.role, LEADER);
  pass(20);
  assert.is(state.role, FOLLOWER);
});

test('P8: nothing is proposed by a follower', () => {
  assert.throws(() => make().proposer.propose(8, 1), /P8/);
});

test('P9, I8: new values go above the suffix of phase 1, in order', () => {
  const { proposer } = lead();
  assert.equal([proposer.propose(8, 1), proposer.propose(8, 2)], [0, 1]);
});

test('I16: the window bounds what is in flight', () => {
  const { state, proposer } = lead();
  for (let n = 0; n < 64; n++) {
    assert.ok(proposer.canPropose);
    proposer.propose(8, n);
    drain(state.outbox);
  }
  assert.not(proposer.canPropose);
});

test("ACCEPT is sent at once, in parallel with the leader's own write (S1)", () => {
  const { state, proposer } = lead();
  drain(state.outbox);
  proposer.propose(8, 1);
  assert.is(drain(state.outbox).find(({ kind }) => kind === 'ACCEPT')?.sequence, 0);
});

test('P11, I10: a value is chosen exactly when an accept quorum has durable votes', () => {
  const { state, proposer, persist } = lead();
  proposer.propose(8, 1);
  const accepted = message(ACCEPTED, { ballot: proposer.ballot, slot: 0, aux: 1 });
  proposer.onAccepted(accepted);
  assert.is(state.commitWatermark, 0, 'the own vote is not durable yet');
  persist();
  assert.is(state.commitWatermark, 1);
});

test('P10: votes of another ballot do not count', () => {
  const { state, proposer, persist } = lead();
  proposer.propose(8, 1);
  persist();
  proposer.onAccepted(message(ACCEPTED, { ballot: proposer.ballot - 1, slot: 0, aux: 1 }));
  assert.is(state.commitWatermark, 0);
});

test('P17: a report that comes twice does not complete an answer (I9)', () => {
  const { state, proposer, persist, promise } = make();
  proposer.campaign();
  persist();
  promise(
    [
      [0, 5, 8],
      [0, 5, 8],
    ],
    0,
    2,
  );
  assert.is(state.role, CANDIDATE);
});

test('a member that answers twice is counted once', () => {
  const { state, proposer } = lead();
  proposer.propose(8, 1);
  for (let n = 0; n < 2; n++) proposer.onAccepted(message(ACCEPTED, { ballot: proposer.ballot, slot: 0, aux: 1 }));
  assert.is(state.commitWatermark, 0);
});

test('P14: a higher promise elsewhere ends the leadership, but a rejection of another ballot does not', () => {
  const { state, proposer } = lead();
  proposer.onReject(message(REJECT, { ballot: proposer.ballot - 1, aux: proposer.ballot + 2 ** 20 }));
  assert.is(state.role, LEADER);
  proposer.onReject(message(REJECT, { ballot: proposer.ballot, aux: proposer.ballot + 2 ** 20 }));
  assert.is(state.role, FOLLOWER);
});

test("I10: the leader's vote counts once its own record is durable, not the previous record", () => {
  const { state, proposer, persist } = lead();
  persist();
  proposer.propose(8, 1);
  const first = state.lastSequence;
  proposer.propose(8, 2);
  state.persistedSequence = first;
  proposer.onPersisted();
  proposer.onAccepted(message(ACCEPTED, { ballot: proposer.ballot, slot: 0, aux: 2 }));
  assert.is(state.commitWatermark, 1);
  persist();
  assert.is(state.commitWatermark, 2);
});

test('A17: a member that cannot answer any more ends a candidacy, not a leadership', () => {
  const { state, proposer } = lead();
  const refuse = () => proposer.onReject(message(REJECT, { ballot: proposer.ballot, aux: proposer.ballot }));
  refuse();
  assert.is(state.role, LEADER);
  proposer.stepDown();
  proposer.campaign();
  refuse();
  assert.is(state.role, FOLLOWER);
});

test('P15: a leader that steps down proposes nothing, and keeps its promise and votes', () => {
  const { state, proposer } = lead();
  const slot = proposer.propose(8, 1);
  proposer.stepDown();
  assert.not(proposer.canPropose);
  assert.is(state.promisedBallot, proposer.ballot);
  assert.is(state.window.voteBallot[state.window.index(slot)], proposer.ballot);
});

test('P16: an unanswered ACCEPT is resent to the members that have not voted, in limited batches', () => {
  const { state, proposer } = lead();
  proposer.propose(8, 1);
  proposer.onAccepted(message(ACCEPTED, { ballot: proposer.ballot, slot: 0, aux: 1 }));
  drain(state.outbox);
  state.tick += 10;
  proposer.onTick();
  const [again] = drain(state.outbox);
  assert.equal([again?.kind, again?.to], ['ACCEPT', 0b100]);
  for (let n = 0; n < 40; n++) {
    proposer.propose(8, n + 2);
    drain(state.outbox);
  }
  state.tick += 10;
  proposer.onTick();
  assert.is(sent(drain(state.outbox)).length, 16);
});

test('P16: an ACCEPT is not resent within two round trips to a quorum', () => {
  const { state, proposer } = lead();
  Object.assign(state, { timing: { ...state.timing, tickMs: 10 } });
  state.roundTripsUs.set([0, 900_000, 400_000]);
  proposer.propose(8, 1);
  drain(state.outbox);
  const sentAfter = (ticks: number): string[] => {
    state.tick += ticks;
    proposer.onTick();
    return sent(drain(state.outbox));
  };
  assert.equal([sentAfter(79), sentAfter(1)], [[], ['ACCEPT']]);
});

test('P19, M2: a stop-sign that phase 1 finds ends the suffix, and nothing follows it', () => {
  const { state, proposer } = lead([
    [0, 5, 8],
    [1, 6, STOP_SIGN + 8],
    [2, 7, 8],
  ]);
  assert.ok(proposer.hasProposedStop && !proposer.canPropose);
  assert.is(proposer.recoveryEnd, 2);
  assert.is(state.window.proposal[2], PROPOSAL_NONE);
  proposer.campaign();
  assert.not(proposer.hasProposedStop, 'the next phase 1 finds out for itself');
});

test('P20: a stop-sign is proposed like a value, and is the last proposal', () => {
  const { state, proposer } = lead();
  drain(state.outbox);
  assert.is(proposer.proposeStop(8, 3), 0);
  assert.is(drain(state.outbox).find(({ kind }) => kind === 'ACCEPT')?.length, STOP_SIGN + 8);
  assert.throws(() => proposer.proposeStop(8, 4), /P20/);
  assert.throws(() => proposer.propose(8, 4), /P8/);
});

test.run();
