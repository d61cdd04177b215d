/** Tests when a log counts as full, slow or failed, and where its leaderships are transferred. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HEARTBEAT_TICKS, SLOW_LOG_PAUSE_TICKS, SLOW_LOG_TICKS } from '../../../../src/base/limits.ts';
import { STALLED_TICKS, WalHealthMonitor } from '../../../../src/replica/status/wal-health.ts';
import type { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import { LOG_FAILED, LOG_FULL, LOG_HEALTHY, LOG_SLOW } from '../../../../src/rings/layout.ts';
import type { Wal } from '../../../../src/storage/wal/wal.ts';

const test = suite('replica/status/wal-health');

/** Two groups on one log; the first is led here. */
function make() {
  const device = { errno: 0, error: () => device.errno };
  const log = { device, isFull: false, appendedPosition: 100, durablePosition: 100 };
  const groups = [true, false].map((isLeader) => {
    const state = { configuration: { self: 0 }, isBurdened: false, isQuiesced: false, window: { nextSlot: 10 } };
    const inputs = { setBurdened: (isBurdened: boolean) => Object.assign(state, { isBurdened }) };
    const replica = { isLeader, preferredLeader: { successor: 2 }, commitWatermark: 10, state, inputs };
    const transfers: number[] = [];
    return { isRunning: true, transfers, driver: { replica, transfer: (to: number) => transfers.push(to) } };
  });
  const states: number[] = [];
  const flushes: string[] = [];
  const watch = new WalHealthMonitor(log as unknown as Wal, groups as unknown as GroupRunner[], {
    onState: (state) => states.push(state),
    onFlushStart: () => flushes.push('start'),
    onFlush: () => flushes.push('end'),
  });
  const ticks = (count: number): void => {
    for (let n = 0; n < count; n++) watch.tick();
  };
  const [led, followed] = groups as [(typeof groups)[0], (typeof groups)[0]];
  return { log, led, followed, states, flushes, watch, ticks };
}

test('a full log marks every group as unfit and transfers its leaderships, until there is space', () => {
  const { log, led, followed, states, watch, ticks } = make();
  ticks(5);
  assert.equal([states, led.transfers], [[], []]);
  log.isFull = true;
  ticks(1);
  assert.equal([watch.state, led.transfers], [LOG_FULL, []], 'the burdens of others must be heard first');
  ticks(4 * HEARTBEAT_TICKS);
  assert.equal([led.transfers, followed.transfers], [[2], []]);
  assert.ok(led.driver.replica.state.isBurdened && followed.driver.replica.state.isBurdened);
  ticks(SLOW_LOG_TICKS - 1);
  assert.is(led.transfers.length, 1, 'not asked every tick');
  ticks(1);
  assert.is(led.transfers.length, 2, 'a lost TRANSFER is repeated');
  log.isFull = false;
  ticks(1);
  assert.equal(states, [LOG_FULL, LOG_HEALTHY]);
  assert.not(led.driver.replica.state.isBurdened);
});

test('a worker that stalls repeatedly transfers its leaderships, even with a healthy log', () => {
  const { led, states, watch, ticks } = make();
  ticks(1);
  watch.paused();
  ticks(SLOW_LOG_PAUSE_TICKS + 1);
  for (let pause = 0; pause < 2; pause++) watch.paused();
  ticks(SLOW_LOG_TICKS);
  assert.equal([led.transfers, led.driver.replica.state.isBurdened], [[], false], 'that may be chance');
  watch.paused();
  ticks(4 * HEARTBEAT_TICKS + 1);
  assert.equal([led.transfers, states], [[2], []]);
  led.driver.replica.isLeader = false;
  ticks(SLOW_LOG_PAUSE_TICKS);
  assert.not(led.driver.replica.state.isBurdened);
});

test('a quiesced group keeps its leader until it wakes, unless the log rejects writes', () => {
  const { log, led, watch, ticks } = make();
  const { state } = led.driver.replica;
  state.isQuiesced = true;
  for (let pause = 0; pause < 3; pause++) watch.paused();
  ticks(3 * SLOW_LOG_TICKS);
  assert.equal([led.transfers, state.isBurdened], [[], true]);
  state.isQuiesced = false;
  ticks(SLOW_LOG_TICKS);
  assert.equal(led.transfers, [2]);
  state.isQuiesced = true;
  log.isFull = true;
  ticks(SLOW_LOG_TICKS);
  assert.equal(led.transfers, [2, 2]);
});

