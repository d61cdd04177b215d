/** When the next snapshot is due. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SNAPSHOT_LOG_BYTES_DEFAULT } from '../../../../src/base/limits.ts';
import { Prng } from '../../../../src/base/prng.ts';
import {
  BUSY_MS,
  busyInterval,
  coldIntervalMs,
  durableInterval,
  SnapshotSchedule,
} from '../../../../src/replica/snapshot/schedule.ts';

const BYTES = 1000;
const MS = 60_000;

const make = (self = 0, seed = 1, options = {}): SnapshotSchedule =>
  new SnapshotSchedule({ everyBytes: BYTES, everyMs: MS, self, prng: new Prng(seed), ...options });

/** Returns the number of log bytes at which the snapshot becomes due. */
function dueBytes(schedule: SnapshotSchedule, isLeader = false): number {
  for (let position = 0; ; position++) if (schedule.isDue(0, position, 0, isLeader)) return position;
}

const test = suite('replica/snapshot/schedule');

test('a snapshot is due after the byte limit or the time limit, whichever comes first', () => {
  const schedule = make();
  assert.not(schedule.isDue(0, BYTES - 1, 0, false));
  assert.ok(schedule.isDue(0, BYTES * 1.1, 0, false));
  assert.not(schedule.isDue(0, 0, MS - 1, false));
  assert.ok(schedule.isDue(0, 0, MS * 1.1, false));
  schedule.begun(BYTES, MS);
  assert.not(schedule.isDue(0, BYTES + 1, MS + 1, false));
});

test('a busy log puts a snapshot off until the busy interval or BUSY_MS, and asks for that interval once', () => {
  let asked = 0;
  const schedule = make(0, 1, { busyInterval: () => ++asked * 4 * BYTES });
  assert.ok(dueBytes(schedule) >= 4 * BYTES && schedule.isDue(0, 4.4 * BYTES, 0, false));
  schedule.begun(5 * BYTES, 0);
  assert.not(schedule.isDue(0, 10 * BYTES, BUSY_MS - 1, false));
  assert.ok(schedule.isDue(0, 10 * BYTES, 1.1 * BUSY_MS, false));
  assert.equal([asked, schedule.overdueBytes(10 * BYTES)], [2, 0]);
});

test("the bytes that machines write count instead of the log's growth if they are more", () => {
  let written = BYTES - 1;
  const schedule = make(0, 1, { writtenBytes: () => written });
  assert.not(schedule.isDue(0, BYTES - 1, 0, false), 'they are not added up');
  written = 1.1 * BYTES;
  assert.ok(schedule.isDue(0, 1, 0, false));
  schedule.begun(1, 0);
  assert.not(schedule.isDue(0, 2, 0, false));
});

test('the busy interval follows the state, but not beyond 1 GiB, on a tight disk, or against a lowered setting', () => {
  const of = (state: number, free: number, every = SNAPSHOT_LOG_BYTES_DEFAULT) =>
    busyInterval(every, state, () => free);
  assert.equal([of(1e8, 1e12), of(1e9, 1e12), of(1e8, 64e6), of(1e8, 1e12, 1e8)], [8e8, 2 ** 30, 1e6, 0]);
});

test('the interval is at least the size of the last snapshots, unless it is off', () => {
  assert.equal([durableInterval(100, 30), durableInterval(100, 700), durableInterval(0, 700)], [100, 700, 0]);
});

test('a due snapshot stays due when the interval grows, and the next one uses the new interval', () => {
  const schedule = make();
  const due = dueBytes(schedule);
  schedule.everyBytes = 10 * BYTES;
  assert.ok(schedule.isDue(0, due, 0, false));
  schedule.begun(due, 0);
  assert.not(schedule.isDue(0, due + 9 * BYTES, 0, false));
  assert.ok(schedule.isDue(0, due + 11 * BYTES, 0, false));
});

test('followers go first, and each member has its own varying offset', () => {
  for (let seed = 0; seed < 50; seed++) {
    const follower = dueBytes(make(0, seed));
    assert.ok(follower >= BYTES && follower <= BYTES * 1.1);
    assert.ok(dueBytes(make(0, seed), true) > BYTES * 1.2, 'a leader comes later');
    assert.ok(dueBytes(make(2, seed)) > dueBytes(make(1, seed)));
  }
  const moments = new Set(Array.from({ length: 20 }, (_, seed) => dueBytes(make(0, seed))));
  assert.ok(moments.size > 10);
});

test('waiting for the permit makes the next snapshot due that much earlier, by at most one interval', () => {
  for (const [waited, due] of [
    [300, 1100],
    [5000, 5100],
  ] as const) {
    const schedule = make(0, 1, { everyMs: 0 });
    assert.ok(schedule.isDue(0, 1100, 0, false));
    assert.ok(schedule.isDue(0, 1100 + waited, 0, false));
    schedule.begun(1100 + waited, 0);
    assert.not(schedule.isDue(0, due + BYTES - 1, 0, false));
    assert.ok(schedule.isDue(0, due + BYTES * 1.1, 0, false));
  }
});

test('after a start, all retained log counts toward the byte limit', () => {
  assert.not(make().isDue(900, 1800, 0, false));
  assert.ok(make().isDue(900, 900 + BYTES * 1.1, 0, false));
});

test('either trigger can be turned off', () => {
  assert.not(make(0, 1, { everyBytes: 0 }).isDue(0, 2 ** 50, 0, false));
  const schedule = make(0, 1, { everyMs: 0 });
  schedule.isDue(0, 0, 0, false);
  assert.not(schedule.isDue(0, 0, 2 ** 50, false));
});

test('a failed snapshot is retried with growing delays, regardless of the log', () => {
  const schedule = make();
  schedule.begun(0, 0);
  schedule.failed(1, 0);
  assert.not(schedule.isDue(0, BYTES * 10, 1999, false));
  assert.ok(schedule.isDue(0, 0, 2000, false));
  schedule.failed(4, 0);
  assert.not(schedule.isDue(0, 0, 15_999, false));
  assert.ok(schedule.isDue(0, 0, 16_000, false));
  schedule.failed(60, 0);
  assert.ok(schedule.isDue(0, 0, 300_000, false));
});

test('a state beyond memory lengthens the time between snapshots, unless that was set below its default', () => {
  assert.is(Math.round(coldIntervalMs(3_600_000, 2 ** 33)), 8_192_000);
  assert.is(coldIntervalMs(10_000, 2 ** 33), 0);
});

test.run();
