/** Tests that segments are removed only after the rewritten hard state is durable. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { WalTruncator } from '../../../../src/replica/worker/wal-truncator.ts';
import type { Wal } from '../../../../src/storage/wal/wal.ts';

interface Group {
  replica: { state: { truncationPoint: number; isRejoining: boolean; voting?: string; leaderHint?: number } };
  durableSequence: number;
  marks: number;
  oldest: number;
  canMark: boolean;
  oldestNeeded(): number;
  mark(): number;
  isDurable(sequence: number): boolean;
}

function group(oldest: number): Group {
  return {
    replica: { state: { truncationPoint: 0, isRejoining: false } },
    durableSequence: 0,
    marks: 0,
    oldest,
    canMark: true,
    oldestNeeded() {
      return this.oldest;
    },
    mark() {
      this.marks += 1;
      return this.marks;
    },
    isDurable(sequence) {
      return sequence <= this.durableSequence;
    },
  };
}

function make(...groups: Group[]) {
  const retired: number[] = [];
  const announced: number[][] = [];
  const active: number[] = [];
  const log = {
    appendedPosition: 10 * LOG_SEGMENT_BYTES,
    firstPosition: 0,
    announceStart: (position: number) => announced.push([position, ...groups.map(({ marks }) => marks)]),
    retire: (position: number) => retired.push(position),
  };
  const drivers = groups.map((one, groupId) => Object.assign(one, { groupId })) as unknown as GroupDriver[];
  const truncator = new WalTruncator(log as unknown as Wal, drivers, (id) => active.push(id));
  const work = (): number => truncator.work(drivers.map((driver) => ({ driver })));
  return { retired, announced, active, truncator, work };
}

const test = suite('replica/worker/wal-truncator');

test('S14: the hard state of every group is rewritten and durable before a segment is removed', () => {
  const groups = [group(3 * LOG_SEGMENT_BYTES), group(5 * LOG_SEGMENT_BYTES)] as const;
  const { retired, announced, active, work } = make(...groups);
  assert.is(work(), 0, 'nothing moved');
  groups[0].replica.state.truncationPoint = 7;
  assert.is(work(), 1);
  assert.equal(
    groups.map(({ marks }) => marks),
    [1, 1],
  );
  assert.equal(announced, [[3 * LOG_SEGMENT_BYTES, 1, 1]], 'the start follows the last mark');
  assert.equal(active, [0, 1], 'somebody has to see that it becomes durable');
  groups[1].durableSequence = 1;
  assert.is(work(), 0);
  assert.equal(retired, []);
  groups[0].durableSequence = 1;
  work();
  assert.equal(retired, [3 * LOG_SEGMENT_BYTES], 'the group that needs most decides');
  assert.is(work(), 0);
});

test('nothing is written unless a whole segment can be removed', () => {
  const only = group(LOG_SEGMENT_BYTES - 1);
  const { retired, work } = make(only);
  only.replica.state.truncationPoint = 7;
  work();
  assert.equal([only.marks, retired, work()], [0, [], 0]);
});

test('S12: a rejoining group does not prevent truncation', () => {
  const only = group(3 * LOG_SEGMENT_BYTES);
  const { work } = make(only);
  only.replica.state.truncationPoint = 7;
  only.replica.state.isRejoining = true;
  assert.is(work(), 1);
});

test('truncation is postponed if a marker does not fit in the log', () => {
  const groups = [group(3 * LOG_SEGMENT_BYTES), group(3 * LOG_SEGMENT_BYTES)] as const;
  const { work } = make(...groups);
  groups[1].canMark = false;
  groups[0].replica.state.truncationPoint = 7;
  assert.is(work(), 0);
  assert.is(groups[0].marks, 0);
  groups[1].canMark = true;
  assert.is(work(), 1);
});

test('a group that stopped in the middle of a step blocks truncation, even one that was already planned', () => {
  const groups = [group(3 * LOG_SEGMENT_BYTES), group(5 * LOG_SEGMENT_BYTES)] as const;
  const { retired, truncator, work } = make(...groups);
  groups[0].replica.state.truncationPoint = 7;
  work();
  truncator.stop(groups[1] as unknown as GroupDriver, false);
  groups[0].durableSequence = 9;
  groups[0].replica.state.truncationPoint = 8;
  for (let turn = 0; turn < 5; turn++) work();
  assert.equal(retired, []);
  truncator.stop(groups[0] as unknown as GroupDriver, false);
  assert.is(work(), 0, 'nobody is left');
});

test('a truncation point that advances while markers are being written counts, even if its group has quiesced', () => {
  const only = group(3 * LOG_SEGMENT_BYTES);
  const { truncator, work } = make(only);
  for (const point of [7, 8]) {
    only.replica.state.truncationPoint = point;
    work();
  }
  only.durableSequence = 1;
  for (let turn = 0; turn < 2; turn++) truncator.work([]);
  assert.is(only.marks, 2);
});

test('a change in one group does not cause a scan of thousands of groups', () => {
  const groups = Array.from({ length: 2048 }, () => group(0));
  const { truncator, work } = make(...groups);
  let plans = 0;
  for (const { replica } of groups.slice(0, 80)) {
    replica.state.truncationPoint = 7;
    plans += work();
    truncator.tick();
  }
  assert.is(plans, 10);
});

test('a damaged log is kept for a forced recovery until one of its groups has a leader', () => {
  const groups = [group(3 * LOG_SEGMENT_BYTES), group(5 * LOG_SEGMENT_BYTES)];
  for (const { replica } of groups)
    Object.assign(replica.state, { truncationPoint: 7, voting: 'lost', leaderHint: -1 });
  const { announced, truncator, work } = make(...groups);
  assert.equal([work(), announced], [0, []]);
  groups[1].replica.state.leaderHint = 2;
  truncator.tick();
  work();
  assert.equal(announced, [[3 * LOG_SEGMENT_BYTES, 1, 1]]);
});

test.run();
