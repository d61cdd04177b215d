/** Tests the writes that an `fs` log passes to its flush thread. The device's clock makes the disk seem slow. */
import * as nodeFs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../../src/base/limits.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { NativeWaker } from '../../../src/platform/addon/memory.ts';
import { FSYNC_STRATEGY } from '../../../src/platform/os.ts';
import { AtomicsWaker, Sleeper } from '../../../src/rings/doorbell.ts';
import { DOORBELL_ASLEEP, WORKER_DOORBELL_WORD } from '../../../src/rings/layout.ts';
import { FlushThread } from '../../../src/storage/wal/flush-thread.ts';
import { FlushTimer } from '../../../src/storage/wal/flush-timer.ts';
import { FsDevice } from '../../../src/storage/wal/fs-device.ts';
import type { FileCalls } from '../../../src/storage/wal/segment-pool.ts';
import { segmentFileName } from '../../../src/storage/wal/segment-reader.ts';

const owner = (isNative = false) => ({ block: new SharedArrayBuffer(4096), isNative });

/** Returns a device whose first write took `flushMs`. */
function slowDevice(startThread = (_waitMs: number) => new FlushThread(owner(), 60_000), flushMs = 500) {
  const directory = nodeFs.mkdtempSync(join(tmpdir(), 'synod-slow-fs-'));
  const chunk = new SharedArrayBuffer(LOG_SEGMENT_BYTES);
  const disk = { flushMs, inlineWrites: 0 };
  const nowMs = new Float64Array(1);
  const timer = new FlushTimer(nowMs, () => void nowMs.fill(nowMs[0] + disk.flushMs));
  const writeSync = (...args: Parameters<typeof nodeFs.writeSync>) => {
    disk.inlineWrites += 1;
    return nodeFs.writeSync(...args);
  };
  const calls = { ...nodeFs, writeSync } as unknown as FileCalls;
  const device = new FsDevice(directory, [chunk], true, calls, FSYNC_STRATEGY, { timer, startThread });
  cleanups.push(() => {
    device.close();
    nodeFs.rmSync(directory, { recursive: true });
  });
  const submit = (block: number) => {
    new Uint8Array(chunk, block * LOG_BLOCK_BYTES, LOG_BLOCK_BYTES).fill(block);
    return device.submit(0, block * LOG_BLOCK_BYTES, LOG_BLOCK_BYTES, 0, true);
  };
  const settled = async (count: number) => {
    while (device.durableCount() < count && device.error() === 0) await nextTurn();
  };
  const stored = (block: number) => nodeFs.readFileSync(join(directory, segmentFileName(0)))[block * LOG_BLOCK_BYTES];
  device.openSmall(0, new Uint8Array(LOG_BLOCK_BYTES), 1 << 20);
  submit(1);
  disk.inlineWrites = 0;
  return { device, disk, submit, settled, stored, nowMs };
}

const cleanups: (() => void)[] = [];
const test = suite('integration/host/slow-fs-log');
test.after.each(() => cleanups.pop()?.());

test('the thread takes one write at a time, until the disk has been fast for a while', async () => {
  const { device, disk, submit, settled, stored, nowMs } = slowDevice(undefined, 8);
  assert.equal([submit(2), submit(3)], [true, false]);
  await settled(2);
  assert.equal([device.durableCount(), stored(2), stored(3)], [2, 2, 0]);
  disk.flushMs = 1;
  submit(3);
  await settled(3);
  nowMs[0] += 100;
  submit(4);
  await settled(4);
  assert.is(disk.inlineWrites, 0);
  submit(5);
  assert.equal([device.durableCount(), disk.inlineWrites, stored(3), stored(4), stored(5)], [5, 1, 3, 4, 5]);
});

test('a fast disk starts no thread, and only a very slow one waits for its start', () => {
  const waitsAfter = (flushMs: number): number[] => {
    const waits: number[] = [];
    const closed = { write: () => false, close: () => {} } as unknown as FlushThread;
    const { submit } = slowDevice((waitMs) => {
      waits.push(waitMs);
      return closed;
    }, flushMs);
    submit(2);
    cleanups.pop()?.();
    return waits;
  };
  assert.equal([4, 60, 500].map(waitsAfter), [[], [0], [250]]);
});

test('the thread wakes the worker after a write, with and without the addon', () => {
  for (const binding of new Set([undefined, loadNative('auto').binding])) {
    const worker = owner(binding !== undefined);
    const waker = binding === undefined ? new AtomicsWaker(worker.block) : new NativeWaker(binding, worker.block);
    const sleeper = new Sleeper(worker.block, WORKER_DOORBELL_WORD, waker);
    const { device, submit } = slowDevice(() => new FlushThread(worker, 60_000));
    sleeper.prepare();
    submit(2);
    for (let left = 100; left > 0 && sleeper.isAsleep; left--)
      waker.park(WORKER_DOORBELL_WORD, DOORBELL_ASLEEP, 200_000);
    assert.equal([sleeper.isAsleep, device.durableCount()], [false, 2]);
    cleanups.pop()?.();
  }
});

test('closing waits for the write in flight', () => {
  const { device, submit, stored } = slowDevice();
  submit(2);
  device.close();
  assert.equal([device.durableCount(), device.error(), stored(2)], [2, 0, 2]);
});

test('a write that fails on the thread fails the device, and is not counted', async () => {
  const thread = new FlushThread(owner(), 60_000);
  const write = thread.write.bind(thread);
  thread.write = (_file, ...rest) => write(2 ** 30, ...rest);
  const { device, submit, settled } = slowDevice(() => thread);
  submit(2);
  await settled(2);
  assert.ok(device.error() > 0);
  assert.equal([device.durableCount(), submit(3)], [1, false]);
});

test('without a thread, the worker performs the writes', () => {
  const thread = new FlushThread(owner(), 60_000);
  thread.close();
  const { device, disk, submit } = slowDevice(() => thread);
  submit(2);
  assert.equal([device.durableCount(), disk.inlineWrites], [2, 1]);
});

test.run();
