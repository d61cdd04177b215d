/** When a group rests, and what ends that. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HEARTBEAT, HEARTBEAT_REPLY, REPLY_QUIESCED } from '../../../src/paxos/message.ts';
import { Quiescence } from '../../../src/paxos/quiescence.ts';
import { FOLLOWER, LEADER } from '../../../src/paxos/replica-state.ts';
import { makeState, message, TIMING } from '../../support/core.ts';

const REST_TICKS = 100;

/** Member 0 of three, after a time without anything to do. */
function make(role = LEADER, members = 3) {
  const state = makeState(0, members, undefined, { ...TIMING, quiesceTicks: REST_TICKS });
  state.role = role;
  state.tick = REST_TICKS;
  const alive = new Set([1, 2]);
  const roles = {
    catchUp: { isAlive: (member: number) => alive.has(member) },
    preferredLeader: { isMoving: false },
    reads: { isAsking: false },
  };
  const rest = new Quiescence(state, roles as unknown as ConstructorParameters<typeof Quiescence>[1]);
  const told: string[] = [];
  rest.onUnquiesced = () => told.push('stirred');
  const answer = (from: number, round = 7, rests = REPLY_QUIESCED): boolean => {
    rest.onReply(message(HEARTBEAT_REPLY, { from, aux: round, aux2: rests }));
    return state.isQuiesced;
  };
  return { state, rest, roles, alive, told, answer };
}

const test = suite('paxos/quiescence');

test('Z4: a leader quiesces only after all live members have', () => {
  const { state, rest, answer } = make();
  rest.onTick(7);
  assert.is(state.quiesceRound, 7);
  assert.not(answer(1), 'member 2 lives');
  assert.not(answer(2, 6), 'an answer to an earlier heartbeat');
  assert.not(answer(2, 7, 0));
  assert.ok(answer(2, 8));
  assert.not(answer(1, 9, 0), 'one has something to do');
});

test('Z4: a leader stays awake if the last response comes from a member that should lead', () => {
  const { rest, roles, answer } = make();
  rest.onTick(7);
  answer(1);
  roles.preferredLeader.isMoving = true;
  assert.not(answer(2));
});

test('Z4: a leader waits for a quorum, but not for dead members', () => {
  const { rest, alive, answer } = make();
  rest.onTick(7);
  alive.delete(2);
  assert.ok(answer(1));
  alive.clear();
  assert.not(answer(1, 8, 0));
});

test('Z3: only a leader handles replies that report quiescence', () => {
  const { answer } = make(FOLLOWER);
  assert.throws(() => answer(1), /Z3/);
});

test('a leader does not request quiescence while work or a transfer is pending', () => {
  const busy: ((made: ReturnType<typeof make>) => void)[] = [
    ({ state }) => void (state.tick -= 1),
    ({ state }) => void state.nextSequence(),
    ({ state }) => state.window.occupy(state.commitWatermark),
    ({ state }) => state.onVotingEvent('copy'),
    ({ state }) => void (state.isRestoring = true),
    ({ roles }) => void (roles.preferredLeader.isMoving = true),
  ];
  for (const [index, begin] of busy.entries()) {
    const made = make();
    begin(made);
    made.rest.onTick(7);
    assert.is(made.state.quiesceRound, 0, `case ${index}`);
  }
});

test('Z2: a follower quiesces on request if it has every slot and nothing is pending', () => {
  const { state, rest, roles } = make(FOLLOWER);
  const hear = (length: number, commit = 0): boolean => {
    const rests = rest.onHeartbeat(message(HEARTBEAT, { length, commit }));
    assert.is(state.isQuiesced, rests);
    return rests;
  };
  assert.ok(hear(1));
  assert.not(hear(0), 'the leader is awake');
  assert.not(hear(1, 5), 'slots are missing here');
  roles.reads.isAsking = true;
  assert.not(hear(1));
});

test('Z1: any input ends quiescence, notifies the worker, and restarts the idle timer', () => {
  const { state, rest, told, answer } = make();
  rest.onTick(7);
  answer(1);
  answer(2);
  rest.recordActivity();
  rest.recordActivity();
  assert.equal([state.isQuiesced, state.quiesceRound, told], [false, 0, ['stirred']]);
  state.tick += REST_TICKS - 1;
  rest.onTick(9);
  assert.is(state.quiesceRound, 0);
  state.tick += 1;
  rest.onTick(9);
  assert.is(state.quiesceRound, 9);
});

test('a single member quiesces without messages', () => {
  const { state, rest } = make(LEADER, 1);
  rest.onTick(1);
  assert.ok(state.isQuiesced);
});

test.run();
