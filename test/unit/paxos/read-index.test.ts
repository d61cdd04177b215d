/** Read indexes: questions of members that do not lead, and the leader's answers. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Prng } from '../../../src/base/prng.ts';
import { M_BALLOT, M_FROM, M_TO, READ_INDEX, READ_INDEX_REPLY } from '../../../src/paxos/message.ts';
import { DEPTH, READ_BY_LEASE, READ_BY_ROUND, ReadIndex } from '../../../src/paxos/read-index.ts';
import { FOLLOWER, LEADER } from '../../../src/paxos/replica-state.ts';
import { drain, LEASE, makeState, message, stateOf } from '../../support/core.ts';
import { CoreGroup, type Filter, ofKind } from '../../support/core-group.ts';

const NONCE = 77;
const drawing = (number: number): Prng => ({ range: () => number }) as unknown as Prng;

/** A member whose leader is member 1. */
function make() {
  const state = makeState();
  state.leaderHint = 1;
  const reads = new ReadIndex(state, drawing(NONCE));
  const asked = (): number[] =>
    drain(state.outbox)
      .filter(({ kind }) => kind === 'READ_INDEX')
      .map(({ aux }) => aux);
  const reply = (serial: number, index: number, mode = READ_BY_ROUND, nonce = NONCE): void =>
    reads.onReply(message(READ_INDEX_REPLY, { from: 1, slot: mode, commit: index, aux: serial, aux2: nonce }));
  return { state, reads, asked, reply };
}

function leader() {
  const state = makeState();
  state.role = LEADER;
  const reads = new ReadIndex(state, drawing(NONCE));
  const ask = (from: number, serial: number, index: number, round: number, mode = READ_BY_ROUND): void =>
    reads.onRequest(message(READ_INDEX, { from, slot: mode, aux: serial, aux2: 5 }), index, round);
  const answers = (): number[][] =>
    drain(state.outbox).map(({ kind, to, aux, commit, slot }) => {
      assert.is(kind, 'READ_INDEX_REPLY');
      return [to, aux, commit, slot];
    });
  return { state, reads, ask, answers };
}

const test = suite('paxos/read-index');

test('a request is answered with its read index', () => {
  const { reads, asked, reply } = make();
  const serial = reads.request(READ_BY_ROUND);
  assert.equal(asked(), [serial]);
  assert.ok(reads.answered(READ_BY_ROUND) < serial);
  reply(serial, 40);
  assert.ok(reads.answered(READ_BY_ROUND) >= serial);
  assert.is(reads.indexOf(READ_BY_ROUND), 40);
});

test('reads that arrive while a request is pending share the next one (S20)', () => {
  const { reads, asked, reply } = make();
  const first = reads.request(READ_BY_ROUND);
  const second = reads.request(READ_BY_ROUND);
  assert.is(reads.request(READ_BY_ROUND), second);
  assert.ok(second > first);
  assert.equal(asked(), [first], 'the second waits');
  reply(first, 40);
  assert.ok(reads.answered(READ_BY_ROUND) < second);
  assert.equal(asked(), [second]);
  reply(second, 41);
  assert.ok(reads.answered(READ_BY_ROUND) >= second);
});

test('X2: each request of this run is answered once, for the reads that were waiting when it was sent', () => {
  const { state, reads, asked, reply } = make();
  const first = reads.request(READ_BY_ROUND);
  reply(first, 9, READ_BY_ROUND, NONCE + 1);
  assert.ok(reads.answered(READ_BY_ROUND) < first, 'another life');
  const later = reads.request(READ_BY_ROUND);
  state.tick += state.timing.retryTicks;
  reads.onTick();
  const [, second] = asked() as [number, number];
  assert.ok(second >= later, 'asked again for all that wait');
  reply(first, 10);
  assert.ok(reads.answered(READ_BY_ROUND) >= first, 'the way is longer than the patience');
  assert.ok(reads.answered(READ_BY_ROUND) < later, 'what was asked before counts for no later read');
  assert.equal(asked(), [], 'the question under way is good for the rest');
  reply(second, 11);
  reply(first, 10);
  reply(second, 12);
  assert.is(reads.indexOf(READ_BY_ROUND), 11, 'once');
});

test("X1: a response to an earlier run with the same nonce does not answer this run's reads", () => {
  const { reads, reply } = make();
  reply(5000, 9);
  assert.equal([reads.answered(READ_BY_ROUND), reads.indexOf(READ_BY_ROUND)], [0, 0]);
  const serial = reads.request(READ_BY_ROUND);
  reply(serial + 1, 9);
  assert.ok(reads.answered(READ_BY_ROUND) < serial);
});

