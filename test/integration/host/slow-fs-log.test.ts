/** Tests the writes that an `fs` log passes to its flush thread. The device's clock makes the disk seem slow. */
import * as nodeFs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../../src/base/limits.ts';
import { FSYNC_STRATEGY } from '../../../src/platform/os.ts';
import { FlushThread } from '../../../src/storage/wal/flush-thread.ts';
import { FlushTimer } from '../../../src/storage/wal/flush-timer.ts';
import { FsDevice } from '../../../src/storage/wal/fs-device.ts';
import type { FileCalls } from '../../../src/storage/wal/segment-pool.ts';
import { segmentFileName } from '../../../src/storage/wal/segment-reader.ts';

/** Returns a device whose first write was slow. */
function slowDevice(startThread = () => new FlushThread(60_000)) {
  const directory = nodeFs.mkdtempSync(join(tmpdir(), 'synod-slow-fs-'));
  const chunk = new SharedArrayBuffer(LOG_SEGMENT_BYTES);
  const disk = { flushMs: 500, inlineWrites: 0 };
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
  return { device, disk, submit, settled, stored };
}

const cleanups: (() => void)[] = [];
const test = suite('integration/host/slow-fs-log');
test.after.each(() => cleanups.pop()?.());

test('the thread takes one write at a time, until the disk is fast again', async () => {
  const { device, disk, submit, settled, stored } = slowDevice();
  assert.equal([submit(2), submit(3)], [true, false]);
  await settled(2);
  assert.equal([device.durableCount(), stored(2), stored(3)], [2, 2, 0]);
  disk.flushMs = 1;
  submit(3);
  await settled(3);
  assert.is(disk.inlineWrites, 0);
  submit(4);
  assert.equal([device.durableCount(), disk.inlineWrites, stored(3), stored(4)], [4, 1, 3, 4]);
});

test('closing waits for the write in flight', () => {
  const { device, submit, stored } = slowDevice();
  submit(2);
  device.close();
  assert.equal([device.durableCount(), device.error(), stored(2)], [2, 0, 2]);
});

test('a write that fails on the thread fails the device, and is not counted', async () => {
  const thread = new FlushThread(60_000);
  const write = thread.write.bind(thread);
  thread.write = (_file, ...rest) => write(2 ** 30, ...rest);
  const { device, submit, settled } = slowDevice(() => thread);
  submit(2);
  await settled(2);
  assert.ok(device.error() > 0);
  assert.equal([device.durableCount(), submit(3)], [1, false]);
});

test('without a thread, the worker performs the writes', () => {
  const thread = new FlushThread(60_000);
  thread.close();
  const { device, disk, submit } = slowDevice(() => thread);
  submit(2);
  assert.equal([device.durableCount(), disk.inlineWrites], [2, 1]);
});

test.run();
