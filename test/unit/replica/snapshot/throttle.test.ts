/** Tests the snapshot permit and the send rate that a worker's groups share. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SnapshotThrottle } from '../../../../src/replica/snapshot/throttle.ts';
import { SNAPSHOT_TURN_BYTES } from '../../../../src/rings/layout.ts';

const test = suite('replica/snapshot/throttle');

test('one group holds the permit at a time, may request it again, and is the only one that can release it', () => {
  const turn = new SnapshotThrottle(new Float64Array(1), 0);
  assert.ok(turn.take(3));
  assert.ok(turn.take(3));
  turn.release(4);
  assert.not(turn.take(4));
  turn.release(3);
  assert.ok(turn.take(4));
});

/** Workers of one process, with a clock of their own each. */
function workers(count: number) {
  const block = new SharedArrayBuffer(SNAPSHOT_TURN_BYTES);
  return Array.from({ length: count }, (_, worker) => {
    const clock = Float64Array.of(1);
    const begin = () => new SnapshotThrottle(clock, 0, undefined, { block, worker });
    return { clock, begin, turn: begin() };
  });
}

test('only one worker of a process holds the permit at a time', () => {
  const [one, other] = workers(2) as [ReturnType<typeof workers>[0], ReturnType<typeof workers>[0]];
  assert.ok(one.turn.take(3));
  assert.not(other.turn.take(3), 'the same group of another replica');
  other.turn.release(3);
  assert.not(other.turn.take(3));
  one.turn.release(3);
  assert.ok(other.turn.take(3));
  assert.not(one.turn.take(4));
});

test('all workers see a report that snapshots are behind, until it is no longer repeated', () => {
  const [one, other] = workers(2) as [ReturnType<typeof workers>[0], ReturnType<typeof workers>[0]];
  assert.not(other.turn.isBehind);
  one.turn.reportBehind();
  assert.equal([one.turn.isBehind, other.turn.isBehind], [true, true]);
  assert.not(other.begin().isBehind, 'a restarted worker ignores old reports');
  other.clock[0] = 100;
  assert.ok(other.turn.isBehind);
  other.clock[0] = 101;
  assert.not(other.turn.isBehind);
});

test('a low-priority request lets others go first, but not indefinitely', () => {
  const [leader, follower] = workers(2) as [ReturnType<typeof workers>[0], ReturnType<typeof workers>[0]];
  assert.not(leader.turn.take(1, true));
  leader.clock[0] = 40;
  assert.not(leader.turn.take(1, true));
  assert.ok(follower.turn.take(1));
  leader.clock[0] = 90;
  assert.not(leader.turn.take(1, true));
  follower.turn.release(1);
  assert.not(leader.turn.take(1, true), 'it waits anew');
  leader.clock[0] = 140;
  assert.ok(leader.turn.take(1, true));
});

test('the permit of a dead worker is released by its replacement, or taken over after a timeout', () => {
  const [one, other] = workers(2) as [ReturnType<typeof workers>[0], ReturnType<typeof workers>[0]];
  assert.ok(one.turn.take(1));
  const next = one.begin();
  assert.ok(other.turn.take(1));
  for (let ms = 1; ms < 30_000; ms += 5000) {
    one.clock[0] = ms;
    assert.not(next.take(1), 'it is used');
    other.turn.use();
  }
  next.take(1);
  one.clock[0] = 45_000;
  assert.ok(next.take(1), 'it is not');
  other.turn.release(1);
  assert.not(other.turn.take(1), 'what was taken over is not given back by the former holder');
});

test('unused send budget accumulates up to a limit', () => {
  const clock = new Float64Array(1);
  const turn = new SnapshotThrottle(clock, 1_000_000, 1000);
  assert.ok(turn.spend(100_000));
  assert.not(turn.spend(1));
  clock[0] = 50;
  assert.ok(turn.spend(50_000));
  assert.not(turn.spend(1));
  clock[0] = 1e6;
  assert.ok(turn.spend(100_000));
  assert.not(turn.spend(1));
  assert.is(turn.nowMs, 1e6);
  assert.ok(new SnapshotThrottle(clock, 1, 1000).spend(1000), 'a part at least');
});

test('a rate of 0 imposes no limit', () => {
  const turn = new SnapshotThrottle(new Float64Array(1), 0);
  for (let i = 0; i < 9; i++) assert.ok(turn.spend(1 << 20));
});

test('an overdue group does not wait for another worker, and leaves its permit alone', () => {
  const [one, other, third] = workers(3).map(({ turn }) => turn);
  assert.ok(one.take(0));
  assert.ok(other.takeOverdue(1));
  assert.not(other.takeOverdue(2), 'a worker still writes one snapshot at a time');
  other.release(1);
  assert.not(third.take(3));
});

test('groups that are always due take turns, and a group that stops asking loses its place', () => {
  const clock = new Float64Array([1]);
  const throttle = new SnapshotThrottle(clock, 0);
  const begunAt = [0, 0, 0, 0];
  const order: number[] = [];
  for (let round = 1; round <= 8; round++) {
    const granted = [0, 1, 2, 3].filter((group) => throttle.isNext(group, begunAt[group]) && throttle.take(group));
    order.push(...granted);
    begunAt[granted[0]] = round;
    // The others keep asking while the snapshot is written.
    for (const group of [0, 1, 2, 3]) throttle.isNext(group, begunAt[group]);
    throttle.release(granted[0]);
  }
  assert.equal(order, [0, 1, 2, 3, 0, 1, 2, 3]);
  assert.not(throttle.isNext(3, begunAt[3]));
  clock[0] += 1000;
  assert.ok(throttle.isNext(3, begunAt[3]));
});

test.run();
