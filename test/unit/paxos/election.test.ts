/** When to campaign. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../src/base/prng.ts';
import { Acceptor } from '../../../src/paxos/acceptor.ts';
import { Election } from '../../../src/paxos/election.ts';
import { LeaderHeartbeat } from '../../../src/paxos/leader-heartbeat.ts';
import { Learner } from '../../../src/paxos/learner.ts';
import { Lease } from '../../../src/paxos/lease.ts';
import { LeaseGrant } from '../../../src/paxos/lease-grant.ts';
import { STATUS_QUERY, STATUS_REPLY, TRANSFER } from '../../../src/paxos/message.ts';
import { Proposer } from '../../../src/paxos/proposer.ts';
import { CANDIDATE, FOLLOWER, LEADER } from '../../../src/paxos/replica-state.ts';
import { drain, LEASE, makeState, message, sent } from '../../support/core.ts';

function make(isPreferred = false) {
  const state = makeState();
  if (isPreferred) state.preferred = 0;
  const acceptor = new Acceptor(state);
  const proposer = new Proposer(state, acceptor, new Learner(state));
  const contact = new LeaderHeartbeat(state, new Lease(state, LEASE));
  const promise = new LeaseGrant(state, LEASE);
  const election = new Election(state, proposer, contact, promise, new Prng(1));
  /** Ticks until something is sent; returns the ticks it took. */
  const wait = (limit = 200): number => {
    for (let n = 1; n <= limit; n++) {
      state.tick += 1;
      election.onTick();
      if (state.outbox.count > 0) return n;
    }
    return -1;
  };
  return { state, proposer, contact, promise, election, wait };
}

const reply = (from: number, hears: number, commit = 0) => message(STATUS_REPLY, { from, aux: hears, commit });

const test = suite('paxos/election');

test('a member with an unhealthy log waits one election timeout longer than the others', () => {
  const { state, election, wait } = make();
  state.isBurdened = true;
  election.onLeaderMessage(1);
  assert.ok(wait() >= 80);
});

test('C4: a timeout starts a pre-vote, not a campaign', () => {
  const { state, wait } = make();
  assert.ok(wait() >= 40);
  assert.equal(sent(drain(state.outbox)), ['STATUS_QUERY']);
  assert.is(state.role, FOLLOWER);
});

test('the preferred member starts a pre-vote at once', () => assert.is(make(true).wait(), 1));

test('a member that the application made ineligible polls, but neither campaigns nor takes over', () => {
  const { state, election, wait } = make();
  state.mayLead = false;
  wait();
  assert.equal(sent(drain(state.outbox)), ['STATUS_QUERY']);
  election.onStatusReply(reply(1, 0));
  election.onTransfer(message(TRANSFER, { ballot: 9 }));
  assert.equal([state.role, drain(state.outbox)], [FOLLOWER, []]);
  state.mayLead = true;
  election.onTransfer(message(TRANSFER, { ballot: 9 }));
  assert.is(state.role, CANDIDATE);
});

test('C1: a quorum that hears no leader starts the campaign', () => {
  const { state, election, wait } = make();
  wait();
  drain(state.outbox);
  election.onStatusReply(reply(1, 0));
  assert.is(state.role, CANDIDATE);
});

test('the relay is the first responder that hears a leader and does not lag', () => {
  const relayAfter = (...commits: number[]): number => {
    const { state, election, wait } = make();
    state.window.advance(10);
    wait();
    for (const [index, commit] of commits.entries()) election.onStatusReply(reply(index + 1, 1, commit));
    return state.relay;
  };
  assert.equal([relayAfter(10, 20), relayAfter(9, 10), relayAfter(10, 9), relayAfter(9, 8)], [1, 2, 1, 1]);
});

test('a lagging responder replaces a relay that no longer answers', () => {
  const { state, election, wait } = make();
  state.window.advance(10);
  wait();
  election.onStatusReply(reply(1, 1, 10));
  const relays = [1, 2, 3].map(() => {
    drain(state.outbox);
    wait();
    election.onStatusReply(reply(2, 1, 9));
    return state.relay;
  });
  assert.equal(relays, [1, 1, 2]);
});

test('C1: a member that hears a leader prevents the campaign', () => {
  const { state, election, wait } = make();
  wait();
  election.onStatusReply(reply(1, 1));
  election.onStatusReply(reply(2, 0));
  assert.is(state.role, FOLLOWER);
});

test('a member that cannot hear the leader reaches it through another, and polls that one for progress', () => {
  const { state, election, wait } = make();
  state.leaderHint = 1;
  wait();
  drain(state.outbox);
  election.onStatusReply(reply(2, 1));
  assert.equal([state.leaderHint, state.nextHopToLeader], [1, 2]);
  assert.ok(wait() <= 2 * state.timing.heartbeatTicks);
  election.onStatusReply(reply(2, 0));
  assert.is(state.role, FOLLOWER, 'one late heartbeat there is no reason to campaign here');
  election.onLeaderMessage(1);
  assert.is(state.nextHopToLeader, 1);
  wait();
  election.onStatusReply(reply(2, 1));
  wait();
  election.onStatusReply(reply(2, 0));
  assert.is(state.relay, -1, 'it hears none either');
});

