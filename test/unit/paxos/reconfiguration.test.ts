/** The border between two epochs: what ends, what goes on, and what passes between members on both sides. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../src/base/prng.ts';
import { makeBallot } from '../../../src/paxos/ballot.ts';
import { Configuration } from '../../../src/paxos/configuration.ts';
import {
  ACCEPT,
  ACCEPTED,
  FETCH,
  HEARTBEAT,
  HEARTBEAT_REPLY,
  LEARNED,
  M_EPOCH,
  PREPARE,
  PROMISE,
  REPLY_STAMP,
  STATUS_QUERY,
  STATUS_REPLY,
  STOP_SIGN,
  TRANSFER,
} from '../../../src/paxos/message.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';
import { Replica } from '../../../src/paxos/replica.ts';
import { FOLLOWER, LEADER } from '../../../src/paxos/replica-state.ts';
import { type Action, drain, LEASE, message, sent, stateOf, TIMING } from '../../support/core.ts';

const BALLOT = makeBallot(3, 2);
const NEXT = new Configuration(2, [1, 2, 3], 0, new Quorums(3, undefined, undefined, 0b101));

function make(): Replica {
  return new Replica({
    configuration: new Configuration(1, [1, 2, 3], 0),
    timing: TIMING,
    prng: new Prng(1),
    lease: LEASE,
    sameValue: () => true,
  });
}

const step = (replica: Replica, kind: number, fields: Parameters<typeof message>[1], epoch = 1): Action[] => {
  const words = message(kind, fields);
  words[M_EPOCH] = epoch;
  replica.step(words);
  return drain(replica.outbox);
};

function persist(replica: Replica): Action[] {
  drain(replica.outbox);
  replica.persisted(replica.state.lastSequence);
  return drain(replica.outbox);
}

/** A leader of three, to whom member 1 has granted its lease. */
function lead(): Replica {
  const replica = make();
  stateOf(replica).see(BALLOT);
  step(replica, TRANSFER, { from: 1, ballot: BALLOT });
  persist(replica);
  const ballot = replica.state.promisedBallot;
  step(replica, PROMISE, { from: 1, ballot, slot: 1 });
  persist(replica);
  const round = replica.beginReadRound();
  drain(replica.outbox);
  step(replica, HEARTBEAT_REPLY, { from: 1, ballot, aux: round, aux2: REPLY_STAMP });
  assert.is(replica.state.role, LEADER);
  return replica;
}

/** A follower that has learned a value and a stop-sign behind it. */
function arrive(replica = make()): Replica {
  step(replica, ACCEPT, { ballot: BALLOT, slot: 0, length: 8 });
  step(replica, ACCEPT, { ballot: BALLOT, slot: 1, length: STOP_SIGN + 8 });
  step(replica, ACCEPT, { ballot: BALLOT, slot: 2, length: 8 });
  persist(replica);
  step(replica, HEARTBEAT, { ballot: BALLOT, commit: 2 });
  assert.is(replica.state.nextEpochSlot, 2);
  return replica;
}

const test = suite('paxos/reconfiguration');

test('M11, M12: lease and reads are given up before the stop-sign is proposed', () => {
  const replica = lead();
  assert.ok(replica.holdsLease);
  const slot = replica.epochs.proposeStop(8, 1);
  assert.is(slot, 0);
  assert.ok(sent(drain(replica.outbox)).includes('ACCEPT'));
  assert.not(replica.holdsLease);
  assert.not(replica.canPropose);
  const round = replica.beginReadRound();
  drain(replica.outbox);
  step(replica, HEARTBEAT_REPLY, { from: 1, ballot: replica.state.promisedBallot, aux: round });
  assert.ok(replica.confirmedRound < round);
});

test('M21: the leader announces a chosen stop-sign at once, and steps down on entering the next epoch', () => {
  const replica = lead();
  replica.epochs.proposeStop(8, 1);
  drain(replica.outbox);
  persist(replica);
  const told = step(replica, ACCEPTED, { from: 1, ballot: replica.state.promisedBallot, slot: 0, aux: 1 });
  assert.equal([sent(told), told.at(-1)?.commit], [['HEARTBEAT'], 1]);
  replica.epochs.enter(NEXT);
  assert.is(replica.state.role, FOLLOWER);
});

test('M4, M5, M7, M14, M17: an epoch begins with only its marker and the previous promise', () => {
  const replica = arrive();
  const { state } = replica;
  const sequence = replica.epochs.enter(NEXT);
  const [mark] = drain(replica.outbox);
  assert.equal([mark?.op, mark?.ballot, mark?.slot, mark?.sequence], ['PERSIST_EPOCH', BALLOT, 2, sequence]);
  assert.equal([state.window.nextSlot, state.window.voteBallot[2], state.nextEpochSlot], [2, 0, 0]);
  assert.equal([state.promisedBallot, state.configuration.epoch], [BALLOT, 2]);
  const answers = step(replica, PREPARE, { from: 2, ballot: makeBallot(4, 3), slot: 2, aux2: 1 }, 2);
  assert.ok(answers.filter(({ op }) => op === 'SEND').every((answer) => answer.sequence > sequence));
});

test('M22: a granted lease does not carry over into the next epoch', () => {
  const replica = make();
  step(replica, HEARTBEAT, { ballot: BALLOT, aux: 1, aux2: LEASE.leaseMs });
  const ask = (epoch: number): unknown[] =>
    step(replica, PREPARE, { from: 2, ballot: makeBallot(4, 3), slot: 2, aux2: 1 }, epoch).map(({ kind }) => kind);
  assert.not(ask(1).includes('PROMISE'));
  arrive(replica).epochs.enter(NEXT);
  persist(replica);
  assert.ok(ask(2).includes('PROMISE'));
});

