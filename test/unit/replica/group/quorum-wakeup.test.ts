/** Whom a leader leaves asleep for a lone command. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Configuration } from '../../../../src/paxos/configuration.ts';
import { ACCEPT, ACCEPTED, FORWARD, HEARTBEAT, HEARTBEAT_REPLY } from '../../../../src/paxos/message.ts';
import {
  CALLER_TICKS,
  QuorumWakeup,
  SPARED_BYTES_MAX,
  SPARED_SLOTS_MAX,
} from '../../../../src/replica/group/quorum-wakeup.ts';
import { message } from '../../../support/core.ts';
import { batchOf, DriverKit } from '../../../support/driver-kit.ts';

const test = suite('replica/group/quorum-wakeup');

/** Member 0 leads, and has sent slot 0. */
function leaderOf(nodeIds = [1, 2, 3]) {
  const thrift = new QuorumWakeup();
  const state = {
    tick: 0,
    commitWatermark: 0,
    selfBit: 1,
    holders: 0,
    configuration: new Configuration(1, nodeIds, 0),
  };
  const send = (slot = state.commitWatermark, length = 100): number =>
    thrift.spare(message(ACCEPT, { slot, length }), state);
  const answer = (from: number, slot: number): void =>
    thrift.recordVote(message(ACCEPTED, { from, slot, aux: slot + 1 }), state);
  const choose = (...voters: number[]): void => {
    for (const from of voters) answer(from, state.commitWatermark);
    state.commitWatermark += 1;
  };
  assert.is(send(), 0, 'nobody has answered yet');
  const forward = (from: number): void => thrift.recordForward(message(FORWARD, { from }), state);
  return { state, send, answer, choose, forward, notify: () => thrift.spareNotice(state) };
}

test('the slowest member is not woken, until it is the one that responds in time', () => {
  const { send, answer, choose } = leaderOf();
  choose(1);
  answer(2, 0);
  assert.is(send(), 0b100);
  choose(2);
  answer(1, 1);
  assert.is(send(), 0b010);
  assert.is(send(), 0, 'what is sent again wakes all');
});

test('a member that has forwarded commands is woken by the ACCEPT that announces their commit', () => {
  const { send, choose, forward } = leaderOf();
  forward(2);
  const next = (): number => {
    choose(1);
    return send();
  };
  assert.equal([next(), next(), next()], [0b100, 0, 0b100]);
});

test('further commit notices of a tick wake only the members that have had callers recently', () => {
  const { state, forward, notify } = leaderOf();
  forward(2);
  assert.equal([notify(), notify()], [0, 0b010]);
  for (const spared of [0, 0b100]) {
    state.tick += CALLER_TICKS;
    forward(1);
    assert.equal([notify(), notify()], [0, spared]);
  }
});

test('further read rounds of a tick wake only those who answered its first round first', () => {
  const wakeup = new QuorumWakeup();
  const { state } = leaderOf();
  let round = 0;
  const send = (): number => wakeup.spareRound(message(HEARTBEAT, { aux: ++round }), state);
  const answer = (from: number, aux = round): void =>
    wakeup.recordReply(message(HEARTBEAT_REPLY, { from, aux }), state);
  assert.equal([send(), send()], [0, 0], 'nobody has answered yet');
  answer(1, round - 1);
  answer(2);
  answer(1);
  const spared = Array.from({ length: SPARED_SLOTS_MAX + 1 }, send);
  assert.equal(spared, [...Array.from({ length: SPARED_SLOTS_MAX }, () => 0b010), 0]);
  answer(1);
  assert.is(send(), 0b100);
  state.tick += 1;
  assert.is(send(), 0);
});

test('all members are woken for a large value, after an open slot, and in a new tick', () => {
  const { state, send, choose } = leaderOf();
  choose(1);
  assert.is(send(1, SPARED_BYTES_MAX + 1), 0);
  choose(1);
  assert.is(send(3), 0);
  choose(1);
  state.tick += 1;
  assert.is(send(), 0);
  choose(1);
  assert.is(send(4, SPARED_BYTES_MAX), 0b100);
});

test('the woken members form a quorum, and none sleeps through more than a few slots', async () => {
  const spells = fc.array(fc.tuple(fc.subarray([1, 2, 3, 4]), fc.nat(3 * SPARED_SLOTS_MAX)));
  const holds = fc.property(spells, (drawn) => {
    const { state, send, choose } = leaderOf([1, 2, 3, 4, 5]);
    let slept = 0;
    for (const voters of drawn.flatMap(([each, slots]) => new Array<number[]>(slots).fill(each))) {
      choose(...voters);
      const spared = send();
      slept = spared === 0 ? 0 : slept + 1;
      assert.ok(state.configuration.quorums.isAcceptQuorum(0b11111 & ~spared));
      assert.ok(slept <= SPARED_SLOTS_MAX);
    }
  });
  await fc.assert(holds);
});

test('a driver sends to all members, and tells its transport which need no wake-up', () => {
  const kit = new DriverKit(0, 3);
  kit.lead();
  const waits: unknown[] = [];
  kit.transport.publish = (mayWait?: boolean) => void waits.push(mayWait);
  const slot = kit.propose(batchOf('first'));
  kit.flush();
  const ballot = kit.driver.replica.state.promisedBallot;
  for (const from of [2, 1]) kit.receive(ACCEPTED, { from, ballot, slot, aux: slot + 1 });
  kit.propose(batchOf('second'));
  assert.equal(waits, [false, false, true, false]);
});

test('a holder of a read grant is always woken', () => {
  const { state, send, choose } = leaderOf();
  choose(1);
  state.holders = 0b100;
  assert.is(send(), 0);
});

test('a heartbeat wakes a holder if it recalls the grant, because a transfer waits for the return', () => {
  const wakeup = new QuorumWakeup();
  const { state } = leaderOf();
  const send = (aux: number, leaseMs: number): number =>
    wakeup.spareRound(message(HEARTBEAT, { aux, aux2: leaseMs }), state);
  state.holders = 0b100;
  send(1, 200);
  wakeup.recordReply(message(HEARTBEAT_REPLY, { from: 1, aux: 1 }), state);
  assert.equal([send(2, 200), send(3, 0)], [0b100, 0]);
});

test.run();