test('at any distance from the leader, reads take one round trip, and later reads send one request', () => {
  const { state, reads, asked, reply } = make();
  const way = 5 * state.timing.retryTicks + 3;
  const under: { serial: number; due: number }[] = [];
  const questions = [0, 0].map(() => {
    const serial = reads.request(READ_BY_ROUND);
    const start = state.tick;
    const before = under.length;
    while (reads.answered(READ_BY_ROUND) < serial && state.tick < start + 2 * way) {
      under.push(...asked().map((one) => ({ serial: one, due: state.tick + way })));
      state.tick += 1;
      reads.onTick();
      for (const one of under) if (one.due === state.tick) reply(one.serial, 5);
    }
    assert.is(state.tick, start + way);
    return under.length - before;
  });
  assert.equal(questions, [6, 1]);
});

test('a lost request is retried as a new one, also after a leader change', () => {
  const { state, reads, asked } = make();
  const first = reads.request(READ_BY_ROUND);
  asked();
  state.tick += state.timing.retryTicks - 1;
  reads.onTick();
  assert.equal(asked(), []);
  state.tick += 1;
  reads.onTick();
  const [second] = asked() as [number];
  assert.ok(second > first);
  state.tick += 1;
  state.leaderHint = 2;
  reads.onTick();
  assert.ok(asked()[0] > second);
});

test('no request is sent until a leader is known', () => {
  const { state, reads, asked } = make();
  state.leaderHint = -1;
  const serial = reads.request(READ_BY_ROUND);
  assert.equal(asked(), []);
  state.leaderHint = 2;
  state.tick += 1;
  reads.onTick();
  assert.ok(asked()[0] > serial);
});

test('lease requests and round requests do not wait for each other', () => {
  const { reads, asked, reply } = make();
  const round = reads.request(READ_BY_ROUND);
  const lease = reads.request(READ_BY_LEASE);
  assert.is(asked().length, 2);
  reply(lease, 12, READ_BY_LEASE);
  assert.ok(reads.answered(READ_BY_LEASE) >= lease);
  assert.ok(reads.answered(READ_BY_ROUND) < round);
});

test('serials after a restart are higher than those before it', () => {
  const { state, reads } = make();
  state.clock[0] = 1000;
  const last = reads.request(READ_BY_ROUND);
  const next = new ReadIndex(state, drawing(NONCE + 1));
  state.clock[0] = 1001;
  assert.ok(next.request(READ_BY_ROUND) > last);
});

test('I23, X4, X5: a leader responds with the index of a round that began after the request, once it is confirmed', () => {
  const { reads, ask, answers } = leader();
  ask(1, 5, 30, 8);
  ask(2, 6, 31, 9, READ_BY_LEASE);
  reads.onConfirmed(7);
  assert.equal(answers(), []);
  reads.onConfirmed(8);
  assert.equal(answers(), [[0b010, 5, 30, READ_BY_ROUND]]);
  reads.onConfirmed(9);
  assert.equal(answers(), [[0b100, 6, 31, READ_BY_LEASE]]);
  reads.onConfirmed(10);
  assert.equal(answers(), [], 'once');
});

test('a leader with a lease responds at once', () => {
  const { ask, answers } = leader();
  ask(1, 5, 30, 0, READ_BY_LEASE);
  assert.equal(answers(), [[0b010, 5, 30, READ_BY_LEASE]]);
});

test('a retried request does not prevent the response to the first', () => {
  const { reads, ask, answers } = leader();
  const serials = (): number[] => answers().map(([, serial]) => serial);
  const last = DEPTH + 5;
  for (let serial = 1; serial <= last; serial++) ask(1, serial, 30 + serial, serial);
  reads.onConfirmed(1);
  assert.equal(answers(), [[0b010, 1, 31, READ_BY_ROUND]]);
  for (const serial of [last + 1, last + 2]) ask(1, serial, 30 + serial, serial);
  reads.onConfirmed(last + 1);
  const older = Array.from({ length: DEPTH - 2 }, (_, n) => n + 2);
  assert.equal(serials(), [...older, last], 'the older requests are kept, and the newest gives way');
  reads.onConfirmed(last + 2);
  assert.equal(serials(), [last + 2]);
});

