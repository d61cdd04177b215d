/**
 * Checks when a replica may respond and vote. A heartbeat is answered only if the promise equals its ballot (H2;
 * requires H1). A member that lost its state takes the highest promise of all others as its floor, and rejoins only
 * above it, after learning everything (J2, J3; requires J1). An unverified member votes only above that floor (J4).
 */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { makeBallot } from '../../src/paxos/ballot.ts';
import { Configuration } from '../../src/paxos/configuration.ts';
import { ACCEPT, HEARTBEAT, LEARNED, M_VALUE_CRC, STATUS_REPLY } from '../../src/paxos/message.ts';
import { recoverLostState, recoverUnverified } from '../../src/paxos/recovery.ts';
import { Replica } from '../../src/paxos/replica.ts';
import { command, followsModel } from '../support/commands.ts';
import { drain, message, stateOf, TIMING } from '../support/core.ts';

const MEMBERS = 4;

function makeReplica(): Replica {
  return new Replica({
    configuration: new Configuration(1, [1, 2, 3, 4], 0),
    timing: TIMING,
    prng: new Prng(7),
    sameValue: () => true,
  });
}

interface Promised {
  ballot: number;
}

/** Returns a heartbeat with a ballot that belongs to member `from`. */
const heartbeat = (round: number, from: number, serial: number) =>
  command<Promised, Replica>(`heartbeat ${round} of ${from}`, (model, replica) => {
    const ballot = makeBallot(round, from + 1);
    replica.step(message(HEARTBEAT, { from, ballot, aux: serial }));
    const actions = drain(replica.outbox).filter(({ op }) => op === 'SEND');
    const isAnswered = ballot >= model.ballot;
    model.ballot = Math.max(ballot, model.ballot);
    const answer = isAnswered ? ['HEARTBEAT_REPLY', ballot, serial] : ['REJECT', ballot, model.ballot];
    assert.equal(
      actions.map(({ kind, ballot: spoken, aux }) => [kind, spoken, aux]),
      [answer],
      'H2',
    );
    assert.is(replica.state.promisedBallot, model.ballot, 'H2');
    assert.ok((actions[0]?.sequence ?? 0) >= replica.state.promiseSequence, 'H2: it waits for the promise');
  });

/** Counts the completed rejoins, which shows that the property is not vacuous. */
const back = { count: 0 };

interface WayBack {
  nonce: number;
  told: Map<number, number>;
  commit: number;
  isDone: boolean;
}

interface Told {
  from: number;
  round: number;
  isLeader: boolean;
  end: number;
  isCurrent: boolean;
}

const statusReply = ({ from, round, isLeader, end, isCurrent }: Told) =>
  command<WayBack, Replica>(
    `told by ${from}: round ${round}, ${isLeader ? `leader with end ${end}` : 'follower'}`,
    (model, replica) => {
      const ballot = makeBallot(round, from + 1);
      const words = message(STATUS_REPLY, { from, ballot, slot: end, aux2: isLeader ? from + 1 : 0 });
      words[M_VALUE_CRC] = isCurrent ? model.nonce : model.nonce + 1;
      const before = replica.state.promisedBallot;
      replica.step(words);
      drain(replica.outbox);
      const hadFloor = model.told.size === MEMBERS - 1;
      const floor = Math.max(0, ...[...model.told.values()]);
      if (isCurrent && !hadFloor) model.told.set(from, Math.max(ballot, model.told.get(from) ?? 0));
      model.isDone = isCurrent && hadFloor && isLeader && ballot > floor && ballot > before && model.commit >= end;
      if (model.isDone) back.count += 1;
      assert.is(replica.state.isRejoining, !model.isDone, 'J2, J3');
      assert.is(replica.state.promisedBallot, model.isDone ? ballot : before, 'J3');
    },
    (model) => !model.isDone,
  );

const learnNext = () =>
  command<WayBack, Replica>(
    'learn the next slot',
    (model, replica) => {
      replica.step(message(LEARNED, { slot: model.commit, length: 8, crc: 3 }));
      drain(replica.outbox);
      model.commit += 1;
    },
    (model) => !model.isDone,
  );

function makeForgetful(): { model: WayBack; real: Replica } {
  const real = makeReplica();
  recoverLostState(stateOf(real));
  real.tick();
  const nonce = drain(real.outbox).find(({ kind }) => kind === 'STATUS_QUERY')?.aux ?? -1;
  return { model: { nonce, told: new Map(), commit: 0, isDone: false }, real };
}

const test = suite('property: voice');
const peer = fc.integer({ min: 1, max: MEMBERS - 1 });

test('H2: a heartbeat is answered at the promised ballot, and one with a lower ballot is rejected', async () => {
  const beat = fc.tuple(fc.integer({ min: 1, max: 9 }), peer, fc.nat(99)).map((args) => heartbeat(...args));
  await followsModel([beat], () => ({ model: { ballot: 0 }, real: makeReplica() }));
});

test('J2, J3: a member that lost its state votes again only above the promises of all others, after it has caught up', async () => {
  back.count = 0;
  const told = fc.record({
    from: peer,
    round: fc.integer({ min: 1, max: 8 }),
    isLeader: fc.boolean(),
    end: fc.nat(2),
    isCurrent: fc.constantFrom(true, true, true, false),
  });
  await followsModel([told.map(statusReply), told.map(statusReply), fc.constant(learnNext())], makeForgetful);
  assert.ok(back.count > 30, `${back.count} came back`);
});

test('J4: an unverified member votes only after all others reported their promises, and only above those', async () => {
  const rounds = fc.tuple(fc.nat(6), fc.nat(6), fc.nat(6));
  await fc.assert(
    fc.property(rounds, fc.integer({ min: 0, max: 3 }), fc.integer({ min: 1, max: 8 }), (told, answers, round) => {
      const replica = makeReplica();
      recoverUnverified(stateOf(replica));
      replica.tick();
      const nonce = drain(replica.outbox).find(({ kind }) => kind === 'STATUS_QUERY')?.aux ?? -1;
      const ballots = told.map((one, n) => (one === 0 ? 0 : makeBallot(one, n + 2)));
      for (let n = 0; n < answers; n++) {
        const words = message(STATUS_REPLY, { from: n + 1, ballot: ballots[n] as number });
        words[M_VALUE_CRC] = nonce;
        replica.step(words);
        drain(replica.outbox);
      }
      const ballot = makeBallot(round, 2);
      replica.step(message(ACCEPT, { ballot, length: 8, crc: 3 }));
      const isAnswered = drain(replica.outbox).some(({ kind }) => kind === 'ACCEPTED');
      assert.is(isAnswered, answers === 3 && ballot > Math.max(...ballots), 'J4');
    }),
  );
});

test.run();
