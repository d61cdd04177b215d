/** The way back of a member that forgot (S12), through the composed replica. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../src/base/prng.ts';
import { Acceptor } from '../../../src/paxos/acceptor.ts';
import { makeBallot } from '../../../src/paxos/ballot.ts';
import { Configuration } from '../../../src/paxos/configuration.ts';
import {
  ACCEPT,
  HEARTBEAT,
  LEARNED,
  M_EPOCH,
  M_VALUE_CRC,
  PREPARE,
  PREPARE_FROM_UNVERIFIED,
  PROMISE,
  STATUS_QUERY,
  STATUS_REPLY,
  STOP_SIGN,
  TRANSFER,
  UNVERIFIED_FLAG,
} from '../../../src/paxos/message.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';
import { recoverLostState, recoverPromise, recoverUnverified, recoverValue } from '../../../src/paxos/recovery.ts';
import { Rejoin } from '../../../src/paxos/rejoin.ts';
import { Replica } from '../../../src/paxos/replica.ts';
import { CANDIDATE } from '../../../src/paxos/replica-state.ts';
import { drain, makeState, message, sent, stateOf, TIMING } from '../../support/core.ts';

const OLD = makeBallot(3, 2);
const NEW = makeBallot(4, 2);

function make(): Replica {
  const replica = new Replica({
    configuration: new Configuration(1, [1, 2, 3], 0),
    timing: TIMING,
    prng: new Prng(1),
    preferred: 0,
    sameValue: () => true,
  });
  recoverLostState(stateOf(replica));
  return replica;
}

/** Asks, and returns the nonce of the question. */
function ask(replica: Replica): { nonce: number; ballot: number; elects: boolean } {
  drain(replica.outbox);
  for (let n = 0; n < TIMING.retryTicks; n++) {
    replica.tick();
    const [action] = drain(replica.outbox);
    if (action?.kind === 'STATUS_QUERY') return { nonce: action.aux, ballot: action.ballot, elects: action.aux2 === 1 };
  }
  throw new Error('it does not ask');
}

const told = (nonce: number, from: number, ballot: number, leader = -1, end = 0): Float64Array => {
  const words = message(STATUS_REPLY, { from, ballot, slot: end, aux2: leader + 1 });
  words[M_VALUE_CRC] = nonce;
  return words;
};

const test = suite('paxos/rejoin');

test('I21: a member that lost its state does not vote, promise, confirm reads, answer or campaign', () => {
  const replica = make();
  for (const words of [
    message(PREPARE, { ballot: NEW }),
    message(ACCEPT, { ballot: NEW, slot: 0, length: 8, crc: 1 }),
    message(HEARTBEAT, { ballot: NEW }),
    message(STATUS_QUERY, { ballot: NEW }),
    message(TRANSFER, { ballot: NEW }),
  ]) {
    replica.step(words);
    assert.equal(drain(replica.outbox), []);
  }
  for (let n = 0; n < 10 * TIMING.electionTimeoutTicks; n++) {
    replica.tick();
    assert.not(sent(drain(replica.outbox)).includes('PREPARE'));
  }
});

test('J2: the floor is the highest promise that the others report to a query of this run', () => {
  const replica = make();
  const { nonce } = ask(replica);
  replica.step(told(nonce + 1, 1, NEW));
  replica.step(told(nonce, 1, OLD));
  assert.not(ask(replica).elects);
  replica.step(told(nonce, 2, makeBallot(2, 3)));
  const question = ask(replica);
  assert.ok(question.elects);
  assert.is(question.ballot, OLD);
});

