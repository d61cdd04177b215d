/** How much is asked for at once, and for how long an answer is awaited. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PEER_RING_BYTES } from '../../../src/base/limits.ts';
import { FETCH_SLOTS_MAX, FETCH_SLOTS_PER_TICK, FetchWindow, STUCK_TICKS } from '../../../src/paxos/fetch-window.ts';

const test = suite('paxos/fetch-window');

test('the window doubles with each round trip, up to a limit', () => {
  const pace = new FetchWindow();
  assert.is(pace.window, FETCH_SLOTS_MAX);
  pace.progress(pace.window);
  assert.is(pace.window, 2 * FETCH_SLOTS_MAX);
  for (let n = 0; n < 20; n++) pace.progress(pace.window);
  assert.is(pace.window, FETCH_SLOTS_PER_TICK, 'near by');
  pace.answered(20);
  for (let n = 0; n < 20; n++) pace.progress(pace.window);
  assert.is(pace.window, 21 * FETCH_SLOTS_PER_TICK, 'far away');
});

test('after a loss the window restarts, and grows slowly from half of its previous size', () => {
  const pace = new FetchWindow();
  pace.answered(60);
  while (pace.window < 1024) pace.progress(pace.window);
  pace.lost();
  assert.is(pace.window, FETCH_SLOTS_MAX);
  while (pace.window < 512) pace.progress(pace.window);
  pace.progress(512);
  assert.is(pace.window, 512 + 64);
});

test('large values are requested one at a time, up to half the capacity of a ring', () => {
  const pace = new FetchWindow();
  for (let n = 0; n < 20; n++) pace.progress(pace.window);
  pace.measure(1 << 20);
  assert.is(pace.slotsPerRequest, 1);
  assert.is(pace.window, 1);
  for (let n = 0; n < 200; n++) pace.measure(1000);
  assert.is(pace.slotsPerRequest, FETCH_SLOTS_MAX);
  assert.is(pace.window, FETCH_SLOTS_PER_TICK);
  pace.measure(100_000);
  assert.ok(pace.window < FETCH_SLOTS_PER_TICK && pace.window * 100_000 <= PEER_RING_BYTES / 2);
});

test('a distant member gets a larger window', () => {
  const pace = new FetchWindow();
  pace.measure(100_000);
  for (let n = 0; n < 20; n++) pace.progress(pace.window);
  const near = pace.window;
  pace.answered(60);
  for (let n = 0; n < 20; n++) pace.progress(pace.window);
  assert.ok(pace.window > 10 * near);
});

test('the timeout is twice the round-trip time, and grows with each retry', () => {
  const pace = new FetchWindow();
  assert.is(pace.patience, STUCK_TICKS);
  pace.lost();
  assert.is(pace.patience, 2 * STUCK_TICKS);
  pace.answered(13);
  assert.is(pace.patience, 26);
  for (let n = 0; n < 50; n++) pace.lost();
  assert.is(pace.patience, 128);
  pace.begin();
  assert.is(pace.patience, 26);
});

test.run();