test('a member that promised to a candidate waits for it to lead', () => {
  const { state, election, wait } = make();
  wait();
  drain(state.outbox);
  election.promised();
  election.onStatusReply(reply(1, 0));
  assert.is(state.role, FOLLOWER);
  assert.ok(wait() >= 40);
});

test('a member that promised to a candidate does not campaign as soon as its lease grant expires', () => {
  const { state, promise, election, wait } = make();
  state.promisedBallot = 5;
  promise.grant(1, 5, LEASE.leaseMs);
  wait();
  drain(state.outbox);
  election.onStatusReply(reply(2, 0));
  assert.is(state.role, FOLLOWER, 'bound by the lease');
  election.promised();
  state.clock[0] = 10 * LEASE.leaseMs;
  assert.ok(wait() >= 40);
  assert.is(state.role, FOLLOWER);
});

test('a lagging member catches up before it campaigns', () => {
  const { state, election, wait } = make();
  wait();
  drain(state.outbox);
  election.onStatusReply(reply(1, 0, 5));
  assert.is(state.role, FOLLOWER);
  assert.is(election.campaignAt, 5);
  state.window.advance(5);
  state.tick += 1;
  election.onTick();
  assert.is(state.role, CANDIDATE);
});

test('a message from the leader postpones the election timeout', () => {
  const { state, election, wait } = make();
  state.tick += 39;
  election.onLeaderMessage(1);
  assert.is(state.leaderHint, 1);
  assert.ok(election.hearsLeader());
  assert.ok(wait() >= 40);
});

test('a suspected leader is not waited for', () => {
  const { election, wait } = make();
  election.onLeaderMessage(1);
  election.suspect(1);
  assert.not(election.hearsLeader());
  assert.ok(wait() <= 3);
});

test('a member that lags in applying lets the others replace a suspected leader first', () => {
  const { state, election, wait } = make();
  state.isLagging = true;
  election.onLeaderMessage(1);
  election.suspect(1);
  assert.ok(wait() >= state.timing.electionTimeoutTicks);
});

test('suspecting a member other than the leader changes nothing', () => {
  const { election } = make();
  election.onLeaderMessage(1);
  election.suspect(2);
  assert.ok(election.hearsLeader());
});

test('C3: a pre-vote response reports any live leader and the watermark, and promises nothing', () => {
  const { state, election } = make();
  election.onLeaderMessage(2);
  election.onStatusQuery(message(STATUS_QUERY, { from: 1, ballot: 99, aux2: 1 }));
  assert.is(state.promisedBallot, 0);
  const [answer] = drain(state.outbox);
  assert.equal([answer?.kind, answer?.to, answer?.aux], ['STATUS_REPLY', 0b010, 1]);
});

test('a member that granted a lease campaigns only after it expires (S21)', () => {
  const { state, promise, election, wait } = make();
  state.promisedBallot = 7;
  promise.grant(1, 7, LEASE.leaseMs);
  wait();
  drain(state.outbox);
  election.onStatusReply(reply(2, 0));
  assert.is(state.role, FOLLOWER);
  state.tick += 1;
  election.onTick();
  assert.is(state.role, FOLLOWER, 'nor a tick later');
  state.clock[0] += 2 * LEASE.leaseMs;
  state.tick += 1;
  election.onTick();
  assert.is(state.role, CANDIDATE);
});

test('a deferred campaign is canceled by a leader, and starts early after a transfer', () => {
  const { state, promise, election, wait } = make();
  state.promisedBallot = 7;
  promise.grant(1, 7, LEASE.leaseMs);
  wait();
  drain(state.outbox);
  election.onStatusReply(reply(2, 0));
  election.onLeaderMessage(1);
  state.clock[0] += 2 * LEASE.leaseMs;
  state.tick += 1;
  election.onTick();
  assert.is(state.role, FOLLOWER);
  promise.grant(1, 7, LEASE.leaseMs);
  election.onTransfer(message(TRANSFER, { ballot: 7 }));
  assert.is(state.role, CANDIDATE);
  assert.is(state.releasedBallot, 7);
});

test('a candidate that had to catch up first does not wait for a lease that was released for it', () => {
  const { state, promise, election } = make();
  state.promisedBallot = 7;
  promise.grant(1, 7, LEASE.leaseMs);
  election.onTransfer(message(TRANSFER, { ballot: 7, aux: 1 }));
  election.postpone(5);
  assert.is(state.role, FOLLOWER);
  state.window.advance(5);
  state.tick += 1;
  election.onTick();
  assert.is(state.role, CANDIDATE);
  state.beginEpoch(state.configuration);
  assert.is(state.releasedBallot, 0, 'ballots of another epoch may be lower');
});