test('J3: rejoining ends only above the floor, after every recovered slot is learned', () => {
  const replica = make();
  const { nonce } = ask(replica);
  replica.step(told(nonce, 1, OLD, 1, 0));
  replica.step(told(nonce, 2, OLD));
  replica.step(told(nonce, 1, OLD, 1, 0));
  assert.ok(replica.state.isRejoining, 'a ballot at the floor is not enough');
  replica.step(told(nonce, 2, NEW, -1, 0));
  assert.ok(replica.state.isRejoining, 'a follower knows no recovery end');
  replica.step(told(nonce, 1, NEW, 1, 1));
  assert.ok(replica.state.isRejoining, 'slot 0 is not learned');
  replica.step(message(LEARNED, { from: 1, slot: 0, length: 8, crc: 1 }));
  drain(replica.outbox);
  replica.step(told(nonce, 1, NEW, 1, 1));
  assert.not(replica.state.isRejoining);
  assert.equal(
    drain(replica.outbox).map(({ op, ballot }) => [op, ballot]),
    [
      ['ROLE', 0],
      ['PERSIST_PROMISE', NEW],
    ],
  );
});

test('J3: rejoining does not end in an epoch that is over', () => {
  const replica = make();
  const { nonce } = ask(replica);
  replica.step(told(nonce, 1, OLD));
  replica.step(told(nonce, 2, OLD));
  replica.step(message(LEARNED, { from: 1, slot: 0, length: STOP_SIGN + 8, crc: 1 }));
  drain(replica.outbox);
  assert.is(replica.state.nextEpochSlot, 1);
  replica.step(told(nonce, 1, NEW, 1, 1));
  assert.ok(replica.state.isRejoining);
});

test('J3: rejoining does not end at a ballot that was promised before the loss', () => {
  const replica = make();
  recoverPromise(stateOf(replica), NEW, 1);
  recoverLostState(stateOf(replica));
  const { nonce } = ask(replica);
  replica.step(told(nonce, 1, OLD));
  replica.step(told(nonce, 2, OLD));
  replica.step(told(nonce, 1, NEW, 1, 0));
  assert.ok(replica.state.isRejoining);
});

test('a leader takes a new ballot once when a rejoining member requests it', () => {
  const replica = make();
  stateOf(replica).onVotingEvent('verified');
  replica.tick();
  replica.outbox.clear();
  replica.step(message(STATUS_REPLY, { from: 1 }));
  drain(replica.outbox);
  replica.persisted(replica.state.lastSequence);
  drain(replica.outbox);
  replica.step(message(3, { from: 1, ballot: replica.state.promisedBallot, slot: 1 }));
  drain(replica.outbox);
  assert.ok(replica.isLeader);
  const before = replica.state.promisedBallot;
  replica.step(message(STATUS_QUERY, { from: 2, ballot: before, aux: 7, aux2: 1 }));
  drain(replica.outbox);
  assert.ok(replica.state.role === CANDIDATE && replica.state.promisedBallot > before);
  replica.step(message(STATUS_QUERY, { from: 2, ballot: before, aux: 7, aux2: 1 }));
  assert.equal(sent(drain(replica.outbox)), ['STATUS_REPLY']);
});

test('records from before a loss keep their learned values but not their votes', () => {
  const state = stateOf(make());
  recoverValue(state, 0, OLD, 1, 8, 1);
  recoverValue(state, 1, 0, 2, 9, 2);
  recoverLostState(state);
  assert.equal([state.window.recorded[0], state.window.voteBallot[0]], [0, 0]);
  assert.equal([state.window.recorded[1], state.window.learned[1]], [1, 1]);
  assert.ok(state.isRejoining);
  recoverPromise(state, NEW, 3);
  assert.not(state.isRejoining, 'a promise behind the loss: the way back was done');
});

/** A member whose directory is a copy, with the floor or without. */
function doubtful(floor = 0): { replica: Replica; nonce: number } {
  const replica = make();
  stateOf(replica).onVotingEvent('verified');
  recoverUnverified(stateOf(replica));
  const { nonce } = ask(replica);
  if (floor === 0) return { replica, nonce };
  for (const from of [1, 2]) replica.step(told(nonce, from, floor));
  drain(replica.outbox);
  return { replica, nonce };
}

const kindsAfter = (replica: Replica, words: Float64Array): string[] => {
  replica.step(words);
  return sent(drain(replica.outbox));
};

