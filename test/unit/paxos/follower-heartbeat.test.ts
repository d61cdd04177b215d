/** Answers to heartbeats. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Acceptor } from '../../../src/paxos/acceptor.ts';
import { FollowerHeartbeat } from '../../../src/paxos/follower-heartbeat.ts';
import { Learner } from '../../../src/paxos/learner.ts';
import { LeaseGrant } from '../../../src/paxos/lease-grant.ts';
import {
  ACCEPT,
  HEARTBEAT,
  HEARTBEAT_QUIESCE,
  M_AUX2,
  REPLY_BURDENED,
  REPLY_QUIESCED,
  REPLY_STAMP,
  STOP_SIGN,
} from '../../../src/paxos/message.ts';
import { ACTION_FIELDS } from '../../../src/paxos/outbox.ts';
import type { Quiescence } from '../../../src/paxos/quiescence.ts';
import { drain, LEASE, makeState, message } from '../../support/core.ts';

function make() {
  const state = makeState();
  const promise = new LeaseGrant(state, LEASE);
  const contact = new FollowerHeartbeat(state, new Acceptor(state), {
    learner: new Learner(state),
    leasePromise: promise,
    quiescence: { onHeartbeat: (words: Float64Array) => words[HEARTBEAT_QUIESCE] === 1 } as unknown as Quiescence,
  });
  return { state, promise, contact };
}

const test = suite('paxos/follower-heartbeat');

test('H2: a reply waits for the promise of its ballot and names the round', () => {
  const { state, contact } = make();
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 8, aux: 5 }));
  const [promised, reply] = drain(state.outbox);
  assert.is(promised?.op, 'PERSIST_PROMISE');
  assert.equal([reply?.kind, reply?.ballot, reply?.aux], ['HEARTBEAT_REPLY', 8, 5]);
  assert.is(reply?.sequence, promised?.sequence);
});

test('a reply includes the slots that its heartbeat reported as chosen', () => {
  const { state, contact } = make();
  new Acceptor(state).onAccept(message(ACCEPT, { ballot: 8, slot: 0, length: 8 }));
  drain(state.outbox);
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 8, aux: 5, commit: 1 }));
  const reply = drain(state.outbox).at(-1);
  assert.equal([reply?.kind, reply?.commit], ['HEARTBEAT_REPLY', 1]);
});

test('a reply reports whether the lease is granted, with the clock reading', () => {
  const { state, promise, contact } = make();
  state.clock[0] = 41.9;
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 8, aux: 5, aux2: LEASE.leaseMs }));
  assert.is(state.outbox.words[ACTION_FIELDS + M_AUX2], REPLY_STAMP * 42);
  assert.not(promise.allows(2, 0));
  drain(state.outbox);
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 8, aux: 6, aux2: LEASE.leaseMs + 1 }));
  assert.is(state.outbox.words[M_AUX2], 0);
  drain(state.outbox);
  state.isBurdened = true;
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 8, aux: 7 }));
  assert.is(state.outbox.words[M_AUX2], REPLY_BURDENED);
});

test('a member that lost its state reports that others should lead', () => {
  const { state, contact } = make();
  state.isRestoring = true;
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 8, aux: 7 }));
  assert.is(drain(state.outbox).at(-1)?.aux2, REPLY_BURDENED);
});

test('a member that migrates its state reports that others should lead', () => {
  const { state, contact } = make();
  state.isMigrating = true;
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 8, aux: 7 }));
  assert.is(drain(state.outbox).at(-1)?.aux2, REPLY_BURDENED);
});

test('the reply reports quiescence and ineligibility to lead', () => {
  const { state, contact } = make();
  state.mayLead = false;
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 8, aux: 7, length: 1 }));
  assert.is(drain(state.outbox).at(-1)?.aux2, REPLY_BURDENED + REPLY_QUIESCED);
});

test('H1: only heartbeats get a heartbeat reply', () => {
  const { contact } = make();
  assert.throws(() => contact.answer(message(ACCEPT, { from: 1, ballot: 8 })), /H1/);
});

test('a leader with a lower ballot is informed of the promise', () => {
  const { state, contact } = make();
  state.promisedBallot = 9;
  contact.reject(1, 8);
  const [reject] = drain(state.outbox);
  assert.equal([reject?.kind, reject?.to, reject?.ballot, reject?.aux], ['REJECT', 0b010, 8, 9]);
});

test('H3, S10: a member that voted for a stop-sign grants no lease while it may be chosen', () => {
  const { state, promise, contact } = make();
  const acceptor = new Acceptor(state);
  acceptor.onAccept(message(ACCEPT, { ballot: 8, slot: 0, length: STOP_SIGN + 8 }));
  drain(state.outbox);
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 8, aux: 5, aux2: LEASE.leaseMs }));
  assert.is(drain(state.outbox)[0]?.aux2, 0);
  assert.ok(promise.allows(2, 0));
  acceptor.onAccept(message(ACCEPT, { ballot: 9, slot: 0, length: 8 }));
  drain(state.outbox);
  contact.answer(message(HEARTBEAT, { from: 1, ballot: 9, aux: 6, aux2: LEASE.leaseMs }));
  assert.not(promise.allows(2, 0), 'another value took its place');
});

test.run();