test('M4: a member enters only the next epoch, and only after learning every slot up to the stop-sign', () => {
  assert.throws(() => make().epochs.enter(NEXT), /M4/);
  assert.throws(() => arrive().epochs.enter(new Configuration(3, [1, 2, 3], 0)), /M4/);
});

test('M9, M19: a member that entered an epoch neither promises nor votes in an earlier one, and reports its epoch', () => {
  const replica = arrive();
  replica.epochs.enter(NEXT);
  persist(replica);
  const [answer, ...more] = step(replica, PREPARE, { from: 2, ballot: makeBallot(9, 3), aux2: 1 });
  assert.equal([answer?.kind, answer?.to, answer?.commit, more.length], ['STATUS_REPLY', 0b100, 2, 0]);
  assert.equal(step(replica, ACCEPT, { ballot: makeBallot(9, 2), slot: 2, length: 8 }), []);
  assert.is(replica.state.promisedBallot, BALLOT);
  assert.equal(sent(step(replica, FETCH, { from: 2, slot: 0, aux: 2 })), ['LEARNED', 'LEARNED']);
});

test('M19: a lagging member takes chosen values from a later epoch in order, but no ballots', () => {
  const replica = make();
  step(replica, STATUS_REPLY, { from: 1, ballot: BALLOT, commit: 9 }, 3);
  assert.equal([replica.state.seenBallot, replica.catchUp.commitOf(1)], [0, 9]);
  step(replica, LEARNED, { from: 1, slot: 1, length: 8, commit: 9 }, 3);
  assert.is(replica.state.window.nextSlot, 0, 'the border may lie below it');
  step(replica, LEARNED, { from: 1, slot: 0, length: STOP_SIGN + 8, commit: 9 }, 3);
  assert.equal([replica.commitWatermark, replica.state.nextEpochSlot], [1, 1]);
  step(replica, LEARNED, { from: 1, slot: 1, length: 8, commit: 9 }, 3);
  assert.is(replica.commitWatermark, 1);
});

test('M20: a removed member learns no slot of the next epoch, even if it had asked for it', () => {
  const replica = arrive();
  replica.epochs.enter(new Configuration(2, [0, 2, 3], 0, new Quorums(3, undefined, undefined, 0b110), 1));
  stateOf(replica).hasLeft = true;
  persist(replica);
  assert.equal(step(replica, LEARNED, { from: 1, slot: 2, length: 8, commit: 9 }, 2), []);
  assert.is(replica.commitWatermark, 2);
});

test('M20: a standby without a leader polls the others, and never campaigns', () => {
  const replica = arrive();
  replica.epochs.enter(new Configuration(2, [1, 2, 3], 0, new Quorums(3, undefined, undefined, 0b110)));
  persist(replica);
  const asked = new Set<string>();
  for (let tick = 0; tick < 3 * TIMING.electionTimeoutTicks; tick++) {
    replica.tick();
    for (const kind of sent(drain(replica.outbox))) asked.add(kind);
    for (const from of [1, 2]) step(replica, STATUS_REPLY, { from, ballot: BALLOT, commit: 2 }, 2);
  }
  assert.equal([[...asked], replica.state.role], [['STATUS_QUERY'], FOLLOWER]);
});

test('M10: a removed member keeps polling until a slot of the next epoch is chosen', () => {
  const replica = arrive();
  replica.epochs.enter(new Configuration(2, [0, 2, 3], 0, new Quorums(3, undefined, undefined, 0b110), 1));
  stateOf(replica).hasLeft = true;
  persist(replica);
  const ask = (): string[] => {
    const asked: string[] = [];
    for (let tick = 0; tick < TIMING.retryTicks; tick++) {
      replica.tick();
      asked.push(...sent(drain(replica.outbox)));
    }
    return asked;
  };
  assert.equal([replica.epochs.isFounded, ask()], [false, ['STATUS_QUERY']]);
  step(replica, STATUS_REPLY, { from: 1, commit: 2 }, 2);
  assert.equal([replica.epochs.isFounded, ask()], [false, ['STATUS_QUERY']]);
  step(replica, STATUS_REPLY, { from: 1, commit: 3 }, 2);
  assert.equal([replica.epochs.isFounded, ask()], [true, []]);
});

test('M10: a member answers a removed one, but counts none of its messages', () => {
  const replica = arrive();
  replica.epochs.enter(new Configuration(2, [1, 0, 3], 0, new Quorums(3, undefined, undefined, 0b101)));
  persist(replica);
  const answers = step(replica, STATUS_QUERY, { from: 1, ballot: makeBallot(99, 2) }, 2);
  assert.equal([sent(answers), replica.state.seenBallot], [['STATUS_REPLY'], BALLOT]);
});

test('no member campaigns at the epoch boundary, and a standby never does', () => {
  const replica = arrive();
  for (let tick = 0; tick < 3 * TIMING.electionTimeoutTicks; tick++) {
    replica.tick();
    assert.not.ok(sent(drain(replica.outbox)).includes('STATUS_QUERY'));
  }
  replica.epochs.enter(new Configuration(2, [1, 2, 3], 0, new Quorums(3, undefined, undefined, 0b110)));
  persist(replica);
  assert.equal(step(replica, TRANSFER, { from: 1, ballot: makeBallot(8, 2) }, 2), []);
});

test.run();
