/** When a leader sends TRANSFER, and for how long it stops proposing. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import * as M from '../../../src/paxos/message.ts';
import { DRAIN_TIMEOUTS } from '../../../src/paxos/transfer.ts';
import { TIMING } from '../../support/core.ts';
import { CoreGroup, type Filter, ofKind, without } from '../../support/core-group.ts';

const TIMEOUT = TIMING.electionTimeoutTicks;
const isTransfer = ofKind(M.TRANSFER);
const isHeartbeat = ofKind(M.HEARTBEAT, M.HEARTBEAT_REPLY);

/** Returns a group that has chosen `count` slots whose ACCEPTs to member 1 are still on their way. */
function lagging(count: number) {
  const group = new CoreGroup(3);
  for (let n = 0; n < count; n++) group.propose();
  group.settle(without(1));
  return { group, late: group.take(), leader: group.replicas[0] };
}

/** Ticks the leader and delivers the selected messages. Returns the ticks until it sends TRANSFER, or -1. */
function untilTransfer(group: CoreGroup, ticks: number, filter: Filter = isHeartbeat): number {
  for (let tick = 0; tick < ticks; tick++) {
    if (group.take(isTransfer).length > 0) return tick;
    group.tick(0);
    group.settle(filter);
  }
  return -1;
}

const test = suite('paxos/transfer');

test('C8: the leader pauses until its successor holds every slot, which then wins without a fetch', () => {
  const { group, late, leader } = lagging(5);
  group.act(0, (replica) => replica.transfer(1, true));
  for (const accept of late) {
    assert.equal([untilTransfer(group, TIMEOUT - 2), leader.canPropose], [-1, false]);
    group.deliver(accept);
    group.settle(ofKind(M.ACCEPTED));
  }
  assert.not(group.settle().includes('FETCH'));
  assert.equal([group.replicas[1].isLeader, group.replicas[1].state.isAppointed], [true, true]);
});

test('C8: votes after a gap do not count', () => {
  const { group, late } = lagging(2);
  group.deliver(late[1]);
  group.settle();
  group.act(0, (replica) => replica.transfer(1));
  assert.is(untilTransfer(group, 5), -1);
});

test('C8: the wait ends without progress, and is bounded with it', () => {
  const stuck = lagging(1).group;
  stuck.act(0, (replica) => replica.transfer(1));
  assert.is(untilTransfer(stuck, 2 * TIMEOUT), TIMEOUT + 1);
  const { group, leader } = lagging(1);
  leader.inputs.setLink(1, 1, 1e6);
  group.act(0, (replica) => replica.transfer(1));
  assert.is(untilTransfer(group, 20 * TIMEOUT), DRAIN_TIMEOUTS * TIMEOUT + 1);
});

test('C8: a burdened leader does not wait, and none pauses for a silent successor', () => {
  const burdened = lagging(1);
  burdened.leader.inputs.setBurdened(true);
  burdened.group.act(0, (replica) => replica.transfer(1));
  assert.is(untilTransfer(burdened.group, 1), 0);
  const { group, leader } = lagging(1);
  untilTransfer(group, TIMEOUT + 1, without(1));
  group.act(0, (replica) => replica.transfer(1));
  assert.equal([untilTransfer(group, 1), leader.canPropose], [0, true]);
});

test('C9: the leader proposes again an election timeout after a TRANSFER without effect', () => {
  const { group, leader } = lagging(0);
  group.act(0, (replica) => replica.transfer(1));
  assert.is(untilTransfer(group, 1), 0);
  untilTransfer(group, TIMEOUT - 1);
  assert.not(leader.canPropose);
  untilTransfer(group, 1);
  assert.ok(leader.canPropose);
});

test('N5: a member that lags in applying is no automatic successor', () => {
  const { group, leader } = lagging(0);
  group.replicas[1].inputs.setLagging(true);
  untilTransfer(group, TIMING.heartbeatTicks);
  assert.equal([leader.preferredLeader.isFit(1), leader.preferredLeader.successor], [false, 2]);
});

test.run();