test('no transfer happens if no other member is fit, or if the group has stopped', () => {
  const { log, led, ticks } = make();
  log.isFull = true;
  led.driver.replica.preferredLeader.successor = -1;
  ticks(SLOW_LOG_TICKS + 1);
  led.driver.replica.preferredLeader.successor = 2;
  led.isRunning = false;
  ticks(SLOW_LOG_TICKS + 1);
  assert.equal(led.transfers, []);
});

test('a slow flush alone causes no transfer, because the others may be equally slow', () => {
  const { log, led, states, ticks } = make();
  log.appendedPosition = 200;
  ticks(4 * SLOW_LOG_TICKS);
  assert.equal([states, led.transfers], [[], []]);
});

test('a serial log is slow only if a single one of its writes is outrun', () => {
  const { log, led, states, ticks } = make();
  Object.assign(log.device, { isSerial: true });
  log.appendedPosition = 300;
  ticks(SLOW_LOG_TICKS);
  log.durablePosition = 200;
  led.driver.replica.state.window.nextSlot = 12;
  led.driver.replica.commitWatermark = 11;
  ticks(2 * SLOW_LOG_TICKS);
  assert.equal(states, []);
  led.driver.replica.commitWatermark = 13;
  ticks(1);
  assert.equal(states, [LOG_SLOW]);
});

test('a flush is timed from its submission until it is durable, once per tick at most', () => {
  const { log, flushes, watch, ticks } = make();
  watch.beforeSubmit();
  assert.equal(flushes, [], 'nothing was appended');
  log.appendedPosition = 200;
  watch.beforeSubmit();
  Object.assign(log, { appendedPosition: 300, durablePosition: 150 });
  watch.onDurable();
  assert.equal(flushes, ['start']);
  log.durablePosition = 200;
  watch.onDurable();
  watch.beforeSubmit();
  assert.equal(flushes, ['start', 'end']);
  ticks(1);
  watch.beforeSubmit();
  assert.equal(flushes, ['start', 'end', 'start']);
});

test('a leader whose log lags the others for too long is marked slow, and stays so for a while', () => {
  const { log, led, states, ticks } = make();
  log.appendedPosition = 200;
  ticks(1);
  led.driver.replica.commitWatermark = 11;
  ticks(SLOW_LOG_TICKS - 1);
  assert.equal(states, []);
  ticks(2);
  assert.equal(states, [LOG_SLOW]);
  ticks(4 * HEARTBEAT_TICKS);
  assert.equal(led.transfers, [2]);
  led.driver.replica.isLeader = false;
  log.durablePosition = 200;
  ticks(SLOW_LOG_PAUSE_TICKS - 2);
  assert.equal(states, [LOG_SLOW]);
  ticks(3);
  assert.equal(states, [LOG_SLOW, LOG_HEALTHY]);
});

test('slots proposed before the sample, and groups that only follow, do not mark a log as slow', () => {
  const { log, led, followed, states, ticks } = make();
  log.appendedPosition = 200;
  followed.driver.replica.commitWatermark = 50;
  ticks(3 * SLOW_LOG_TICKS);
  assert.is(led.driver.replica.commitWatermark, led.driver.replica.state.window.nextSlot);
  assert.equal(states, []);
});

test('a failed log transfers its leaderships at once', () => {
  const { log, led, states, watch, ticks } = make();
  log.device.errno = 5;
  watch.fail();
  assert.equal([states, led.transfers], [[LOG_FAILED], [2]]);
  ticks(3);
  assert.equal(states, [LOG_FAILED], 'for good');
});

test('a stalled write makes the log of a follower slow until it completes', () => {
  const { log, led, states, ticks } = make();
  led.driver.replica.isLeader = false;
  log.appendedPosition += 1;
  ticks(STALLED_TICKS);
  assert.equal(states, []);
  ticks(1);
  assert.equal(states, [LOG_SLOW]);
  log.durablePosition += 1;
  ticks(1);
  assert.equal(states, [LOG_SLOW, LOG_HEALTHY]);
});

test('only a small write shows that the disk has become slow, because a large one may be limited by its bandwidth', () => {
  const { log, watch, ticks } = make();
  const write = (bytes: number, duration: number): number[] => {
    log.appendedPosition += bytes;
    ticks(duration + 1);
    log.durablePosition = log.appendedPosition;
    ticks(1);
    return [watch.flushTicks, watch.smallFlushTicks];
  };
  assert.equal(write(1 << 20, 30), [30, 0]);
  assert.equal(write(4096, 20), [20, 20]);
  assert.equal(write(1 << 20, 5), [5, 5]);
});

test.run();
