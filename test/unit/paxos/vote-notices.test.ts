/** Vote notices on real cores: when the leader sends one, what a follower learns from it, and what reads wait for. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Configuration } from '../../../src/paxos/configuration.ts';
import * as M from '../../../src/paxos/message.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';
import { READ_BY_LEASE, READ_BY_ROUND } from '../../../src/paxos/read-index.ts';
import type { Replica } from '../../../src/paxos/replica.ts';
import { FAR_US } from '../../../src/paxos/replica-state.ts';
import { NOTICE_PAUSE_MS, NOTICE_REQUEST_MS, OVERDUE_MS } from '../../../src/paxos/vote-notices.ts';
import { message, stateOf, TIMING } from '../../support/core.ts';
import { type Filter, without } from '../../support/core-group.ts';
import { GRANTS, TICK_MS } from '../../support/grant-group.ts';
import { isVoteNotice, NoticeGroup, ROUND_TRIP_MS } from '../../support/notice-group.ts';

const BOTH = [1, 2];
const fromLeader: Filter = (one) => one[M.M_FROM] === 0;
const noVotes: Filter = (one) => one[M.M_KIND] !== M.ACCEPTED;
/** Without pauses, only the rules that safety needs hold a notice back. */
const FORCED = { ...TIMING, noticePauseMs: 0 };

/** Three voters, and member 3 as a standby. */
function withStandby(): NoticeGroup {
  const group = new NoticeGroup(4);
  for (const [self, replica] of group.replicas.entries())
    stateOf(replica).adopt(new Configuration(1, [1, 2, 3, 4], self, new Quorums(4, 2, 2, 0b0111)));
  return group;
}

const test = suite('paxos/vote-notices');

test('I27, P26: followers learn a slot before the leader does, and its reads wait for that slot', () => {
  const group = new NoticeGroup();
  assert.equal(group.write(), BOTH);
  assert.is(group.replicas[0].readIndex, 1);
  group.settle(fromLeader);
  assert.equal(group.commits, [0, 1, 1]);
  group.act(2, (replica) => replica.requestReadIndex(READ_BY_ROUND));
  group.settle(noVotes);
  assert.is(group.replicas[2].reads.indexOf(READ_BY_ROUND), 1);
  assert.not.ok(group.settle().includes('FETCH'));
  assert.equal(group.commits, [1, 1, 1]);
});

test("P26: a notice waits for the leader's own vote, and covers no later one", () => {
  const group = new NoticeGroup();
  group.stall(0);
  assert.equal(group.write(), []);
  const { lastSequence } = group.replicas[0].state;
  group.propose();
  group.settle(fromLeader);
  assert.equal([group.commits, group.replicas[0].readIndex], [[0, 0, 0], 0]);
  group.act(0, (replica) => replica.persisted(lastSequence));
  group.settle(fromLeader);
  assert.equal([group.commits, group.replicas[0].readIndex], [[0, 1, 1], 1]);
});

test('L9: a follower waits for its own vote to be durable', () => {
  const group = new NoticeGroup();
  group.stall(1);
  group.write();
  group.settle(fromLeader);
  assert.equal(group.commits, [0, 0, 1]);
  group.flush(1);
  assert.equal(group.commits, [0, 1, 1]);
});

test('a follower with a slow disk still learns from the commit', () => {
  const group = new NoticeGroup();
  group.stall(1);
  group.write();
  group.settle();
  group.act(0, (replica) => replica.announceCommit());
  group.settle();
  assert.equal(group.commits, [1, 1, 1]);
});

test('L9: a notice proves nothing about a vote in another ballot, in either order', () => {
  for (const isNoticeOld of [true, false]) {
    const group = new NoticeGroup();
    const { promisedBallot } = group.replicas[1].state;
    const [noticed, voted] = isNoticeOld ? [promisedBallot, promisedBallot + 1] : [promisedBallot + 1, promisedBallot];
    const steps = [
      message(M.HEARTBEAT, { from: 0, ballot: noticed, aux: 7 }),
      message(M.HEARTBEAT, { from: 0, ballot: noticed, aux: M.NO_ROUND, length: 1 }),
      message(M.ACCEPT, { from: 2, ballot: voted, length: 8 }),
    ];
    if (!isNoticeOld) steps.unshift(steps.pop() as Float64Array);
    steps.push(steps[isNoticeOld ? 1 : 2]);
    for (const step of steps) group.act(1, (replica) => replica.step(step));
    assert.equal([group.replicas[1].state.window.voteBallot[0], group.commits[1]], [voted, 0]);
  }
});

