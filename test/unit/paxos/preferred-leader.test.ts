/** Leaders go back to where they belong, and only there, then and when that makes sense. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../src/base/prng.ts';
import { CatchUp } from '../../../src/paxos/catch-up.ts';
import { LeaderHeartbeat } from '../../../src/paxos/leader-heartbeat.ts';
import { Lease, NO_LEASE } from '../../../src/paxos/lease.ts';
import { FIRST_FIT, PreferredLeader } from '../../../src/paxos/preferred-leader.ts';
import { LEADER } from '../../../src/paxos/replica-state.ts';
import { makeState, TIMING } from '../../support/core.ts';

const LONGEST = 50 * TIMING.electionTimeoutTicks;

/** Member 0 leads in the place of member 2. */
function make(preferred = 2) {
  const state = makeState(0, 3);
  state.role = LEADER;
  state.preferred = preferred;
  state.leadershipSerial = 1;
  const contact = new LeaderHeartbeat(state, new Lease(state, NO_LEASE));
  contact.reset();
  const catchUp = new CatchUp(state);
  const notices = { areAvailable: true };
  const place = new PreferredLeader(state, contact, catchUp, new Prng(3), notices);
  /** Ticks until the leader hands over, while member 2 answers; -1 where it never does. */
  const wait = (isBurdened = false): number => {
    for (let ticks = 1; ticks <= 2 * LONGEST; ticks++) {
      state.tick += 1;
      contact.onReply(2, 0, isBurdened);
      if (place.onTick() === 2) return ticks;
    }
    return -1;
  };
  return { state, wait, place, contact, catchUp, notices };
}

const test = suite('paxos/preferred-leader');

test('leadership returns to the preferred member once that has been healthy for a while', () => {
  const { wait } = make();
  const first = wait();
  assert.ok(first > LONGEST / 2 && first <= LONGEST + 1);
  assert.is(wait(), 2 * (first - 1), 'a TRANSFER that was lost is repeated');
});

test('transfers to a member that failed to lead back off, and a long leadership resets the backoff', () => {
  const { state, wait } = make();
  const first = wait();
  state.leadershipSerial = 2;
  assert.is(wait(), 2 * (first - 1) + 1);
  state.tick += 5 * LONGEST;
  state.leadershipSerial = 3;
  assert.is(wait(), first);
});

test('a leader stays if it is preferred, if no member is, or if an operator chose it', () => {
  assert.is(make(0).wait(), -1);
  assert.is(make(-1).wait(), -1);
  const { state, wait } = make();
  state.isAppointed = true;
  assert.is(wait(), -1);
});

test('leadership does not return to a member that is unfit or lags by more than a window', () => {
  assert.is(make().wait(true), -1);
  const { state, wait } = make();
  state.window.advance(TIMING.windowSlotsMax + 1);
  assert.is(wait(), -1);
});

for (const [cause, fields] of Object.entries({
  truncation: { truncationPoint: 1 },
  'a version switch': { switchEnd: 1, snapshotWatermark: 1 },
})) {
  for (const mayLead of [true, false]) {
    test(`a leader that ${mayLead ? 'may' : 'may not'} lead waits for a member that needs a snapshot after ${cause}`, () => {
      const { state, wait, place, catchUp } = make();
      state.window.advance(1);
      Object.assign(state, fields, { mayLead });
      assert.is(wait(), -1);
      assert.is(place.successor, -1, 'C10');
      catchUp.note(2, 1);
      assert.ok(wait() > 0);
    });
  }
}

test('an ineligible leader transfers at once, retries a lost transfer, and stays if no member is fit', () => {
  const { state, wait } = make(0);
  state.tick = 1000;
  state.mayLead = false;
  assert.equal([wait(), wait()], [1, TIMING.electionTimeoutTicks]);
  assert.is(wait(true), -1);
});

/** Returns the first transfer of the new leader `self` under FIRST_FIT, if member m answers from tick `from[m]` on. */
function firstTransfer(
  self: number,
  from: number[],
  burdened = -1,
  distant = 0,
): [member: number, timeouts: number] | undefined {
  const state = Object.assign(makeState(self, 3), { role: LEADER, preferred: FIRST_FIT, distant });
  const contact = new LeaderHeartbeat(state, new Lease(state, NO_LEASE));
  contact.reset();
  const place = new PreferredLeader(state, contact, new CatchUp(state), new Prng(self), { areAvailable: true });
  for (; state.tick < 2 * LONGEST; state.tick++) {
    for (const [member, tick] of from.entries())
      if (member !== self && state.tick >= tick) contact.onReply(member, 0, member === burdened);
    const member = place.onTick();
    if (member >= 0) return [member, Math.floor(state.tick / TIMING.electionTimeoutTicks)];
  }
  return undefined;
}

test('the winner of an election soon yields to the first voter that is up and willing, but never to a later one', () => {
  assert.equal(firstTransfer(2, [0, 0]), [0, 2]);
  assert.equal(firstTransfer(2, [Number.POSITIVE_INFINITY, 0]), [1, 2]);
  assert.equal(firstTransfer(2, [0, 0], 0), [1, 2]);
  assert.is(firstTransfer(1, [Number.POSITIVE_INFINITY, 0, 0]), undefined);
  assert.is(firstTransfer(0, [0, 0, 0]), undefined);
});

test('a first voter that returns gets all groups back after the same long wait', () => {
  for (const self of [1, 2]) assert.equal(firstTransfer(self, [10 * TIMING.electionTimeoutTicks]), [0, 35]);
});

test('leadership never returns to a distant voter by itself (C5)', () => {
  assert.equal(firstTransfer(2, [0, 0], -1, 0b001), [1, 2]);
  assert.is(firstTransfer(1, [0, 0, 0], -1, 0b001), undefined);
  const { state, wait } = make();
  state.distant = 0b100;
  assert.ok(wait() > 0, 'unless it is preferred');
});

test('a distant leader steps aside for the first near voter that is fit, with the usual wait and backoff (C6)', () => {
  assert.equal(firstTransfer(0, [0, 0, 0], -1, 0b001), [1, 2]);
  assert.equal(firstTransfer(0, [0, 0, 0], 1, 0b001), [2, 2]);
  assert.is(firstTransfer(0, [0, 0, 0], 1, 0b101), undefined);
  const { state, wait } = make(-1);
  state.distant = 0b011;
  const first = wait();
  assert.equal([first, wait()], [make().wait(), 2 * (first - 1)]);
});

test('a distant leader stays without vote notices, or if it is preferred or appointed (C6)', () => {
  const [unavailable, preferred, appointed] = [make(FIRST_FIT), make(0), make(FIRST_FIT)];
  unavailable.notices.areAvailable = false;
  appointed.state.isAppointed = true;
  for (const { state, wait, place } of [unavailable, preferred, appointed]) {
    state.distant = 0b001;
    assert.equal([wait(), place.isMoving], [-1, false]);
  }
});

test('a leader that must leave picks a distant successor only if no other is fit (C7)', () => {
  const { state, place, contact } = make(0);
  assert.is(place.successor, 1);
  state.distant = 0b010;
  assert.is(place.successor, 2);
  contact.onReply(2, 0, true);
  assert.is(place.successor, 1);
});

test.run();
