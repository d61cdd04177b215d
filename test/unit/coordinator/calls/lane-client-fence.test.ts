/** A fence divides a lane's unanswered commands into those that the log has applied and those that it never will (S18). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FakeGroup } from './fake-group.ts';
import { appliedOnce, expected, openLane, poll, publish } from './lane-client-kit.ts';

const test = suite('lane client: fences');

test('commands that were applied before a fence are not taken back, even if their replies have not arrived', () => {
  const group = new FakeGroup();
  const lane = openLane(group);
  publish(lane, 0, 3);
  group.take();
  publish(lane, 3, 2);
  lane.fence();
  group.work();
  const replies = poll(lane);
  assert.ok(lane.isFenced);
  const takenBack: number[] = [];
  lane.endFence((offset) => takenBack.push(lane.words[offset >> 2]));
  assert.equal(takenBack, [3, 4]);
  group.work();
  assert.equal([...replies, ...poll(lane)], expected(0, 3));
  assert.ok(appliedOnce(group, 3));
});

test.run();
