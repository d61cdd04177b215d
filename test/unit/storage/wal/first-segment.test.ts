/** The first segment of a run starts small, grows before it is needed, and keeps a reserve on a full disk (S14). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { softwareChecksum } from '../../../../src/base/crc32c.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { SPACE_RETRY_TICKS } from '../../../../src/base/limits.ts';
import { openWal } from '../../../../src/storage/wal/open.ts';
import { FIRST_STEP_BYTES, FIRST_VALUES_END, GROW_OFFSET } from '../../../../src/storage/wal/segment-opener.ts';
import { appendPromise, appendVote, chunks, IDENTITY } from '../../../support/log-fixture.ts';
import { TestDevice, TestMedium } from '../../../support/test-device.ts';

class SmallDevice extends TestDevice {
  growth: 'working' | 'full' | 'done' = 'working';
  asked = 0;

  openSmall(base: number, header: Uint8Array, bytes: number): number {
    this.openSegment(base, header);
    return bytes;
  }

  grow(): boolean {
    this.asked += 1;
    if (this.growth === 'full') throw new SynodError('ERR_SYNOD_DISK_FULL', 'no space');
    return this.growth === 'done';
  }
}

function make(growth: SmallDevice['growth']) {
  const reader = new TestMedium();
  const device = Object.assign(new SmallDevice(reader, chunks()), { growth });
  const ignored = { visitor: () => {}, onStateLost: () => {}, mayRejoin: false };
  const { log } = openWal({
    device,
    reader,
    chunks: chunks(),
    checksum: softwareChecksum,
    identity: IDENTITY,
    ...ignored,
  });
  const flush = (): boolean => {
    log.submit(false);
    device.completeAll();
    log.poll();
    return !log.isBusy;
  };
  return { log, device, flush };
}

const VALUE = new Uint8Array(GROW_OFFSET / 2);

const test = suite('storage/wal: the first segment');

test('it grows only once it is used, and nothing is written into the part that is being zeroed', () => {
  const { log, device, flush } = make('working');
  appendVote(log, 0, VALUE);
  assert.equal([flush(), device.asked], [true, 0]);
  for (let slot = 1; slot < 10; slot++, flush()) assert.ok(appendVote(log, slot, VALUE) > 0);
  assert.ok(log.isBusy && log.durablePosition <= FIRST_STEP_BYTES);
  device.growth = 'done';
  assert.ok(flush());
});

test('if it cannot grow, values are refused and promises are still written, until there is space', () => {
  const { log, device, flush } = make('full');
  let slot = 0;
  while (appendVote(log, slot, VALUE) > 0) slot += 1;
  assert.equal([slot, log.isFull], [2, true]);
  for (let ballot = 1; ballot < 300; ballot++) {
    appendPromise(log, ballot);
    assert.ok(flush());
  }
  device.growth = 'done';
  for (let tick = 0; tick < SPACE_RETRY_TICKS; tick++) log.tick();
  flush();
  assert.ok(!log.isFull && appendVote(log, slot, VALUE) > 0);
});

test('if a large value finds the disk full while the segment is nearly empty, writes resume once there is space', () => {
  const { log, device, flush } = make('full');
  const large = new Uint8Array(FIRST_VALUES_END);
  assert.equal([log.stage(large.length), log.isFull], [-1, true]);
  device.growth = 'done';
  for (let tick = 0; tick < SPACE_RETRY_TICKS; tick++) log.tick();
  flush();
  assert.not.ok(log.isFull);
  assert.ok(appendVote(log, 0, large) > 0);
});

test.run();
