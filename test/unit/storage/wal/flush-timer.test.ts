import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NativeBinding } from '../../../../src/platform/addon/binding.ts';
import { WORKER_DURABLE_WORD, WORKER_WORDS } from '../../../../src/rings/layout.ts';
import { FlushTimer } from '../../../../src/storage/wal/flush-timer.ts';
import { NativeDevice, type NativeMode } from '../../../../src/storage/wal/native-device.ts';

const test = suite('storage/wal/flush-timer');

/** Returns a device on a double of the addon. `write` returns true if the calling thread performed the write. */
function make(mode: NativeMode) {
  const block = new SharedArrayBuffer(4 * WORKER_WORDS);
  const attached: Float64Array[] = [];
  let [nowMs, isInline] = [0, false];
  const binding: Partial<NativeBinding> = {
    logOpen: () => 0,
    logMeans: () => '',
    logBind: () => 0,
    attach: ({ buffer }) => attached.push(new Float64Array(buffer)) - 1,
    clockMs: (id, index) => {
      attached[id][index] = nowMs;
    },
    logSubmit: (_log, _chunk, _offset, _size, _segment, alone) => {
      isInline = alone;
      return 0;
    },
  };
  const device = new NativeDevice(binding as NativeBinding, '', mode, true, [], block);
  const write = (ms: number, pauseMs = 0): boolean => {
    nowMs += pauseMs;
    device.submit(0, 0, 4096, 0, true);
    device.durableCount();
    nowMs += ms;
    new Int32Array(block)[WORKER_DURABLE_WORD] += 1;
    device.durableCount();
    return isInline;
  };
  return { device, write };
}

test('only the first slow write blocks the worker, however rare the writes are', () => {
  const { write } = make('direct');
  assert.equal([write(1), write(500), write(500), write(500, 3_600_000)], [true, true, false, false]);
});

test('the worker writes by itself again once the disk has been fast for ten times the stall', () => {
  const { write } = make('direct');
  write(500);
  assert.equal([write(1), write(1, 4000), write(1, 1000), write(1)], [false, false, false, true]);
});

test('only a buffered log takes one write at a time, and only while it is slow', () => {
  const isSerial = (mode: NativeMode, ...times: number[]): boolean => {
    const { device, write } = make(mode);
    for (const ms of times) write(ms);
    return device.isSerial;
  };
  assert.ok(isSerial('buffered', 500));
  assert.not(isSerial('buffered', 500, 20));
  assert.not(isSerial('direct', 500));
});

test('a write is timed across the wrap of the serial numbers', () => {
  const nowMs = new Float64Array(1);
  const timer = new FlushTimer(nowMs, () => {});
  timer.onSubmit(-(2 ** 31));
  timer.onDurable(2 ** 31 - 1);
  nowMs[0] = 500;
  timer.onDurable(-(2 ** 31));
  assert.not(timer.isBrief);
});

test.run();
