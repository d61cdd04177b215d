/** Heartbeat rounds. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { CatchUp } from '../../../src/paxos/catch-up.ts';
import { Configuration } from '../../../src/paxos/configuration.ts';
import { LeaderHeartbeat } from '../../../src/paxos/leader-heartbeat.ts';
import { Lease } from '../../../src/paxos/lease.ts';
import { HEARTBEAT_REPLY, M_AUX2, REPLY_BURDENED, REPLY_STAMP } from '../../../src/paxos/message.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';
import { LEADER } from '../../../src/paxos/replica-state.ts';
import { drain, LEASE, makeState, message } from '../../support/core.ts';

function make(members = 3) {
  const state = makeState(0, members);
  state.promisedBallot = 5;
  state.role = LEADER;
  const contact = new LeaderHeartbeat(state, new Lease(state, LEASE));
  contact.reset();
  return { state, contact };
}

const test = suite('paxos/leader-heartbeat');

test('Q2, I19: a round is confirmed by an accept quorum that answered it, not an earlier one (S20)', () => {
  const { contact } = make();
  const first = contact.beginRound(5);
  const second = contact.beginRound(5);
  contact.onReply(1, first, false);
  assert.is(contact.confirmedRound, first);
  contact.onReply(1, second, false);
  assert.is(contact.confirmedRound, second);
});

test('rounds of an earlier leadership confirm nothing', () => {
  const { contact } = make();
  const old = contact.beginRound(5);
  contact.reset();
  const confirmed = contact.confirmedRound;
  contact.onReply(1, old, false);
  assert.is(contact.confirmedRound, confirmed);
});

test('with five members, two replies and the leader confirm a round', () => {
  const { contact } = make(5);
  const round = contact.beginRound(5);
  contact.onReply(1, round, false);
  assert.ok(contact.confirmedRound < round);
  contact.onReply(2, round, false);
  assert.is(contact.confirmedRound, round);
});

test('Q2: answers to different rounds confirm the oldest of them', () => {
  const { contact } = make(5);
  const first = contact.beginRound(5);
  const second = contact.beginRound(5);
  contact.onReply(1, first, false);
  contact.onReply(2, second, false);
  assert.is(contact.confirmedRound, first);
});

test('Q5: the vote payload of a member comes from its newest reply', () => {
  const { state, contact } = make();
  const [first, second] = [contact.beginRound(5), contact.beginRound(5)];
  const answer = (round: number, length: number): void =>
    contact.onAnswer(message(HEARTBEAT_REPLY, { from: 2, ballot: 5, aux: round, length }));
  answer(second, 42);
  answer(first, 41);
  assert.equal([...state.payloads.slice(0, 3)], [0, 0, 42]);
});

test('Q6: a commit notice begins no round, and a response to it confirms none', () => {
  const { state, contact } = make();
  const round = contact.beginRound(5);
  drain(state.outbox);
  contact.sendNotice();
  const [notice] = drain(state.outbox);
  assert.equal([notice.kind, notice.ballot, notice.aux, contact.roundSerial], ['HEARTBEAT', 5, -1, round]);
  contact.onAnswer(message(HEARTBEAT_REPLY, { from: 2, ballot: 5, aux: notice.aux }));
  assert.ok(contact.confirmedRound < round);
});

test('Q3, I18: without answers for an election timeout there is no quorum', () => {
  const { state, contact } = make();
  contact.beginRound(5);
  drain(state.outbox);
  state.tick += 41;
  assert.not(contact.hasQuorum());
  contact.onContact(2);
  assert.ok(contact.hasQuorum());
});

test('the successor has replied recently, is healthy, and has the highest watermark', () => {
  const { state, contact } = make(4);
  const catchUp = new CatchUp(state);
  assert.is(contact.successor(catchUp), 1, 'a leadership begins with trust');
  catchUp.note(1, 10);
  catchUp.note(2, 30);
  catchUp.note(3, 20);
  state.tick += 100;
  assert.is(contact.successor(catchUp), -1, 'nobody answered lately');
  const round = contact.beginRound(5);
  for (const member of [1, 2, 3]) contact.onReply(member, round, member === 2);
  assert.is(contact.successor(catchUp), 3);
  contact.onReply(2, round, false);
  assert.is(contact.successor(catchUp), 2, 'its burden is gone');
});

test('a single member confirms its own rounds', () => {
  const { contact } = make(1);
  assert.is(contact.beginRound(5), contact.confirmedRound);
});

test('a round requests the lease, and each grant counts toward it (S21)', () => {
  const { state, contact } = make();
  const round = contact.beginRound(5);
  assert.not(contact.lease.holds());
  contact.onReply(1, round, false);
  assert.not(contact.lease.holds(), 'an answer without a grant');
  contact.onReply(1, round, false, 1);
  assert.ok(contact.lease.holds());
  contact.reset();
  assert.not(contact.lease.holds(), 'an earlier leadership');
  assert.is(state.outbox.words[M_AUX2], LEASE.leaseMs);
});

test('before leadership is handed over the lease is given up (S21)', () => {
  const { state, contact } = make();
  contact.onReply(1, contact.beginRound(5), false, 1);
  drain(state.outbox);
  contact.transfer(5, 2, false);
  const [transfer] = drain(state.outbox);
  assert.equal([transfer?.kind, transfer?.to, transfer?.ballot], ['TRANSFER', 0b100, 5]);
  assert.not(contact.lease.holds());
  contact.onReply(1, contact.beginRound(5), false, 1);
  assert.not(contact.lease.holds(), 'nor does a later round bring it back');
});

test('one field of a reply encodes whether others should lead, and the clock of the lease grantor', () => {
  const { state, contact } = make();
  const round = contact.beginRound(5);
  const stamp = 2 ** 40;
  contact.onAnswer(message(HEARTBEAT_REPLY, { from: 1, aux: round, aux2: REPLY_STAMP * stamp + REPLY_BURDENED }));
  assert.is(contact.confirmedRound, round);
  assert.ok(contact.lease.holds());
  assert.is(contact.successor(new CatchUp(state)), 2);
});

test('a member is active if it has recently replied to this leadership', () => {
  const { state, contact } = make();
  const round = contact.beginRound(5);
  assert.not(contact.takesPart(1), 'nobody is trusted beforehand');
  contact.onReply(1, round, false);
  assert.equal([contact.takesPart(1), contact.takesPart(2)], [true, false]);
  state.tick += 41;
  assert.not(contact.takesPart(1));
});

test('Q1: a round cannot be answered before it began', () => {
  const { contact } = make();
  assert.throws(() => contact.onReply(1, 99, false), /a round that has begun/);
});

test('Q4, M11, M12: after a stop-sign there is no lease, and no round begun from then on confirms a read', () => {
  const { contact } = make();
  const before = contact.beginRound(5);
  contact.onReply(1, before, false, 1);
  assert.ok(contact.lease.holds());
  const last = contact.beginRound(5);
  contact.endReads();
  const late = contact.beginRound(5);
  contact.onReply(1, late, false, 1);
  assert.is(contact.confirmedRound, last, 'an answer to a later round confirms what began before');
  assert.equal([contact.lease.holds(), contact.lease.askedMs], [false, 0]);
});

test('a non-voting member cannot be the successor', () => {
  const state = makeState(0, 3);
  state.promisedBallot = 5;
  state.role = LEADER;
  state.configuration = new Configuration(1, [1, 2, 3], 0, new Quorums(3, undefined, undefined, 0b101));
  const contact = new LeaderHeartbeat(state, new Lease(state, LEASE));
  contact.reset();
  assert.is(contact.successor(new CatchUp(state)), 2);
});

test.run();
