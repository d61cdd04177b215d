/** What a node's application threads see of the lease at the moment when each frame leaves the real driver (W5). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ACCEPTED, HEARTBEAT_REPLY, REPLY_STAMP } from '../../../../src/paxos/message.ts';
import { LeasePublisher } from '../../../../src/replica/requests/lease-publisher.ts';
import { loadLease, publishLease } from '../../../../src/rings/lane-lease.ts';
import { createLane } from '../../../../src/rings/lane-writer.ts';
import { LANE_READS_LEASE } from '../../../../src/rings/layout.ts';
import { LEASE } from '../../../support/core.ts';
import { batchOf, DriverKit } from '../../../support/driver-kit.ts';

const newLane = (): Int32Array => new Int32Array(createLane(1 << 12, LANE_READS_LEASE, 1));

function shown(lane: Int32Array): number[] | undefined {
  const lease = new Float64Array(2);
  return loadLease(lane, lease) ? [...lease] : undefined;
}

function leased() {
  const kit = new DriverKit(0, 3);
  const { driver, transport } = kit;
  const lane = newLane();
  driver.finishRecovery(0);
  const publisher = new LeasePublisher(driver);
  publisher.add(lane);
  kit.lead();
  assert.is(shown(lane), undefined, 'no member has granted the lease yet');
  const ballot = driver.replica.state.promisedBallot;
  kit.receive(HEARTBEAT_REPLY, { from: 1, ballot, aux: driver.beginReadRound(), aux2: REPLY_STAMP * (kit.nowMs + 1) });
  const atSend: (number[] | undefined)[] = [];
  transport.publish = () => void atSend.push(shown(lane));
  return { kit, driver, ballot, lane, publisher, atSend, end: kit.nowMs + LEASE.leaseMs };
}

const test = suite('replica/requests/lease-publisher');

test('W5: the read index covers a slot as soon as it is chosen, before it is applied or announced', () => {
  const { kit, driver, ballot, lane, end } = leased();
  const slot = kit.propose(batchOf('a'));
  kit.flush();
  assert.equal(shown(lane), [end, slot]);
  kit.receive(ACCEPTED, { from: 1, ballot, slot, aux: slot + 1 });
  assert.equal([driver.replica.commitWatermark, driver.appliedWatermark], [slot + 1, 0]);
  assert.equal(shown(lane), [end, slot + 1]);
});

test('W5: the lease is withdrawn before a transfer is sent', () => {
  const { driver, lane, atSend } = leased();
  assert.ok(shown(lane));
  driver.transfer(1);
  assert.equal(atSend, [undefined]);
});

test('W5: a lane shows no lease after its removal, or after a new worker has adopted it', () => {
  const [removed, adopted] = [leased(), leased()];
  removed.publisher.remove(removed.lane);
  removed.driver.onTick();
  new LeasePublisher(new DriverKit(0, 3).driver).add(adopted.lane);
  assert.equal([shown(removed.lane), shown(adopted.lane)], [undefined, undefined]);
});

test('a lease that has become shorter is hidden until it has passed its earlier end', () => {
  const lane = newLane();
  const after = (end: number, index: number): number[] | undefined => {
    publishLease(lane, Float64Array.of(end, index));
    return shown(lane);
  };
  assert.equal([after(200, 5), after(150, 6), after(2 ** 33, 7)], [[200, 5], undefined, [2 ** 33, 7]]);
});

test.run();
