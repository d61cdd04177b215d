/** One slot is followed from its proposal to its replies, under a clock that the test holds. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { StageTimer } from '../../../../src/replica/status/stage-timer.ts';
import { WORKER_WORDS } from '../../../../src/rings/layout.ts';
import { processMs, StageTimes } from '../../../../src/rings/stage-times.ts';

/** A group that leads; its slot 6 was proposed with record 9. */
function make() {
  const ms = Float64Array.of(1000);
  const times = new StageTimes(new SharedArrayBuffer(WORKER_WORDS * 4));
  const watch = new StageTimer({ ms, read: () => {} }, times);
  const group = {
    durable: 8,
    appliedWatermark: 6,
    isDurable: (sequence: number) => sequence <= group.durable,
    replica: { isLeader: true, commitWatermark: 6, state: { window: { nextSlot: 7 }, lastSequence: 9 } },
  };
  const driver = group as unknown as GroupDriver;
  const look = (isAnswered = false): void => watch.look(driver, isAnswered);
  const figures = (): number[] => [1, 2, 3, 4].map((stage) => times.sorted(stage)[0]);
  return { ms, times, watch, group, driver, look, figures };
}

const test = suite('replica/status/stage-timer');

test('each stage ends with what the next one waits for', () => {
  const { ms, times, watch, group, driver, look, figures } = make();
  watch.proposed(driver, []);
  ms[0] += 4;
  look(true);
  group.durable = 9;
  look();
  ms[0] += 2;
  group.replica.commitWatermark = 7;
  look();
  ms[0] += 3;
  group.appliedWatermark = 7;
  look();
  ms[0] += 1;
  assert.is(times.count, 0);
  look(true);
  assert.equal([times.count, ...figures()], [1, 4, 2, 3, 1]);
});

test('if a majority is faster than the local log, no wait for the log is counted', () => {
  const { ms, watch, group, driver, look, figures } = make();
  watch.proposed(driver, []);
  ms[0] += 5;
  Object.assign(group.replica, { commitWatermark: 7 });
  group.appliedWatermark = 7;
  look(true);
  assert.equal(figures(), [5, 0, 0, 0]);
});

test('the lane wait is measured if the lane reported a recent publish time', () => {
  const { ms, times, watch, group, driver, look } = make();
  const stamps = [processMs() - 5];
  const lanes = [{ reader: { askStamp: () => {}, takeStamp: () => stamps.shift() ?? -1 } }];
  Object.assign(group.replica, { commitWatermark: 7 });
  group.appliedWatermark = 7;
  const follow = (afterMs: number): number => {
    ms[0] += afterMs;
    watch.proposed(driver, lanes);
    look(true);
    return times.count;
  };
  watch.proposed(driver, []);
  look(true);
  assert.equal([follow(10), follow(1), follow(10), follow(10)], [1, 2, 2, 3]);
  const [known, ...others] = times.sorted(0);
  assert.ok((known ?? 0) >= 5);
  assert.is(others.length, 0);
});

test('samples are taken one at a time with a pause, and ignore other groups and a lost leadership', () => {
  const { ms, times, watch, group, driver, look } = make();
  watch.proposed(driver, []);
  watch.look({} as GroupDriver, true);
  group.replica.isLeader = false;
  look(true);
  Object.assign(group.replica, { isLeader: true, commitWatermark: 7 });
  group.appliedWatermark = 7;
  look(true);
  assert.is(times.count, 0);
  watch.proposed(driver, []);
  look(true);
  assert.is(times.count, 0, 'too early');
  ms[0] += 10;
  watch.proposed(driver, []);
  look(true);
  assert.is(times.count, 1);
});

test('a group that stops during a sample holds the timer for only a few seconds', () => {
  const { ms, times, watch, driver } = make();
  watch.proposed({ replica: { state: { window: { nextSlot: 1 }, lastSequence: 1 } } } as GroupDriver, []);
  ms[0] += 9999;
  watch.proposed(driver, []);
  watch.look(driver, true);
  ms[0] += 1;
  watch.proposed(driver, []);
  Object.assign(driver.replica, { commitWatermark: 7 });
  Object.assign(driver, { appliedWatermark: 7 });
  watch.look(driver, true);
  assert.is(times.count, 1);
});

test.run();