test('L8: a notice in a ballot that the follower has not promised is not credited to an earlier one', () => {
  const group = new NoticeGroup();
  group.propose();
  group.settle(fromLeader);
  const ballot = group.replicas[1].state.promisedBallot + 1;
  group.act(1, (replica) => replica.step(message(M.HEARTBEAT, { from: 2, ballot, aux: M.NO_ROUND, length: 1 })));
  assert.is(group.commits[1], 0);
});

test('L8: a follower that is unverified, or distrusts the leader, ignores a notice', () => {
  const changes: ((replica: Replica) => void)[] = [
    (replica) => (['copy', 'floor'] as const).forEach((event) => void stateOf(replica).onVotingEvent(event)),
    ({ inputs }) => inputs.setDistrusted(0b001),
    ({ inputs }) => inputs.setDistrusted(-1),
  ];
  for (const change of changes) {
    const group = new NoticeGroup();
    change(group.replicas[2]);
    group.replicas[1].inputs.setDistrusted(0b100);
    group.write();
    group.settle(fromLeader);
    assert.equal([group.replicas[2].state.window.nextSlot, group.commits], [1, [0, 1, 0]]);
  }
});

test('L8: two votes teach neither a standby nor one of five voters', () => {
  for (const group of [withStandby(), new NoticeGroup(5)]) {
    group.propose();
    group.settle(fromLeader);
    const ballot = group.replicas[0].state.promisedBallot;
    group.act(3, (replica) => replica.step(message(M.HEARTBEAT, { from: 0, ballot, aux: M.NO_ROUND, length: 1 })));
    assert.is(group.commits[3], 0);
  }
});

test('N10: a doubt that arises during the flush voids the notice', () => {
  const group = new NoticeGroup();
  group.stall(1);
  group.write();
  group.settle(fromLeader);
  group.replicas[1].inputs.setDistrusted(-1);
  group.flush(1);
  assert.is(group.commits[1], 0);
});

test('L10, P24: only a fit voter that is far away, caught up and in the ballot gets notices', () => {
  const changes: Record<string, (group: NoticeGroup) => unknown> = {
    near: ({ replicas }) => replicas[0].inputs.setRoundTrip(1, FAR_US - 1),
    burdened: ({ replicas }) => replicas[1].inputs.setBurdened(true),
    unverified: ({ replicas }) => stateOf(replicas[1]).onVotingEvent('copy'),
    'in another ballot': ({ replicas }) => stateOf(replicas[1]).promisedBallot--,
    lagging: (group) => {
      for (let slot = 0; slot <= TIMING.windowSlotsMax; slot++) {
        group.propose();
        group.settle(without(1));
      }
    },
  };
  for (const [name, change] of Object.entries(changes)) {
    const group = new NoticeGroup().forward(1);
    change(group);
    assert.equal(group.write(1), [], name);
    assert.equal(group.write(2), BOTH, name);
  }
  assert.equal(new NoticeGroup(5).write(), []);
  assert.equal([withStandby().write(3), withStandby().write(1)], [[], BOTH]);
});

test('a follower that may not lead gets notices', () => {
  const group = new NoticeGroup();
  for (const member of BOTH) group.replicas[member].inputs.setLeaderPolicy(-1, false);
  group.run(50);
  assert.equal(group.write(), BOTH);
});

test('P25: a request expires', () => {
  const group = new NoticeGroup().forward(1);
  group.run(NOTICE_REQUEST_MS);
  group.propose();
  assert.equal(group.take(isVoteNotice), []);
});

test('P25: a lease read, a request for a grant and a transfer each stop notices for a second', () => {
  const causes: Record<string, (group: NoticeGroup) => unknown> = {
    'lease read': (group) => group.act(0, ({ notices }) => notices.onLeaseRead()),
    "a standby's lease read": (group) => group.act(3, (replica) => replica.requestReadIndex(READ_BY_LEASE)),
    transfer: (group) => [group.act(0, (replica) => replica.transfer(2)), group.take()],
    'request for a grant': (group) => {
      group.grantTo(2).act(2, ({ grant }) => grant.release());
    },
  };
  for (const [name, cause] of Object.entries(causes)) {
    const group = withStandby();
    cause(group);
    group.settle();
    group.run(NOTICE_PAUSE_MS - TICK_MS);
    assert.equal(group.write(), [], name);
    group.run(TICK_MS);
    assert.equal(group.write(), BOTH, name);
  }
});

