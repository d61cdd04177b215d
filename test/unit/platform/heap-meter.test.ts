import { setImmediate } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { freedBytes, HeapMeter } from '../../../src/platform/allocation-meter.ts';
import { collectGarbage } from '../../../src/platform/memory/gc-pressure.ts';

const test = suite('heap meter');

const collection = (before: number, after: number) => ({
  beforeGC: { heapStatistics: { usedHeapSize: before } },
  afterGC: { heapStatistics: { usedHeapSize: after } },
});

test('the bytes freed by all collections are summed', () => {
  assert.is(freedBytes([]), 0);
  assert.is(freedBytes([collection(100, 30), collection(50, 45)]), 75);
});

test('garbage that was collected during the measurement is counted', () => {
  const meter = new HeapMeter();
  meter.start();
  let last: number[] = [];
  for (let n = 0; n < 100_000; n++) last = [n, n + 1, n + 2, n + 3, last.length, n, n, n, n, n];
  const bytes = meter.stop();
  assert.is(last.length, 10);
  assert.ok(bytes > 100_000 * 8 * 4, `${bytes} bytes seen`);
});

test('a meter that is not running returns 0', () => {
  const meter = new HeapMeter();
  assert.is(meter.isRunning, false);
  assert.is(meter.stop(), 0);
});

test('a forced collection frees unreachable objects and keeps reachable ones', async () => {
  const held = { name: 'held' };
  const [gone, kept] = [new WeakRef({ name: 'gone' }), new WeakRef(held)];
  await setImmediate();
  collectGarbage();
  assert.equal([gone.deref(), kept.deref()], [undefined, held]);
});

test.run();
