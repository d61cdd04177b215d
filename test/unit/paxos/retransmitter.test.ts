/** When a leader repeats an ACCEPT or a FETCH_VOTE, and when a follower fetches a value that may still be on its way. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { STUCK_TICKS } from '../../../src/paxos/fetch-window.ts';
import * as M from '../../../src/paxos/message.ts';
import { RETRY_FACTOR_MAX } from '../../../src/paxos/retransmitter.ts';
import { TIMING } from '../../support/core.ts';
import { CoreGroup, type Filter, ofKind, without } from '../../support/core-group.ts';

const { retryTicks } = TIMING;
const isAccept = ofKind(M.ACCEPT);
const to =
  (member: number, filter: Filter): Filter =>
  (message) =>
    message[M.M_TO] === member && filter(message);

/** Runs `ticks` ticks in which the messages of `kind` are lost. Returns the tick and slot of those to `member`. */
function lose(group: CoreGroup, ticks: number, kind = M.ACCEPT, member = 1): number[][] {
  const lost: number[][] = [];
  for (let tick = 1; tick <= ticks; tick++) {
    for (let m = 0; m < group.replicas.length; m++) group.tick(m);
    group.settle((message) => message[M.M_KIND] !== kind);
    for (const message of group.take()) if (message[M.M_TO] === member) lost.push([tick, message[M.M_SLOT]]);
  }
  return lost;
}

/** Returns a group whose leader has proposed `count` slots, and the ACCEPTs to member 1. No ACCEPT has arrived. */
function proposed(count: number) {
  const group = new CoreGroup(3);
  for (let n = 0; n < count; n++) group.propose();
  const accepts = group.take().filter(to(1, isAccept));
  return { group, accepts, inputs: group.replicas[0].inputs };
}

const ticksOf = (lost: number[][]): number[] => lost.map(([tick]) => tick / retryTicks);

const test = suite('paxos/retransmitter');

test('P30: without evidence, an ACCEPT is repeated with a bounded backoff', () => {
  const { group } = proposed(1);
  assert.equal(ticksOf(lose(group, 31 * retryTicks)), [1, 3, 7, 15, 15 + RETRY_FACTOR_MAX, 15 + 2 * RETRY_FACTOR_MAX]);
});

test('P30: the timeout allows for the backlog of the link', () => {
  const { group, inputs } = proposed(1);
  inputs.setLink(1, 1, 5 * retryTicks);
  assert.equal(ticksOf(lose(group, 7 * retryTicks)), [6]);
});

test('P30: nothing is repeated while the votes of a member advance', () => {
  const { group, accepts } = proposed(8);
  for (const accept of accepts) {
    assert.equal(lose(group, retryTicks - 1), []);
    group.deliver(accept);
    group.settle();
  }
  assert.is(group.replicas[0].commitWatermark, 8);
});

test('P30: a member whose votes are always slow gets copies of the first value only', () => {
  const group = new CoreGroup(3);
  const copies = [0, 1, 2].map(() => {
    group.propose();
    const late = group.take();
    const { length } = lose(group, 4 * retryTicks);
    group.network.push(...late);
    group.settle();
    return length;
  });
  assert.equal(copies, [2, 0, 0]);
});

test('P30: the backoff ends when a member has room in its log again', () => {
  const { group } = proposed(1);
  group.replicas[1].inputs.setBurdened(true);
  lose(group, 16 * retryTicks);
  group.replicas[1].inputs.setBurdened(false);
  assert.is.not(lose(group, retryTicks).length, 0);
});

test('P29: a vote for a later slot shows a loss, once', () => {
  const { group, accepts } = proposed(4);
  for (const slot of [1, 2, 3]) {
    group.deliver(accepts[slot]);
    group.settle();
    assert.equal(lose(group, 1), slot === 1 ? [[1, 0]] : []);
  }
});

test('P29: a link that is down gets nothing, and a new one gets every open slot at once', () => {
  const { group, inputs } = proposed(2);
  inputs.setLink(1, 0, 0);
  assert.equal(lose(group, 3 * retryTicks), []);
  inputs.setLink(1, 2, 100);
  assert.equal(lose(group, 3 * retryTicks).flat(), [1, 0, 1, 1]);
});

test('N11: an ACCEPT that found no room is sent at the next tick, and only that one', () => {
  const { group, inputs } = proposed(3);
  inputs.onUnsent(1, 1);
  assert.equal(lose(group, retryTicks - 1), [[1, 1]]);
});

test('a new leader waits for a recovered value as long as it may be in the link', () => {
  const { group, inputs } = proposed(1);
  inputs.setBurdened(true);
  group.act(0, (replica) => replica.transfer(1));
  group.replicas[1].inputs.setLink(0, 1, 100);
  group.settle((message) => message[M.M_KIND] !== M.FETCH_VOTE);
  assert.is(group.take(ofKind(M.FETCH_VOTE)).length, 1);
  assert.equal([lose(group, 100, M.FETCH_VOTE, 0), group.replicas[1].isLeader], [[], true]);
  assert.is(lose(group, retryTicks, M.FETCH_VOTE, 0).length, 1);
});

test('K13: a follower fetches a chosen value, and fetches it again, only after the backlog of the link', () => {
  const group = new CoreGroup(3);
  group.replicas[1].inputs.setLink(0, 1, 30);
  lose(group, 100);
  group.propose();
  group.settle(without(1));
  group.take();
  group.act(0, (replica) => replica.announceCommit());
  group.settle();
  assert.equal(lose(group, 140, M.FETCH, 0).flat(), [60 + STUCK_TICKS, 0, 2 * (60 + STUCK_TICKS), 0]);
});

test.run();