test('I24: an unverified member reports its promise, and nothing else until all others reported theirs', () => {
  const { replica, nonce } = doubtful();
  assert.equal(kindsAfter(replica, message(PREPARE, { ballot: NEW, length: UNVERIFIED_FLAG })), []);
  assert.equal(kindsAfter(replica, message(ACCEPT, { ballot: NEW, length: 8, crc: 1 })), []);
  assert.equal(kindsAfter(replica, message(STATUS_QUERY, { from: 2, aux: 5 })), ['STATUS_REPLY']);
  replica.step(told(nonce, 1, OLD));
  assert.ok(replica.state.isRejoining);
  replica.step(told(nonce, 2, 0));
  assert.not(replica.state.isRejoining);
  assert.ok(replica.state.isUnverified);
});

test('J4: an unverified member then takes part only above every ballot that it may have forgotten', () => {
  const { replica } = doubtful(OLD);
  assert.ok(replica.state.promisedBallot > OLD);
  assert.equal(kindsAfter(replica, message(ACCEPT, { ballot: OLD, length: 8, crc: 1 })), [], 'no refusal: it may lead');
  assert.equal(kindsAfter(replica, message(HEARTBEAT, { ballot: OLD })), []);
  assert.equal(kindsAfter(replica, message(PREPARE, { ballot: OLD, aux2: 1, length: UNVERIFIED_FLAG })), ['REJECT']);
  assert.equal(kindsAfter(replica, message(ACCEPT, { ballot: NEW, length: 8, crc: 1 })), ['ACCEPTED']);
});

test('I24: an unverified member flags its promise as incomplete, for candidates that support the flag', () => {
  const { replica } = doubtful(OLD);
  assert.equal(kindsAfter(replica, message(PREPARE, { ballot: NEW, aux2: 1 })), []);
  replica.step(message(PREPARE, { ballot: NEW, aux2: 1, length: UNVERIFIED_FLAG }));
  const promise = drain(replica.outbox).find(({ kind }) => kind === 'PROMISE');
  assert.is(promise?.length, UNVERIFIED_FLAG);
});

test('J3: a member is verified under a leader above the floor, after every recovered slot is learned', () => {
  const { replica, nonce } = doubtful(OLD);
  replica.step(told(nonce, 1, OLD, 1, 0));
  assert.ok(replica.state.isUnverified, 'a leader of before');
  replica.step(told(nonce, 1, NEW, 1, 1));
  assert.ok(replica.state.isUnverified, 'slot 0 is not learned');
  replica.step(message(LEARNED, { from: 1, slot: 0, length: 8, crc: 1 }));
  replica.outbox.clear();
  replica.step(told(nonce, 1, NEW, 1, 1));
  assert.not(replica.state.isUnverified);
});

test('I24: an unverified member under a leader queries the others at the heartbeat rate', () => {
  const { replica, nonce } = doubtful(OLD);
  replica.step(told(nonce, 1, NEW, 1, 1));
  const pauseOf = (): number => {
    for (let ticks = 1; ; ticks++) {
      replica.tick();
      if (sent(drain(replica.outbox)).includes('STATUS_QUERY')) return ticks;
    }
  };
  pauseOf();
  replica.step(message(HEARTBEAT, { ballot: NEW }));
  drain(replica.outbox);
  assert.ok(replica.state.isUnverified);
  pauseOf();
  assert.is(pauseOf(), TIMING.heartbeatTicks);
});

test('votes recovered from a copy are kept, and a log that reports a loss is believed', () => {
  const state = stateOf(make());
  recoverUnverified(state);
  assert.not(state.isUnverified);
  state.onVotingEvent('verified');
  recoverValue(state, 0, OLD, 1, 8, 1);
  recoverUnverified(state);
  assert.equal([state.window.voteBallot[0], state.isRejoining, state.isUnverified], [OLD, true, true]);
});