test('X6: a relaying member requests an index for both, and passes on the response', () => {
  const { state, reads, reply } = make();
  const questions = () => drain(state.outbox).map(({ kind, to, aux, commit }) => [kind, to, aux, commit]);
  const own = reads.request(READ_BY_ROUND);
  reads.passOn(message(READ_INDEX, { from: 2, slot: READ_BY_ROUND, aux: 5, aux2: 6 }));
  questions();
  reply(own, 30);
  assert.equal(questions(), [['READ_INDEX', 0b010, own + 1, 0]], 'what was asked before it came is no answer');
  reply(own + 1, 31);
  assert.equal(questions(), [['READ_INDEX_REPLY', 0b100, 5, 31]]);
  reads.passOn(message(READ_INDEX, { from: 2, slot: READ_BY_LEASE, aux: 6, aux2: 6 }));
  assert.equal(questions(), [['READ_INDEX', 0b010, 1, 0]]);
  state.role = LEADER;
  assert.throws(() => reads.passOn(message(READ_INDEX, { from: 2 })), /must not forward/);
});

test('a new leadership does not answer requests made to an earlier one', () => {
  const { reads, ask, answers } = leader();
  ask(1, 5, 30, 8);
  reads.clear();
  reads.onConfirmed(99);
  assert.equal(answers(), []);
});

test('S20: a late response from an earlier leader does not answer newer requests', () => {
  const { state, reads, reply } = make();
  state.clock[0] = 1000;
  const own = reads.request(READ_BY_ROUND);
  state.role = LEADER;
  state.leadershipSerial = 1;
  reads.clear();
  reads.onRequest(message(READ_INDEX, { from: 2, slot: READ_BY_ROUND, aux: 5, aux2: 6 }), 60, 8);
  drain(state.outbox);
  const answers = (): number[][] => drain(state.outbox).map(({ to, aux, commit }) => [to, aux, commit]);
  reply(own, 50);
  assert.equal(answers(), [], 'what was written here may lie above it');
  reads.onConfirmed(8);
  assert.equal(answers(), [[0b100, 5, 60]]);
});

test('pending requests of a leadership are freed once another member leads', () => {
  const { state, reads, reply } = make();
  state.clock[0] = 1000;
  state.role = LEADER;
  state.leadershipSerial = 1;
  for (const round of [8, 9])
    reads.onRequest(message(READ_INDEX, { from: 2, slot: READ_BY_ROUND, aux: round, aux2: 6 }), 60, round);
  state.role = FOLLOWER;
  reads.passOn(message(READ_INDEX, { from: 2, slot: READ_BY_ROUND, aux: 10, aux2: 6 }));
  const own = drain(state.outbox).find(({ kind }) => kind === 'READ_INDEX')?.aux ?? 0;
  reply(own, 61);
  const answers = drain(state.outbox).filter(({ kind }) => kind === 'READ_INDEX_REPLY');
  assert.equal(
    answers.map(({ aux, commit }) => [aux, commit]),
    [[10, 61]],
  );
});

test('X3: a follower knows no read index; X4: an index is never below the chosen slots', () => {
  const { state, ask } = leader();
  state.window.advance(3);
  assert.throws(() => ask(1, 5, 2, 8), /X4/);
  state.role = 1;
  assert.throws(() => ask(1, 5, 30, 8), /X3/);
});

/** Member 1 asks for a read index, and no other message arrives. Returns true if it is answered. */
function takesOneTrip(group: CoreGroup, mode = READ_BY_ROUND): boolean {
  const serial = group.act(1, (replica) => replica.requestReadIndex(mode));
  group.settle(ofKind(READ_INDEX, READ_INDEX_REPLY));
  return group.replicas[1].reads.answered(mode) >= serial;
}

test('X8, X9: one round trip brings a follower of three voters the index and its commit', () => {
  for (const mode of [READ_BY_ROUND, READ_BY_LEASE]) {
    const group = new CoreGroup(3, mode === READ_BY_LEASE ? LEASE : undefined);
    const follower = group.replicas[1];
    const slot = group.propose();
    group.settle();
    assert.is(follower.commitWatermark, slot);
    assert.ok(takesOneTrip(group, mode));
    assert.equal([follower.reads.indexOf(mode), follower.commitWatermark], [slot + 1, slot + 1]);
    assert.equal(group.network, []);
  }
});

