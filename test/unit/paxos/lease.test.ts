/** The leader's end of a lease: from when it counts, whose grants it needs, and which clocks it believes. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Lease } from '../../../src/paxos/lease.ts';
import { CANDIDATE, FOLLOWER, LEADER } from '../../../src/paxos/replica-state.ts';
import { LEASE, makeState } from '../../support/core.ts';

function make(members = 3, terms = LEASE) {
  const state = makeState(0, members);
  state.role = LEADER;
  const lease = new Lease(state, terms);
  lease.begin();
  const at = (ms: number): void => {
    state.clock[0] = ms;
  };
  /** Round `round` leaves at `sent` and is granted by `from`, whose clock runs `ahead` ms before this one, at `answered`. */
  const grant = (from: number, round: number, sent: number, answered = sent, ahead = 0): void => {
    at(sent);
    lease.onRound(round);
    at(answered);
    lease.onGrant(from, round, Math.floor(answered + ahead) + 1);
  };
  return { state, lease, at, grant };
}

const test = suite('paxos/lease');

test('B2: a lease counts from the time of sending, not from that of the answer (S21)', () => {
  const { lease, at, grant } = make();
  grant(1, 1, 1000, 1060);
  assert.ok(lease.holds());
  at(1099.9);
  assert.ok(lease.holds());
  at(1100);
  assert.not(lease.holds());
});

test('a later round prolongs it, a late answer to an earlier one does not shorten it', () => {
  const { lease, at, grant } = make();
  grant(1, 1, 1000);
  grant(1, 2, 1050);
  at(1060);
  lease.onGrant(1, 1, 1061);
  at(1149);
  assert.ok(lease.holds());
  at(1150);
  assert.not(lease.holds());
});

test('I22, B3: grants must intersect every prepare quorum, so five members need two besides the leader', () => {
  const { lease, grant } = make(5);
  grant(1, 1, 1000);
  assert.not(lease.holds());
  grant(2, 2, 1001);
  assert.ok(lease.holds());
});

test('grants that do not overlap in time do not add up', () => {
  const { lease, grant } = make(5);
  grant(1, 1, 1000);
  grant(2, 2, 1100);
  assert.not(lease.holds());
});

test('a single member grants its own lease', () => {
  const { lease, at } = make(1);
  at(5000);
  assert.ok(lease.holds());
});

test('a follower holds no lease', () => {
  const { state, lease, grant } = make();
  grant(1, 1, 1000);
  for (const role of [FOLLOWER, CANDIDATE]) {
    state.role = role;
    assert.not(lease.holds());
  }
});

test('B1: a grant to a member that does not lead violates the contract', () => {
  const { state, lease } = make();
  state.role = FOLLOWER;
  assert.throws(() => lease.onGrant(1, 1, 1), /B1/);
});

test('a reply without a grant, or to a forgotten round, gives no lease', () => {
  const { lease, at, grant } = make();
  at(1000);
  lease.onRound(1);
  lease.onGrant(1, 1, 0);
  assert.not(lease.holds());
  grant(2, 1025, 1000);
  lease.begin();
  lease.onGrant(1, 1025, 1001);
  assert.not(lease.holds(), 'a round of an earlier leadership');
  for (let round = 1; round <= 1025; round++) lease.onRound(round);
  lease.onGrant(1, 1, 1001);
  assert.not(lease.holds(), 'a round whose time was overwritten');
});

test('no lease is requested if leases are off or the clock stops during suspend', () => {
  for (const terms of [
    { ...LEASE, leaseMs: 0 },
    { ...LEASE, countsSuspend: false },
  ]) {
    const { lease, grant } = make(3, terms);
    assert.is(lease.askedMs, 0);
    grant(1, 1, 1000);
    assert.not(lease.holds());
  }
});

test('a released lease is not regained during the same leadership', () => {
  const { lease, grant } = make();
  grant(1, 1, 1000);
  lease.revoke();
  assert.not(lease.holds());
  assert.is(lease.askedMs, 0);
  grant(1, 2, 1010);
  assert.not(lease.holds());
  lease.begin();
  grant(1, 3, 1020);
  assert.ok(lease.holds());
});

test('a member whose clock drifts beyond the bound no longer counts', () => {
  for (const rate of [1.05, 2, 0.5]) {
    const { lease, grant } = make();
    for (let n = 0; n < 40; n++) grant(1, n + 1, 1000 + 50 * n, 1001 + 50 * n, (rate - 1) * 50 * n);
    assert.is(lease.doubtedMembers, 0b010, `rate ${rate}`);
    assert.not(lease.holds());
    grant(2, 99, 3000);
    assert.ok(lease.holds(), 'another member may still grant it');
  }
});

test('a member whose clock jumps in either direction no longer counts', () => {
  for (const jump of [500, -500]) {
    const { lease, grant } = make();
    grant(1, 1, 1000, 1001, 40);
    grant(1, 2, 1050, 1051, 40 + jump);
    assert.not(lease.holds());
  }
});

test('a clock within the drift bound is trusted, at any offset and latency', () => {
  const { lease, grant } = make();
  for (let n = 0; n < 1000; n++) {
    const sent = 1000 + 50 * n;
    grant(1, n + 1, sent, sent + ((n * 7) % 45), 1e9 + 0.015 * 50 * n);
    assert.is(lease.doubtedMembers, 0);
  }
  assert.ok(lease.holds());
});

test('a late reply to an old round does not make a clock untrusted', () => {
  const { lease, grant } = make();
  grant(1, 2, 1500, 1500, 1e6 + 5);
  grant(1, 1, 1000, 1500, 1e6 - 500);
  assert.is(lease.doubtedMembers, 0);
});

test('a drift bound of 100 % is rejected', () => {
  assert.throws(() => make(3, { ...LEASE, driftPpm: 1e6 }), /clock drift/);
  assert.throws(() => make(3, { ...LEASE, leaseMs: -1 }), /negative/);
});

test('writeEnd gives the last whole millisecond up to which the lease holds, and 0 without a lease', async () => {
  const grants = fc.array(fc.tuple(fc.integer({ min: 1, max: 4 }), fc.nat(60), fc.constantFrom(0, 0, 0, 500)));
  await fc.assert(
    fc.property(grants, (steps) => {
      const { state, lease, at, grant } = make(5);
      const end = new Float64Array(1);
      at(1000);
      for (const [round, [from, ms, ahead]] of steps.entries())
        grant(from, round + 1, state.clock[0] + ms, state.clock[0] + ms, ahead);
      lease.writeEnd(end, 0);
      assert.is(end[0] > 0, lease.holds());
      if (end[0] === 0) return;
      at(end[0] - 0.01);
      assert.ok(lease.holds());
      at(end[0]);
      assert.not(lease.holds());
    }),
  );
});

test.run();