test('T10: a rolled-back member promises only while it is one of two voters, and does not campaign', () => {
  const replica = make();
  const state = stateOf(replica);
  const enter = (epoch: number, nodeIds: number[]): void => {
    replica.epochs.skipTo(new Configuration(epoch, nodeIds, 0));
    drain(replica.outbox);
  };
  state.onVotingEvent('verified');
  recoverUnverified(state, true);
  enter(2, [1]);
  assert.equal([state.isRejoining, state.isUnverified], [true, false]);
  enter(3, [1, 2]);
  const inEpoch = (words: Float64Array): Float64Array => words.fill(3, M_EPOCH, M_EPOCH + 1);
  replica.step(inEpoch(told(ask(replica).nonce, 1, OLD)));
  drain(replica.outbox);
  for (let n = 0; n < 5 * TIMING.electionTimeoutTicks; n++) {
    replica.tick();
    drain(replica.outbox);
    replica.step(inEpoch(told(0, 1, OLD)));
    drain(replica.outbox);
    assert.is.not(state.role, CANDIDATE);
  }
  const prepare = inEpoch(message(PREPARE, { from: 1, ballot: makeBallot(9, 1), aux2: 1, length: UNVERIFIED_FLAG }));
  replica.step(prepare.with(PREPARE_FROM_UNVERIFIED, 1));
  assert.equal(drain(replica.outbox), [], 'an unverified candidate may lack the same commands');
  replica.step(prepare);
  assert.is(drain(replica.outbox).find(({ kind }) => kind === 'PROMISE')?.length, UNVERIFIED_FLAG);
  enter(4, [1, 2, 3]);
  assert.equal([state.isRejoining, state.isUnverified], [true, false]);
});

test('T10: a rolled-back member that learns its voters only after recovery counts as one of two', () => {
  const state = stateOf(make());
  state.onVotingEvent('verified');
  recoverUnverified(state, true);
  assert.is(state.isUnverified, false);
  state.adopt(new Configuration(2, [1, 2], 0));
  assert.equal([state.isRejoining, state.isUnverified], [true, true]);
});

test('a sole voter does not lead while it is held, or in an epoch that is announced to be over (M26)', () => {
  const leads = (isCopy: boolean, announcedEpoch: number, isHeld = false): boolean => {
    const configuration = new Configuration(1, [1], 0);
    const replica = new Replica({ configuration, timing: TIMING, prng: new Prng(1), sameValue: () => true });
    replica.inputs.setEpochStatus({ announcedEpoch, isHeld });
    if (isCopy) recoverUnverified(stateOf(replica));
    for (let n = 0; n < 3 * TIMING.electionTimeoutTicks; n++) {
      replica.tick();
      drain(replica.outbox);
      replica.persisted(replica.state.lastSequence);
      drain(replica.outbox);
    }
    return replica.isLeader;
  };
  assert.equal([leads(true, 0), leads(true, 0, true), leads(true, 2)], [true, false, false]);
  assert.equal([leads(false, 2), leads(false, 3)], [true, false], 'a verified shard may lag by one epoch');
});

test('a single member is verified as soon as it leads', () => {
  const replica = new Replica({
    configuration: new Configuration(1, [1], 0),
    timing: TIMING,
    prng: new Prng(1),
    preferred: 0,
    sameValue: () => true,
  });
  recoverUnverified(stateOf(replica));
  for (let n = 0; n < 3 * TIMING.electionTimeoutTicks && replica.state.isUnverified; n++) {
    replica.tick();
    drain(replica.outbox);
    replica.persisted(replica.state.lastSequence);
    drain(replica.outbox);
  }
  assert.ok(replica.isLeader && !replica.state.isUnverified);
});

test('I9: promises made to an earlier run elect no one, even if a copy reaches the same ballot', () => {
  const prepareOf = (replica: Replica) => {
    replica.tick();
    drain(replica.outbox);
    replica.step(message(STATUS_REPLY, { from: 1, ballot: OLD }));
    return drain(replica.outbox).find(({ kind }) => kind === 'PREPARE');
  };
  const before = make();
  stateOf(before).onVotingEvent('verified');
  const asked = prepareOf(before);
  const { replica } = doubtful(OLD);
  const again = prepareOf(replica);
  assert.is(again?.ballot, asked?.ballot);
  for (const from of [1, 2])
    replica.step(message(PROMISE, { from, ballot: again?.ballot ?? 0, slot: asked?.aux2 ?? 0 }));
  drain(replica.outbox);
  replica.persisted(replica.state.lastSequence);
  assert.not(replica.isLeader, 'their votes were told to another question');
  drain(replica.outbox);
  for (const from of [1, 2])
    replica.step(message(PROMISE, { from, ballot: again?.ballot ?? 0, slot: again?.aux2 ?? 0 }));
  assert.ok(replica.isLeader);
});