test('X7, X8: a request that proves less than a round would is answered only after a round', () => {
  assert.not.ok(takesOneTrip(new CoreGroup(5)), 'five voters');
  const changes: Record<string, (group: CoreGroup) => unknown> = {
    'a higher promise': ({ replicas }) => stateOf(replicas[1]).promisedBallot++,
    'an unverified follower': ({ replicas }) => stateOf(replicas[1]).onVotingEvent('copy'),
    'an unverified leader': ({ replicas }) => stateOf(replicas[0]).onVotingEvent('copy'),
    'a stop-sign': (group) => group.act(0, (replica) => replica.epochs.proposeStop(8, 1)),
  };
  for (const [name, change] of Object.entries(changes)) {
    const group = new CoreGroup(3);
    change(group);
    assert.not.ok(takesOneTrip(group), name);
  }
});

test('a request that names no promise is answered after a round', () => {
  const group = new CoreGroup(3);
  group.act(1, (replica) => replica.requestReadIndex(READ_BY_ROUND));
  group.network[0][M_BALLOT] = 0;
  assert.equal([...new Set(group.settle())], ['READ_INDEX', 'HEARTBEAT', 'HEARTBEAT_REPLY', 'READ_INDEX_REPLY']);
});

test('X9, X10: an index above the commit watermark commits nothing, and its commit is announced at once', () => {
  const group = new CoreGroup(3);
  const slot = group.propose();
  group.replicas[0].holdReads();
  for (const accept of group.take()) group.deliver(accept);
  assert.ok(takesOneTrip(group));
  assert.is(group.replicas[1].commitWatermark, slot);
  assert.equal(group.settle(), ['ACCEPTED', 'ACCEPTED', 'READ_INDEX_REPLY']);
  assert.is(group.replicas[1].commitWatermark, slot + 1);
});

test('X9, X10: a follower behind a relay gets the slots below its index without a tick', () => {
  const isLinked: Filter = (message) => message[M_FROM] === 2 || message[M_TO] === 2;
  for (const isOpen of [false, true]) {
    const group = new CoreGroup(3);
    const follower = group.replicas[1];
    stateOf(follower).relay = 2;
    const slot = group.propose();
    if (isOpen) group.replicas[0].holdReads();
    else group.settle(isLinked);
    assert.ok(takesOneTrip(group));
    assert.is(follower.catchUp.commitOf(2), isOpen ? 0 : slot + 1);
    group.settle(isLinked);
    assert.equal([follower.reads.indexOf(READ_BY_ROUND), follower.commitWatermark], [slot + 1, slot + 1]);
  }
});

test('X9: a relay names no ballot for slots that it has fetched, which that ballot may not have chosen', () => {
  const { state, reads, reply } = make();
  Object.assign(state, { heardBallot: 9, heardCommit: 2 });
  state.window.advance(3);
  const ballots = [2, 3].map((index, n) => {
    reads.passOn(message(READ_INDEX, { from: 2 }));
    reply(n + 1, index);
    return drain(state.outbox).at(-1)?.ballot;
  });
  assert.equal(ballots, [9, 0]);
});

test('X13: over a far link, each request is sent at once, and any response covers the earlier ones', () => {
  const { state, reads, asked, reply } = make();
  state.roundTripsUs.fill(60_000);
  reads.onTick();
  const serials = [1, 2, 3].map(() => reads.request(READ_BY_ROUND));
  assert.equal([asked(), new Set(serials).size], [serials, 3]);
  reply(serials[1], 7);
  assert.equal([reads.answered(READ_BY_ROUND), asked()], [serials[1], []]);
  reply(serials[2], 8);
  assert.equal([reads.isAsking, asked()], [false, []]);
});

test('X5: a leader answers each of the overlapping requests of one member after its own round', () => {
  const { reads, ask, answers } = leader();
  for (let serial = 1; serial <= DEPTH; serial++) ask(2, serial, 0, serial);
  for (let round = 1; round <= DEPTH; round++) {
    reads.onConfirmed(round);
    assert.equal(answers(), [[0b100, round, 0, READ_BY_ROUND]]);
  }
});

test('X10: the commit of an index is announced although a later index is still open', () => {
  const { state, reads, ask, answers } = leader();
  state.promisedBallot = 5;
  for (const index of [1, 2]) ask(1, index, index, 0);
  answers();
  for (const commit of [1, 2]) {
    state.window.advance(commit);
    for (let step = 0; step < 2; step++) reads.announce();
    assert.equal(answers(), [[0b010, 0, commit, READ_BY_ROUND]]);
  }
});

test.run();