test("a voter's lease read without a grant stops no notice", () => {
  const group = new NoticeGroup();
  group.act(2, (replica) => replica.requestReadIndex(READ_BY_LEASE));
  group.settle();
  assert.equal(group.write(), BOTH);
});

test('P25: an overdue vote stops notices until a second after the votes have arrived', () => {
  const group = new NoticeGroup();
  for (const member of BOTH) group.stall(member);
  group.write();
  group.run(2 * ROUND_TRIP_MS + OVERDUE_MS);
  assert.equal(group.write(), BOTH);
  group.run(2 * TICK_MS);
  assert.equal(group.write(), []);
  assert.is(group.replicas[0].readIndex, 2);
  for (const member of BOTH) group.flush(member);
  group.run(NOTICE_PAUSE_MS - TICK_MS);
  assert.equal(group.write(), []);
  group.run(2 * TICK_MS);
  assert.equal(group.write(), BOTH);
});

test('P25: a vote that was overdue before the first request stops notices too', () => {
  const group = new NoticeGroup();
  group.stall(1);
  group.propose();
  group.run(2 * ROUND_TRIP_MS + OVERDUE_MS + 2 * TICK_MS, [], without(2));
  assert.equal([group.write(), group.replicas[0].readIndex], [[], 0]);
});

test("a command that a follower relays leaves that follower's request in force", () => {
  const group = new NoticeGroup().forward(1);
  group.act(0, ({ notices }) => notices.onForward(message(M.FORWARD, { from: 1, aux: 1 })));
  group.propose();
  assert.is(group.take(isVoteNotice).length, 2);
});

test('P27: no notice leaves a leader that is unverified, in doubt, leaving or ending the epoch, or has a holder', () => {
  const changes: Record<string, (replica: Replica, group: NoticeGroup) => unknown> = {
    unverified: (replica) => stateOf(replica).onVotingEvent('copy'),
    'in doubt': ({ inputs }) => inputs.setDistrusted(-1),
    'distrusts the caller': ({ inputs }) => inputs.setDistrusted(0b010),
    leaving: (replica) => replica.stopProposing(),
    'stop-sign': (_, group) => group.act(0, ({ epochs }) => epochs.proposeStop(8, 1)),
    holder: (_, group) => assert.is(group.grantTo(2).holders, 0b100),
  };
  for (const [name, change] of Object.entries(changes)) {
    const group = new NoticeGroup(3, GRANTS, FORCED);
    group.stall(0);
    group.write();
    group.take();
    change(group.replicas[0], group);
    group.flush(0);
    assert.equal([group.take(isVoteNotice), group.replicas[0].readIndex], [[], 0], name);
  }
});

test('P27: a distrusted member gets no notice', () => {
  const group = new NoticeGroup();
  group.replicas[0].inputs.setDistrusted(0b100);
  assert.equal(group.write(), [1]);
});

test('P27: a new leader first commits the slots that it recovered', () => {
  const group = new NoticeGroup(3, GRANTS, FORCED);
  group.propose();
  group.settle(noVotes);
  group.take();
  group.replicas[0].inputs.setBurdened(true);
  group.act(0, (replica) => replica.transfer(1));
  group.settle(noVotes);
  group.forward(2, 1).propose(1);
  assert.equal(group.take(isVoteNotice), []);
  group.settle();
  group.forward(2, 1).propose(1);
  assert.is(group.take(isVoteNotice).length, 2);
});

test('X12: no read grant is issued while an announced slot is open', () => {
  const group = new NoticeGroup();
  group.write();
  group.ask(2);
  group.settle(noVotes);
  assert.is(group.holders, 0);
});

test('P28: the leader fetches a slot whose only vote was lost, at the first response that shows it', () => {
  const probes: ((group: NoticeGroup) => unknown)[] = [
    (group) => group.act(0, (replica) => replica.beginReadRound()),
    (group) => group.propose(),
  ];
  for (const probe of probes) {
    const group = new NoticeGroup();
    group.write();
    group.settle((one) => without(2)(one) && noVotes(one));
    group.take();
    assert.equal(group.commits, [0, 1, 0]);
    probe(group);
    group.settle(without(2));
    assert.ok(group.replicas[0].isLeader && group.commits[0] >= 1);
  }
});

test.run();
