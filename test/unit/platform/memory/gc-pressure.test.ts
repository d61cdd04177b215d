/** Shared memory that nobody holds any more is found in a thread that makes no other garbage. */
import { GCProfiler } from 'node:v8';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { countShared, freeDeadBuffers } from '../../../../src/platform/memory/gc-pressure.ts';
import { until } from '../../../support/until.ts';

const BYTES = 1 << 20;
const BUFFERS = 400;

const test = suite('platform/memory/gc-pressure');

test('shared buffers that come and go do not add up', async () => {
  const before = process.memoryUsage().arrayBuffers;
  let seen = 0;
  for (let n = 0; n < BUFFERS; n++) {
    seen += new SharedArrayBuffer(BYTES).byteLength;
    countShared(BYTES);
  }
  assert.is(seen, BUFFERS * BYTES);
  await until(() => process.memoryUsage().arrayBuffers - before < (BUFFERS / 2) * BYTES);
});

test('objects that survived for a while are found too', async () => {
  const before = process.memoryUsage().arrayBuffers;
  let held = Array.from({ length: BUFFERS }, () => new SharedArrayBuffer(BYTES));
  // Several small collections go by.
  for (let n = 0; n < BUFFERS; n++) countShared(BYTES);
  assert.is(held.length, BUFFERS);
  held = [];
  for (let n = 0; n < BUFFERS; n++) countShared(BYTES);
  const isFree = (): boolean => process.memoryUsage().arrayBuffers - before < (BUFFERS / 2) * BYTES;
  await until(isFree);
});

test('collections go on in a thread that never returns to its event loop', () => {
  const { now } = performance;
  // Each reading advances the clock, so every collection is followed by a pause, which ends after a few more calls.
  let nowMs = performance.now() + 1e9;
  performance.now = () => ++nowMs;
  const profiler = new GCProfiler();
  profiler.start();
  try {
    for (let n = 0; n < 4 * 64; n++) countShared(BYTES);
    // End the last pause, which would otherwise outlast the following tests.
    nowMs += 1e9;
    countShared(1);
  } finally {
    performance.now = now;
  }
  const full = profiler.stop().statistics.filter(({ gcType }) => gcType === 'MarkSweepCompact');
  assert.ok(full.length >= 4, `${full.length} full collections`);
});

test('a burst of dropped buffers costs a few full collections, however long it is', () => {
  const profiler = new GCProfiler();
  profiler.start();
  for (let n = 0; n < 10_000; n++) countShared(BYTES);
  const full = profiler.stop().statistics.filter(({ gcType }) => gcType === 'MarkSweepCompact');
  assert.ok(full.length < 10, `${full.length} full collections`);
});

test('a size that cannot be allocated is no error', async () => {
  // Pressure is added only while no collection is due.
  await until(() => {
    let isTried = false;
    const Real = ArrayBuffer;
    globalThis.ArrayBuffer = new Proxy(Real, {
      construct() {
        isTried = true;
        throw new RangeError('Array buffer allocation failed');
      },
    });
    try {
      countShared(1);
    } finally {
      globalThis.ArrayBuffer = Real;
    }
    return isTried;
  });
});

test('dead buffers are freed before freeDeadBuffers returns', () => {
  const held = Array.from({ length: 4 }, () => new Uint8Array(40 * BYTES).fill(1));
  freeDeadBuffers();
  const before = process.memoryUsage().arrayBuffers;
  held.length = 0;
  freeDeadBuffers();
  assert.ok(before - process.memoryUsage().arrayBuffers > 150 * BYTES);
});

test.run();