test('C2: a leader with a ballot below the promise is ignored', () => {
  const { state, election } = make();
  state.promisedBallot = 9;
  election.onTransfer(message(TRANSFER, { ballot: 8 }));
  assert.is(state.role, FOLLOWER);
  assert.is(state.promisedBallot, 9);
});

test('a member that is restoring a snapshot never campaigns', () => {
  const { state, election, wait } = make();
  wait();
  drain(state.outbox);
  state.isRestoring = true;
  election.onStatusReply(reply(2, 0));
  wait();
  election.onTransfer(message(TRANSFER, { ballot: 5 }));
  assert.equal([state.role, drain(state.outbox)], [FOLLOWER, []]);
  state.isRestoring = false;
  wait();
  election.onStatusReply(reply(2, 0));
  assert.is(state.role, CANDIDATE);
});

test('a transfer makes the target campaign at once', () => {
  const { state, election } = make();
  election.onTransfer(message(TRANSFER, { ballot: 5 }));
  assert.is(state.role, CANDIDATE);
});

test('I18: a leader without answers steps down', () => {
  const { state, election, contact } = make();
  state.role = LEADER;
  contact.reset();
  for (let n = 0; n < 45; n++) {
    state.tick += 1;
    if (state.role === LEADER) election.onTick();
  }
  assert.is(state.role, FOLLOWER);
});

/** A status round that is answered, and so a candidacy. */
function campaign({ state, proposer, election, wait }: ReturnType<typeof make>): void {
  if (state.role === CANDIDATE) proposer.stepDown();
  state.persistedSequence = state.lastSequence;
  drain(state.outbox);
  wait();
  drain(state.outbox);
  election.onStatusReply(reply(1, 0));
  assert.is(state.role, CANDIDATE);
  drain(state.outbox);
}

test('the wait after each failed candidacy grows, up to a limit', () => {
  const parts = make();
  const patience: number[] = [];
  for (let round = 0; round < 4; round++) {
    campaign(parts);
    patience.push(parts.state.timeoutFactor);
  }
  assert.equal(patience, [1, 2, 4, 4]);
});

test('hearing a leader, or a promptly answered round, resets the backoff', () => {
  const parts = make();
  const { state, proposer, contact, election } = parts;
  campaign(parts);
  campaign(parts);
  proposer.stepDown();
  election.onLeaderMessage(2);
  campaign(parts);
  assert.is(state.timeoutFactor, 2, 'somebody led in between: no candidacy after another');
  state.role = LEADER;
  contact.reset();
  state.promisedBallot = proposer.ballot;
  election.onTick();
  assert.is(state.timeoutFactor, 2, 'nothing was answered yet');
  contact.onReply(1, contact.beginRound(proposer.ballot), false);
  election.onTick();
  assert.is(state.timeoutFactor, 1);
});

test('a leadership that an operator requested stays marked as such until the next campaign', () => {
  const { state, election } = make();
  election.onTransfer(message(TRANSFER, { from: 1, aux: 1 }));
  assert.ok(state.isAppointed && state.role === CANDIDATE);
  state.role = FOLLOWER;
  election.onTransfer(message(TRANSFER, { from: 1, ballot: state.promisedBallot }));
  assert.not(state.isAppointed);
});

/** Returns the ticks until an unanswered candidate gives up, if its promise is durable after `flushTicks`. */
function candidacyTicks({ state, proposer, election }: ReturnType<typeof make>, flushTicks: number): number {
  let ticks = 0;
  for (; state.role === CANDIDATE; ticks++) {
    if (ticks === flushTicks) state.persistedSequence = state.lastSequence;
    state.tick += 1;
    proposer.onTick();
    election.onTick();
    drain(state.outbox);
  }
  return ticks;
}

test('a campaign lasts three of its own flushes longer, up to a limit', () => {
  const ticks = [0, 100, Number.POSITIVE_INFINITY].map((flushTicks) => {
    const parts = make();
    campaign(parts);
    return candidacyTicks(parts, flushTicks);
  });
  assert.equal(ticks, [41, 341, 2603]);
});

test("repeated campaigns leave time for the voters' slow disks", () => {
  const parts = make();
  const ticks = Array.from({ length: 5 }, () => {
    campaign(parts);
    return candidacyTicks(parts, 0);
  });
  assert.equal(ticks, [41, 81, 161, 481, 481]);
});

test('the election timeout of a follower does not run while its promise waits for the disk', () => {
  const { state, election, wait } = make();
  state.promiseSequence = state.nextSequence();
  election.promised();
  assert.is(wait(), -1);
  state.persistedSequence = state.lastSequence;
  assert.ok(wait() >= 40);
});

test.run();
