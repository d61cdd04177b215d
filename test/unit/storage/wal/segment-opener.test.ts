/** Tests that segments are opened in order with increasing generations, and retried on a slow or full device. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { LOG_SEGMENT_BYTES, SPACE_RETRY_TICKS } from '../../../../src/base/limits.ts';
import { readSegmentHeader, type SegmentHeader } from '../../../../src/storage/wal/headers.ts';
import { type Incarnation, SegmentOpener } from '../../../../src/storage/wal/segment-opener.ts';
import { chunks, IDENTITY } from '../../../support/log-fixture.ts';
import { TestDevice, TestMedium } from '../../../support/test-device.ts';

const test = suite('storage/wal/segment-opener');

function make(hasLostState = false, rewind?: Incarnation['rewind']) {
  const medium = new TestMedium();
  const device = new TestDevice(medium, chunks());
  const opener = new SegmentOpener(device, {
    identity: IDENTITY,
    incarnation: 4,
    generation: 9,
    cut: 100,
    hasLostState,
    rewind,
  });
  const headerOf = (segment: number): SegmentHeader | undefined =>
    readSegmentHeader(new Int32Array(medium.segments.get(segment * LOG_SEGMENT_BYTES)!.slice().buffer));
  return { device, opener, headerOf };
}

const FIRST = 3 * LOG_SEGMENT_BYTES;

test('every header has the incarnation, the cut and the next generation, and only the first marks lost records', () => {
  const { opener, headerOf } = make(true);
  opener.openFirst(FIRST);
  assert.ok(opener.ensure(FIRST + LOG_SEGMENT_BYTES));
  const expected = { ...IDENTITY, version: 1, incarnation: 4, cut: 100 };
  assert.equal(headerOf(3), { ...expected, generation: 10, base: FIRST, hasLostState: true });
  assert.equal(headerOf(4), { ...expected, generation: 11, base: FIRST + LOG_SEGMENT_BYTES, hasLostState: false });
});

test('an open segment is not opened again, and none is skipped', () => {
  const { device, opener } = make();
  opener.openFirst(FIRST);
  assert.ok(opener.ensure(FIRST));
  assert.is(opener.openedSegment, FIRST / LOG_SEGMENT_BYTES);
  assert.equal(device.openedBases, [FIRST]);
  assert.throws(() => opener.ensure(FIRST + 2 * LOG_SEGMENT_BYTES), /in order/);
  assert.throws(() => opener.openFirst(FIRST), /once/);
});

test('a pending open is polled again with the same header', () => {
  const { device, opener, headerOf } = make();
  opener.openFirst(FIRST);
  device.delays = 2;
  assert.not(opener.ensure(FIRST + LOG_SEGMENT_BYTES));
  assert.not(opener.ensure(FIRST + LOG_SEGMENT_BYTES));
  assert.not(opener.isFull);
  assert.ok(opener.ensure(FIRST + LOG_SEGMENT_BYTES));
  assert.is(headerOf(4)?.generation, 11);
});

test('the opener stays one segment ahead of the one being filled', () => {
  const { device, opener } = make();
  opener.openFirst(FIRST);
  for (let times = 0; times < 3; times++) opener.goOn(FIRST);
  assert.equal(device.openedBases, [FIRST, FIRST + LOG_SEGMENT_BYTES]);
});

test('a full disk is recorded as a state, and retried after SPACE_RETRY_TICKS', () => {
  const { device, opener } = make();
  opener.openFirst(FIRST);
  device.isDiskFull = true;
  const next = FIRST + LOG_SEGMENT_BYTES;
  assert.not(opener.ensure(next));
  assert.ok(opener.isFull);
  device.isDiskFull = false;
  for (let tick = 0; tick < SPACE_RETRY_TICKS; tick++) {
    assert.not(opener.ensure(next), `asked in tick ${tick}`);
    opener.tick();
  }
  assert.ok(opener.ensure(next));
  assert.not(opener.isFull);
});

test('a disk is not full while rewind files can make room', () => {
  let hasFiles = true;
  const giveUp = (): boolean => {
    device.isDiskFull = !hasFiles;
    hasFiles = false;
    return !device.isDiskFull;
  };
  const { device, opener } = make(false, { keepSegment() {}, giveUp });
  opener.openFirst(FIRST);
  for (const [segments, isFull] of [
    [1, false],
    [2, true],
  ] as const) {
    device.isDiskFull = true;
    assert.equal([opener.ensure(FIRST + segments * LOG_SEGMENT_BYTES), opener.isFull], [!isFull, isFull]);
  }
});

test('a latched device is not reported as full, and other errors are rethrown', () => {
  const { device, opener } = make();
  opener.openFirst(FIRST);
  device.errno = 5;
  device.isDiskFull = true;
  assert.not(opener.ensure(FIRST + LOG_SEGMENT_BYTES));
  assert.not(opener.isFull);
  const broken = make();
  broken.opener.openFirst(FIRST);
  broken.device.openAhead = () => {
    throw new Error('the power is lost');
  };
  assert.throws(
    () => broken.opener.ensure(FIRST + LOG_SEGMENT_BYTES),
    (error: unknown) => !(error instanceof SynodError),
  );
});

test.run();