/** Runs the copy, member 0, beside peers that hear no leader. Returns true if it campaigns. */
function campaigns(replica: Replica, commits: Record<number, number>): boolean {
  for (let n = 0; n < 4 * TIMING.electionTimeoutTicks && replica.state.role !== CANDIDATE; n++) {
    replica.tick();
    for (const { aux } of drain(replica.outbox).filter(({ kind }) => kind === 'STATUS_QUERY'))
      for (const [from, commit] of Object.entries(commits)) {
        replica.step(message(STATUS_REPLY, { from: Number(from), commit, crc: aux }));
        drain(replica.outbox);
      }
  }
  return replica.state.role === CANDIDATE;
}

function copyOf(members: number, voters: number, conditions: object): Replica {
  const quorums = new Quorums(members, undefined, undefined, voters);
  const configuration = new Configuration(1, [1, 2, 3, 4, 5].slice(0, members), 0, quorums);
  const replica = new Replica({ configuration, timing: TIMING, prng: new Prng(1), sameValue: () => true });
  recoverUnverified(stateOf(replica));
  Object.assign(replica.state, conditions);
  return replica;
}

test('T21: an unverified sole voter campaigns only once it has reached every awaited standby', () => {
  const replica = copyOf(3, 0b001, { awaitedStandbys: 0b110 });
  assert.not(campaigns(replica, { 1: 0 }), 'standby 2 has not answered');
  assert.not(campaigns(replica, { 1: 0, 2: 1 }), 'standby 2 is ahead');
  replica.step(message(LEARNED, { from: 2, slot: 0, length: 8 }));
  drain(replica.outbox);
  assert.ok(campaigns(replica, { 1: 0 }));
});

test('T16: an accepted copy does without the excluded voters, and without no other', () => {
  const replica = copyOf(5, 0b11111, { isAccepted: true, excludedMembers: 0b11000 });
  assert.not(campaigns(replica, { 1: 0 }));
  assert.ok(campaigns(replica, { 1: 0, 2: 0 }));
  assert.not(campaigns(copyOf(5, 0b11111, { excludedMembers: 0b11000 }), { 1: 0, 2: 0 }), 'it was not accepted');
});

test('T16: the promise of an accepted copy counts once all voters but the excluded ones have promised', () => {
  const replica = copyOf(5, 0b11111, {});
  stateOf(replica).onVotingEvent('verified');
  assert.ok(campaigns(replica, { 1: 0, 2: 0 }));
  replica.persisted(replica.state.lastSequence);
  const { promisedBallot: ballot, lastAttempt: slot } = replica.state;
  const leads = [1, 2, 3].map((from) => {
    drain(replica.outbox);
    replica.step(message(PROMISE, { from, ballot, slot, length: UNVERIFIED_FLAG | (0b10000 << 1) }));
    return replica.isLeader;
  });
  assert.equal(leads, [false, false, true]);
});

test('J1: a member that lost nothing does not rejoin', () => {
  const state = makeState();
  const rejoin = new Rejoin(state, new Acceptor(state), new Prng(1));
  assert.throws(() => rejoin.onStatusReply(told(1, 1, NEW)), /J1/);
});

test('M16: a rejoining member queries the members of the new epoch, whatever the old ones reported', () => {
  const replica = make();
  const { nonce } = ask(replica);
  for (const from of [1, 2]) replica.step(told(nonce, from, OLD));
  assert.ok(ask(replica).elects);
  replica.step(message(LEARNED, { from: 1, slot: 0, length: STOP_SIGN + 8 }));
  drain(replica.outbox);
  replica.epochs.enter(new Configuration(2, [1, 2, 3], 0));
  assert.ok(replica.state.isRejoining);
  assert.not(ask(replica).elects);
});

test.run();
