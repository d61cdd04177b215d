/** A WAL records where it begins, so that a deleted oldest segment does not pass for a truncation (rule T18). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32cWords } from '../../../../src/base/crc32c.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES, SUBMISSION_BYTES_MAX } from '../../../../src/base/limits.ts';
import { SUBMISSION_CRC_WORD, SUBMISSION_START_WORD } from '../../../../src/storage/wal/format.ts';
import { findMissingSegment } from '../../../../src/storage/wal/missing-segment.ts';
import {
  appendDurably,
  appendPromise,
  appendVote,
  type Fixture,
  open,
  recover,
  slotsOf,
} from '../../../support/log-fixture.ts';
import { TestMedium } from '../../../support/test-device.ts';

const test = suite('storage/wal: the start of a log');

/** Returns the third run of a log. Segment n holds a vote for slot n. */
function threeSegments(): Fixture {
  const medium = new TestMedium();
  for (const slot of [0, 1]) appendDurably(open(medium), slot, 'value');
  const fixture = open(medium);
  appendDurably(fixture, 2, 'value');
  return fixture;
}

function settle({ log, device }: Fixture): void {
  log.submit(true);
  device.completeAll();
  log.poll();
}

/** Returns the segment that recovery reports, if any, once the oldest one is deleted. */
function missedAfterDeletion(medium: TestMedium): string | undefined {
  const copy = medium.clone();
  copy.segments.delete(copy.list()[0]);
  const segment = recover(copy).report.damage?.segment;
  assert.is(findMissingSegment(copy), segment, 'the check before a start agrees with recovery');
  return segment;
}

test('T18: a deleted oldest segment is refused, and putting it back repairs the log', () => {
  const { medium } = threeSegments();
  const oldest = medium.segments.get(0) as Uint8Array;
  medium.segments.delete(0);
  assert.throws(() => open(medium), /segment-0 .*the file is missing/);
  medium.segments.set(0, oldest);
  assert.equal(slotsOf(open(medium).records), [0, 1, 2]);
});

test('T18: a deleted oldest segment is noticed if it held every write', () => {
  const medium = new TestMedium();
  appendDurably(open(medium), 0, 'value');
  open(medium);
  assert.is(missedAfterDeletion(medium), 'segment-0');
  medium.segments.delete(0);
  open(medium, true);
  assert.is(recover(medium).report.damage, undefined, 'the loss is recorded');
  assert.is(findMissingSegment(medium), undefined);
});

test('a replica with peers keeps the later records and records the loss once', () => {
  const { medium } = threeSegments();
  medium.segments.delete(0);
  assert.is(findMissingSegment(medium), 'segment-0');
  assert.equal(open(medium, true).losses, [2]);
  assert.is(findMissingSegment(medium), undefined, 'the loss is recorded');
  const next = open(medium);
  assert.equal([slotsOf(next.records), next.losses], [[1, 2], [2]]);
  appendDurably(next, 3, 'value');
  assert.is(recover(medium).report.damage, undefined);
  assert.is(missedAfterDeletion(medium), 'segment-1');
});

test('a truncation moves the start without a write of its own, and later runs keep it', () => {
  const fixture = threeSegments();
  const { log, device, medium } = fixture;
  const before = device.submissions;
  appendPromise(log, 0);
  log.announceStart(LOG_SEGMENT_BYTES + LOG_BLOCK_BYTES);
  settle(fixture);
  assert.equal([log.retire(log.durablePosition), device.submissions - before], [1, 1]);
  for (const slot of [3, 4]) {
    assert.is(recover(medium).report.damage, undefined);
    const next = open(medium);
    assert.is(missedAfterDeletion(medium), 'segment-1', 'a run without writes');
    appendDurably(next, slot, 'value');
    assert.is(missedAfterDeletion(medium), 'segment-1');
  }
});

test('the check before a start accepts a truncated log without reading its older segments', () => {
  const fixture = threeSegments();
  const { log, medium } = fixture;
  appendPromise(log, 0);
  log.announceStart(LOG_SEGMENT_BYTES);
  settle(fixture);
  assert.is(log.retire(log.durablePosition), 1);
  open(medium);
  const read = medium.read.bind(medium);
  medium.read = (base, ...rest) => {
    assert.ok(base > LOG_SEGMENT_BYTES);
    read(base, ...rest);
  };
  assert.is(findMissingSegment(medium), undefined);
});

test('no segment is removed before the new start is durable', () => {
  const fixture = threeSegments();
  const { log, device, medium } = fixture;
  const position = appendPromise(log, 0);
  assert.is(log.retire(position), 0, 'not announced');
  log.announceStart(position);
  assert.is(log.retire(position), 0, 'not submitted');
  log.submit(true);
  assert.is(log.retire(position), 0, 'in flight');
  device.completeAll();
  assert.is(recover(medium).report.damage, undefined, 'a power cut before the removal');
  log.poll();
  assert.is(log.retire(position), 2);
  assert.is(recover(medium).report.damage, undefined);
});

test('a write that lacks some of the records before an announcement keeps the old start', () => {
  const { log, device, medium } = threeSegments();
  const large = new Uint8Array(1 << 19);
  for (let slot = 0; slot <= SUBMISSION_BYTES_MAX / large.length; slot++) appendVote(log, slot, large);
  log.announceStart(log.appendedPosition);
  assert.ok(log.submit(false) > 1);
  device.complete(0);
  assert.is(missedAfterDeletion(medium), 'segment-0');
  device.completeAll();
  assert.is(missedAfterDeletion(medium), undefined);
});

test('a start is void once release 0.10 has written, because that release truncates without recording it', () => {
  const { medium } = threeSegments();
  appendDurably(open(medium), 3, 'value');
  const { buffer, byteOffset } = medium.segments.get(3 * LOG_SEGMENT_BYTES) as Uint8Array;
  const header = new Int32Array(buffer, byteOffset + LOG_BLOCK_BYTES, SUBMISSION_CRC_WORD + 1);
  header[SUBMISSION_START_WORD] = 0;
  header[SUBMISSION_CRC_WORD] = crc32cWords(header, 0, SUBMISSION_CRC_WORD, 0);
  medium.retire(0);
  const next = open(medium);
  assert.equal(slotsOf(next.records), [1, 2, 3]);
  appendDurably(next, 4, 'value');
  assert.is(missedAfterDeletion(medium), 'segment-1');
});

test.run();
