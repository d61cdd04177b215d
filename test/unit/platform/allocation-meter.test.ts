/** Bytes allocated in between, whatever the collector did. */

import { setImmediate } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { AllocationMeter, freedBytes, HeapMeter } from '../../../src/platform/allocation-meter.ts';
import { collectGarbage } from '../../../src/platform/memory/gc-pressure.ts';

/** Bytes that one array of doubles takes on the heap; small enough not to be a large object. */
const ARRAY_BYTES = 8 * 1000;
let sink: number[] = [];

function allocate(arrays: number): void {
  for (let n = 0; n < arrays; n++) sink = new Array<number>(1000).fill(n + 0.5);
}

function measure(action: () => void): number {
  const meter = new AllocationMeter();
  collectGarbage();
  meter.start(0);
  action();
  const { bytes } = meter.stop(0);
  return bytes;
}

const test = suite('src/platform/allocation-meter');

test.before(() => allocate(3000));

test('counts both live allocations and those that garbage collection has freed', () => {
  const wanted = 4000 * ARRAY_BYTES;
  const bytes = measure(() => {
    allocate(2000);
    collectGarbage();
    allocate(2000);
    collectGarbage();
  });
  assert.ok(sink.length > 0);
  assert.ok(bytes > 0.9 * wanted, `${bytes} of ${wanted} bytes`);
  assert.ok(bytes < 1.5 * wanted, `${bytes} of ${wanted} bytes`);
});

test('a collection alone is no allocation', () => {
  const bytes = measure(() => {
    collectGarbage();
    collectGarbage();
  });
  assert.ok(Math.abs(bytes) < 500_000, `${bytes} bytes`);
});

test('commands are those since the start', () => {
  const meter = new AllocationMeter();
  meter.start(100);
  assert.is(meter.stop(175).commands, 75);
});

test('each measurement starts from zero', () => {
  const meter = new AllocationMeter();
  meter.start(0);
  allocate(2000);
  meter.stop(0);
  collectGarbage();
  meter.start(40);
  const { bytes, commands } = meter.stop(40);
  assert.is(commands, 0);
  assert.ok(Math.abs(bytes) < 1_000_000, `${bytes} bytes`);
});

test.run();

const heapMeterTest = suite('heap meter');

const collection = (before: number, after: number) => ({
  beforeGC: { heapStatistics: { usedHeapSize: before } },
  afterGC: { heapStatistics: { usedHeapSize: after } },
});

heapMeterTest('the bytes freed by all collections are summed', () => {
  assert.is(freedBytes([]), 0);
  assert.is(freedBytes([collection(100, 30), collection(50, 45)]), 75);
});

heapMeterTest('garbage that was collected during the measurement is counted', () => {
  const meter = new HeapMeter();
  meter.start();
  let last: number[] = [];
  for (let n = 0; n < 100_000; n++) last = [n, n + 1, n + 2, n + 3, last.length, n, n, n, n, n];
  const bytes = meter.stop();
  assert.is(last.length, 10);
  assert.ok(bytes > 100_000 * 8 * 4, `${bytes} bytes seen`);
});

heapMeterTest('a meter that is not running returns 0', () => {
  const meter = new HeapMeter();
  assert.is(meter.isRunning, false);
  assert.is(meter.stop(), 0);
});

heapMeterTest('a forced collection frees unreachable objects and keeps reachable ones', async () => {
  const held = { name: 'held' };
  const [gone, kept] = [new WeakRef({ name: 'gone' }), new WeakRef(held)];
  await setImmediate();
  collectGarbage();
  assert.equal([gone.deref(), kept.deref()], [undefined, held]);
});

heapMeterTest.run();
