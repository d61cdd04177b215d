/** A follower's side of read grants: when it asks, how long a grant counts, and what ends it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { UNUSED_MS } from '../../../src/paxos/grant-holder.ts';
import * as M from '../../../src/paxos/message.ts';
import { READ_BY_LEASE } from '../../../src/paxos/read-index.ts';
import type { Replica } from '../../../src/paxos/replica.ts';
import { stateOf, TIMING } from '../../support/core.ts';
import { ofKind, without } from '../../support/core-group.ts';
import { GRANTS, GrantGroup, TICK_MS } from '../../support/grant-group.ts';
import { NoticeGroup } from '../../support/notice-group.ts';

const { leaseMs } = GRANTS;
const test = suite('paxos/grant-holder');

test('O1: a grant is asked for by a get, renewed without a gap while it is used, and then returned', () => {
  const group = new GrantGroup();
  group.act(1, (replica) => replica.requestReadIndex(READ_BY_LEASE));
  group.settle();
  assert.is(group.holders, 0);
  group.grantTo(1);
  for (let ms = TICK_MS; ms < UNUSED_MS; ms += TICK_MS) {
    group.run(TICK_MS);
    assert.ok(group.holds(1));
  }
  group.run(TICK_MS);
  assert.equal([group.holds(1), group.holders], [false, 0]);
});

test('O1, O4: a member that becomes unfit returns its grant, and asks for no other', () => {
  const changes: Record<string, (replica: Replica) => unknown> = {
    burdened: ({ inputs }) => inputs.setBurdened(true),
    restoring: ({ inputs }) => inputs.beginRestore(),
    unverified: (replica) => stateOf(replica).onVotingEvent('copy'),
    relayed: (replica) => Object.assign(stateOf(replica), { relay: 2 }),
    'a new ballot': (replica) => stateOf(replica).promisedBallot++,
  };
  for (const [name, change] of Object.entries(changes)) {
    const group = new GrantGroup().grantTo(1);
    change(group.replicas[1]);
    assert.not.ok(group.holds(1), name);
    group.tick(1);
    group.ask(1);
    const requests = group.take(ofKind(M.READ_INDEX));
    assert.equal(
      requests.map((one) => one[M.READ_INDEX_GRANT]),
      [M.GRANT_RETURN, 0],
      name,
    );
  }
});

test('O1: a member whose clock does not count suspension asks for no grant', () => {
  const terms = { ...GRANTS };
  const group = new GrantGroup(3, terms);
  terms.countsSuspend = false;
  group.ask(1);
  assert.is(group.network[0][M.READ_INDEX_GRANT], 0);
});

/** Member 1 asks for a grant. Returns the response, which has not been delivered. */
function delayedGrant(group: GrantGroup): Float64Array {
  group.ask(1);
  group.settle(ofKind(M.READ_INDEX));
  return group.take(ofKind(M.READ_INDEX_REPLY))[0];
}

test('O2: a late grant counts neither from its arrival nor from a later request', () => {
  for (const asksAgain of [false, true]) {
    const group = new GrantGroup();
    const reply = delayedGrant(group);
    if (asksAgain) group.run(leaseMs, [1], without(1));
    else group.pass(leaseMs);
    group.deliver(reply);
    assert.not.ok(group.holds(1));
  }
});

test('X11, O3: the floor covers the open slots, and only an unbroken renewal keeps it', () => {
  const group = new GrantGroup();
  const { grant } = group.replicas[1];
  const renew = (delayMs: number): number[] => {
    group.pass(leaseMs / 2);
    group.act(0, (leader) => leader.beginReadRound());
    group.settle();
    const end = group.propose() + 1;
    const reply = delayedGrant(group);
    group.pass(delayMs);
    group.deliver(reply);
    assert.ok(group.holds(1));
    return [end, grant.floor];
  };
  assert.equal([renew(0), renew(0), renew(leaseMs / 2)].flat(), [1, 1, 2, 1, 3, 3]);
});

test('O4: a recall and a vote for a stop-sign end the grant, and one that is still on its way', () => {
  const ends = [(leader: Replica) => leader.transfer(2), (leader: Replica) => void leader.epochs.proposeStop(8, 1)];
  for (const end of ends) {
    const group = new GrantGroup().grantTo(1);
    const reply = delayedGrant(group);
    group.act(0, end);
    group.settle((one) => one[M.M_TO] === 1);
    assert.not.ok(group.holds(1));
    group.deliver(reply);
    assert.not.ok(group.holds(1));
  }
});

test('O4: a returned grant does not count again when the member next asks', () => {
  const group = new GrantGroup().grantTo(1);
  group.replicas[1].grant.setUsed(false);
  group.tick(1);
  group.ask(1);
  assert.not.ok(group.holds(1));
});

test('O5: a member whose readers are gone returns its grant, takes no late one, and delays no write', () => {
  const group = new GrantGroup().grantTo(1);
  const reply = delayedGrant(group);
  group.act(1, ({ grant }) => grant.release());
  group.settle();
  assert.is(group.holders, 0);
  group.deliver(reply);
  group.run(leaseMs / 2);
  assert.equal([group.holds(1), group.timeWrite([], without(1))], [false, 0]);
  assert.ok(group.grantTo(1).holds(1), 'the old shard opens again');
});

test('a commit notice asks for no lease, but recalls no grant', () => {
  const group = new GrantGroup().grantTo(1);
  const slot = group.propose();
  group.settle();
  group.act(0, (leader) => leader.announceCommit());
  group.settle();
  assert.equal([group.replicas[1].commitWatermark, group.holds(1), group.holders], [slot + 1, true, 0b10]);
});

test('O6: of overlapping requests only one asks for a grant, which counts from its own sending', () => {
  const group = new NoticeGroup();
  group.tick(1);
  const askedMs = group.clocks[1];
  const requests = [1, 2, 3].flatMap(() => {
    group.ask(1);
    group.clocks[1] += 10;
    return group.take();
  });
  assert.equal(
    requests.map((one) => one[M.READ_INDEX_GRANT]),
    [M.GRANT_ASK, 0, 0],
  );
  group.deliver(requests[0]);
  const [reply] = group.take();
  group.deliver(reply);
  assert.is(group.replicas[1].grant.endMs, askedMs + reply[M.READ_INDEX_GRANT_MS]);
  assert.ok(group.holds(1));
  group.ask(1);
  assert.is(group.take()[0][M.READ_INDEX_GRANT], M.GRANT_ASK);
});

test('O6: a request for a grant that was lost is repeated', () => {
  const group = new NoticeGroup();
  group.tick(1);
  group.ask(1);
  group.take();
  group.run(TIMING.retryTicks * TICK_MS, [1]);
  assert.ok(group.holds(1));
});

test.run();
