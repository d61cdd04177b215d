/** The leader's side of read grants: who gets one, and what waits for its holder. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { makeBallot } from '../../../src/paxos/ballot.ts';
import { BARRED_MS } from '../../../src/paxos/grant-issuer.ts';
import { LeaseGrant } from '../../../src/paxos/lease-grant.ts';
import * as M from '../../../src/paxos/message.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';
import { LEASE, makeState, message, stateOf, TIMING } from '../../support/core.ts';
import { type Filter, ofKind, without } from '../../support/core-group.ts';
import { GRANTS, GrantGroup, TICK_MS } from '../../support/grant-group.ts';

const { leaseMs } = GRANTS;
const test = suite('paxos/grant-issuer');

test('I26, P23: a slot waits for every holder, and for no other member beyond a quorum', () => {
  assert.is(new GrantGroup().grantTo(1).timeWrite([], without(2)), 0);
  const group = new GrantGroup(5).grantTo(3, 4);
  const slot = group.propose();
  group.settle(without(4));
  assert.is(group.replicas[0].commitWatermark, slot);
  group.settle();
  assert.is(group.replicas[0].commitWatermark, slot + 1);
});

test('F1: no grant goes to a standby, a lagging member, another ballot or a drifting clock', () => {
  const changes: Record<string, (group: GrantGroup, request: Float64Array) => unknown> = {
    'another ballot': (_, request) => request[M.M_BALLOT]++,
    'no wish': (_, request) => request[M.READ_INDEX_GRANT]--,
    'an unverified leader': ({ replicas }) => stateOf(replicas[0]).onVotingEvent('copy'),
    'an expired lease': (group) => group.pass(leaseMs),
    'a standby': ({ replicas }) =>
      Object.assign(replicas[0].state.configuration, { quorums: new Quorums(3, 2, 2, 0b101) }),
    'a lagging member': (group) => {
      for (let i = 0; i <= TIMING.windowSlotsMax; i++) group.timeWrite([]);
    },
    'a drifting clock': (group) => {
      group.clocks[1] += 20;
      group.act(0, (leader) => leader.beginReadRound());
      group.settle();
    },
  };
  for (const [name, change] of Object.entries(changes)) {
    const group = new GrantGroup();
    group.ask(1);
    const [request] = group.take();
    change(group, request);
    group.deliver(request);
    assert.is(group.holders, 0, name);
  }
});

test('X12: no grant is issued while the read index is open, as it is at a new leader', () => {
  const group = new GrantGroup();
  group.propose();
  group.take();
  group.replicas[0].holdReads();
  assert.equal([group.grantTo(1).holds(1), group.holders], [false, 0]);
});

test('a leader without the setting answers the request, but grants nothing', () => {
  const group = new GrantGroup(3, LEASE);
  group.ask(1);
  assert.is(group.network[0][M.READ_INDEX_GRANT], 0);
  group.network[0][M.READ_INDEX_GRANT] = M.GRANT_ASK;
  assert.equal([group.settle(), group.holders], [['READ_INDEX', 'READ_INDEX_REPLY'], 0]);
});

test('F2: a grant lasts for the rest of the lease, less the drift of both clocks', () => {
  const group = new GrantGroup();
  group.pass(20);
  group.grantTo(1);
  assert.is(group.replicas[1].grant.endMs - group.clocks[1], Math.floor((80 * 0.99) / 1.01));
});

test('F3: a returned grant frees the waiting slots, but a late return ends no later grant', () => {
  const group = new GrantGroup().grantTo(2);
  const slot = group.propose();
  group.settle(without(2));
  group.take();
  group.replicas[2].grant.setUsed(false);
  group.tick(2);
  const [notice] = group.take();
  group.deliver(notice);
  assert.equal([group.holders, group.replicas[0].commitWatermark], [0, slot + 1]);
  group.grantTo(2).deliver(notice);
  assert.is(group.holders, 0b100);
});

test("F3: the messages of a member's earlier run end no grant of its present run", () => {
  const group = new GrantGroup().grantTo(2);
  const earlier = { from: 2, ballot: group.replicas[0].state.promisedBallot, slot: 1, aux: 2 ** 50, aux2: 7 };
  for (const crc of [M.GRANT_RETURN, M.GRANT_ASK, M.GRANT_RETURN]) {
    group.deliver(message(M.READ_INDEX, { ...earlier, crc }));
    assert.is(group.holders, 0b100);
  }
});

test('F4: a silent holder delays writes once, until its grant has expired', () => {
  const group = new GrantGroup().grantTo(2);
  group.act(0, (leader) => leader.suspect(2));
  assert.equal([group.timeWrite([2], without(2)), group.timeWrite([2], without(2))], [leaseMs, 0]);
  assert.equal([group.holds(2), group.replicas[0].grantStalls], [false, 1]);
});

test('F5: a holder that asks but does not vote is barred, for twice as long each time', () => {
  const group = new GrantGroup().grantTo(2);
  const noVotes: Filter = (one) => one[M.M_FROM] !== 2 || one[M.M_KIND] !== M.ACCEPTED;
  for (const barredMs of [BARRED_MS, 2 * BARRED_MS]) {
    assert.ok(group.timeWrite([2], noVotes) <= 1.5 * leaseMs + TICK_MS);
    group.run(barredMs - 2 * TICK_MS, [2]);
    assert.is(group.holders, 0);
    group.run(leaseMs, [2]);
    assert.is(group.holders, 0b100);
  }
  assert.is(group.replicas[0].grantStalls, 2);
});

test('F6: a transfer recalls the grants first, which takes one round trip', () => {
  const group = new GrantGroup().grantTo(1, 2);
  group.act(0, (leader) => leader.transfer(1, true));
  assert.not.ok(group.settle(without(2)).includes('TRANSFER'));
  group.settle();
  assert.equal([group.holds(2), group.replicas[1].isLeader, group.replicas[1].state.isAppointed], [false, true, true]);
});

test('F6: a closing leader hands over when the grant of a silent holder has expired', () => {
  const group = new GrantGroup().grantTo(2);
  group.replicas[0].stopProposing();
  group.act(0, (leader) => leader.transfer(1));
  group.run(leaseMs - TICK_MS, [], without(2));
  assert.ok(group.replicas[0].isLeader);
  group.run(TICK_MS, [], without(2));
  assert.ok(group.replicas[1].isLeader);
});

test('G5: until its grants end, a leader neither promises nor campaigns, even after stepping down', () => {
  const group = new GrantGroup().grantTo(2);
  const { state } = group.replicas[0];
  const ballot = state.promisedBallot;
  const prepare = message(M.PREPARE, { ballot: makeBallot(9, 2), aux2: 1 });
  for (const one of [prepare, message(M.STATUS_QUERY, { ballot, aux2: 1 }), prepare]) group.deliver(one);
  assert.equal([group.replicas[0].isLeader, state.promisedBallot], [false, ballot]);
  group.pass(leaseMs);
  group.tick(0);
  assert.is(group.take(ofKind(M.PREPARE)).length, 2);
});

test('G5: a member that restarts on an empty directory waits for the grants that it may have issued', () => {
  const waits = [LEASE, GRANTS].map((terms) => {
    const state = makeState();
    const lease = new LeaseGrant(state, terms);
    state.onVotingEvent('copy');
    lease.restart();
    return !lease.allowsCampaign(0);
  });
  assert.equal(waits, [false, true]);
});

test('Z5: a leader quiesces only once it has no holders', () => {
  const group = new GrantGroup(3, GRANTS, { ...TIMING, quiesceTicks: 2 }).grantTo(2);
  group.run(leaseMs - TICK_MS, [], without(2));
  assert.not.ok(group.replicas[0].state.isIdle);
  group.run(2 * TICK_MS, [], without(2));
  assert.ok(group.replicas[0].state.isIdle);
});

test.run();
