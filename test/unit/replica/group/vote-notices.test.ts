/** What the real driver adds to vote notices: the guards, the lanes of lease reads, and the wake-ups. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { makeBallot } from '../../../../src/paxos/ballot.ts';
import * as M from '../../../../src/paxos/message.ts';
import { FAR_US } from '../../../../src/paxos/replica-state.ts';
import { NOTICE_PAUSE_MS } from '../../../../src/paxos/vote-notices.ts';
import { LeasePublisher } from '../../../../src/replica/requests/lease-publisher.ts';
import { loadLease, noteLeaseUse } from '../../../../src/rings/lane-lease.ts';
import { createLane } from '../../../../src/rings/lane-writer.ts';
import { LANE_READS_LEASE } from '../../../../src/rings/layout.ts';
import { batchOf, DriverKit } from '../../../support/driver-kit.ts';

/** A leader that holds its lease and has applied one slot. Its followers are far away. */
function leader() {
  const kit = new DriverKit(0, 3);
  const { driver, transport } = kit;
  const lane = new Int32Array(createLane(1 << 12, LANE_READS_LEASE, 1));
  Object.assign(transport, { roundTripUs: () => FAR_US });
  driver.finishRecovery(0);
  new LeasePublisher(driver).add(lane);
  kit.lead();
  const ballot = driver.replica.state.promisedBallot;
  const aux2 = M.REPLY_STAMP * (kit.nowMs + 1);
  kit.receive(M.HEARTBEAT_REPLY, { from: 1, ballot, aux: driver.beginReadRound(), aux2 });
  const vote = (from: number): void =>
    kit.receive(M.ACCEPTED, { from, ballot, aux: driver.replica.state.window.nextSlot });
  kit.propose(batchOf('first'));
  kit.flush();
  vote(2);
  driver.applyChosen(1);
  const forward = (): void => kit.receive(M.FORWARD, { from: 1, ballot, commit: 0 });
  /** Proposes a command of member 1, and returns the members that get a notice. */
  const write = (): number[] => {
    forward();
    kit.propose(batchOf('next'));
    transport.take();
    kit.flush();
    return transport.take().map(({ to }) => to);
  };
  const report = (from: number, crc: number): void => kit.receive(M.HEARTBEAT_REPLY, { from, ballot, slot: 1, crc });
  return { kit, driver, transport, lane, vote, forward, write, report };
}

const test = suite('replica/group: vote notices');

test('S29, W5: the calling threads see the raised read index before the notice leaves', () => {
  const { kit, transport, lane, forward } = leader();
  forward();
  const slot = kit.propose(batchOf('next'));
  const lease = new Float64Array(2);
  const indexes: number[] = [];
  transport.publish = () => void indexes.push(loadLease(lane, lease) ? lease[1] : -1);
  kit.flush();
  assert.equal(indexes, [slot + 1, slot + 1]);
});

test('P25: a lease read on a calling thread stops notices for a second, counted from the next tick', () => {
  const { kit, driver, lane, write } = leader();
  assert.equal(write(), [1, 2]);
  noteLeaseUse(lane);
  assert.equal(write(), []);
  noteLeaseUse(lane);
  driver.onTick();
  kit.nowMs += NOTICE_PAUSE_MS;
  assert.equal(write(), [1, 2]);
});

test('P27: a leader in doubt sends no notice, and later none to the member that was outvoted', () => {
  const { kit, write, report } = leader();
  report(2, kit.applier.digest ^ 1);
  assert.equal(write(), []);
  report(1, kit.applier.digest);
  assert.equal(write(), [1]);
});

test('P27: a member with another log gets no notice', () => {
  const { kit, write } = leader();
  kit.receive(M.HISTORY, { from: 2, aux: M.HISTORY_DIFFERS });
  assert.equal(write(), [1]);
});

test("L8: a follower ignores a notice that shows it that the leader's replies differ", () => {
  for (const differs of [0, 1]) {
    const kit = new DriverKit(0, 3);
    const ballot = makeBallot(3, 2);
    kit.driver.finishRecovery(0);
    for (const slot of [0, 1]) kit.receive(M.ACCEPT, { from: 1, ballot, slot, commit: slot }, batchOf('a'));
    kit.flush();
    kit.driver.applyChosen(1);
    const digest = { slot: 1, crc: kit.applier.digest ^ differs };
    kit.receive(M.HEARTBEAT, { from: 1, ballot, aux: M.NO_ROUND, commit: 1, length: 1, ...digest });
    assert.is(kit.driver.replica.commitWatermark, 2 - differs);
  }
});

test('a follower that waits for a notice is woken by the ACCEPT, although the other one votes faster', () => {
  const { kit, transport, vote, forward } = leader();
  const waits: unknown[] = [];
  transport.publish = (mayWait?: boolean) => void waits.push(mayWait);
  for (const isForwarded of [false, true]) {
    if (isForwarded) forward();
    waits.length = 0;
    kit.propose(batchOf('next'));
    assert.equal(waits, [!isForwarded, false]);
    kit.flush();
    vote(2);
  }
});

test.run();
