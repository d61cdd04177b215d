/** Segments before a WAL's recorded start, as a copy over an earlier copy leaves them (rule T18). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32cWords, softwareChecksum } from '../../../../src/base/crc32c.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { SUBMISSION_CRC_WORD, SUBMISSION_START_WORD } from '../../../../src/storage/wal/format.ts';
import { findMissingSegment } from '../../../../src/storage/wal/missing-segment.ts';
import { recoverWal } from '../../../../src/storage/wal/recovery.ts';
import { forEachStretch } from '../../../../src/storage/wal/stretches.ts';
import { appendDurably, type Fixture, IDENTITY, open, recover, slotsOf } from '../../../support/log-fixture.ts';
import { TestMedium } from '../../../support/test-device.ts';

const test = suite('storage/wal: leftover segments');

const at = (segment: number): number => segment * LOG_SEGMENT_BYTES;
const numbersOf = (medium: TestMedium): number[] => medium.list().map((base) => base / LOG_SEGMENT_BYTES);
const slotsIn = (medium: TestMedium): number[] => slotsOf(recover(medium).records);

/** Segment n holds a vote for slot n. The last write, for slot 6, records the start 3, and nothing is removed yet. */
function truncating(): Fixture {
  const medium = new TestMedium();
  for (const slot of [0, 1, 2, 3, 4]) appendDurably(open(medium), slot, 'value');
  const fixture = open(medium);
  appendDurably(fixture, 5, 'value');
  fixture.log.announceStart(at(3));
  appendDurably(fixture, 6, 'value');
  return fixture;
}

function without(medium: TestMedium, ...segments: number[]): TestMedium {
  for (const segment of segments) medium.segments.delete(at(segment));
  return medium;
}

function blockOf(medium: TestMedium, position: number): Int32Array {
  const offset = position % LOG_SEGMENT_BYTES;
  const { buffer, byteOffset } = medium.segments.get(position - offset) as Uint8Array;
  return new Int32Array(buffer, byteOffset + offset - (offset % LOG_BLOCK_BYTES), LOG_BLOCK_BYTES / 4);
}

function stretchesOf(medium: TestMedium): number[][] {
  const stretches: number[][] = [];
  forEachStretch(medium, IDENTITY, softwareChecksum, (visit) => {
    const slots: number[] = [];
    visit(({ slot }) => slots.push(slot));
    stretches.push(slots);
  });
  return stretches;
}

test('T18: segments before a gap below the start are ignored, and removed by the next start', () => {
  const medium = without(truncating().medium, 2);
  assert.is(findMissingSegment(medium), undefined);
  assert.equal(numbersOf(medium), [0, 1, 3, 4, 5], 'reading changes nothing');
  const next = open(medium);
  assert.equal([slotsOf(next.records), next.losses], [[3, 4, 5, 6], []]);
  assert.equal(numbersOf(medium), [3, 4, 5, 6]);
  assert.equal(slotsOf(open(medium).records), [3, 4, 5, 6]);
});

test('every pass over the log reports progress, so that a slow start does not time out', () => {
  const { medium } = truncating();
  const read = medium.read.bind(medium);
  const silent = new Set<number>();
  let mostSilent = 0;
  medium.read = (base, offset, target, targetOffset, size) => {
    if (size > LOG_BLOCK_BYTES) mostSilent = Math.max(mostSilent, silent.add(base).size);
    read(base, offset, target, targetOffset, size);
  };
  const ignore = (): void => {};
  recoverWal(medium, IDENTITY, softwareChecksum, ignore, ignore, () => silent.clear());
  assert.is(mostSilent, 2, 'only the newest segment and the first of a pass are read between two reports');
});

test('an outdated segment just below the start is ignored', () => {
  const { medium } = truncating();
  blockOf(medium, at(2) + LOG_BLOCK_BYTES).fill(0);
  assert.equal(slotsOf(open(medium).records), [3, 4, 5, 6]);
});

test('runs without writes do not hide the start', () => {
  const { medium } = truncating();
  open(medium);
  open(medium);
  assert.equal(slotsOf(open(without(medium, 1)).records), [3, 4, 5, 6]);
});

test('an intact history before the start is kept', () => {
  const { medium } = truncating();
  assert.equal(slotsOf(open(medium).records), [0, 1, 2, 3, 4, 5, 6]);
  assert.is(numbersOf(medium)[0], 0);
});

test('T18: leftovers hide no missing segment, and stay if there is one', () => {
  for (const segment of [3, 4]) {
    const medium = without(truncating().medium, 2, segment);
    assert.is(findMissingSegment(medium), `segment-${segment}`);
    assert.throws(() => open(medium), new RegExp(`segment-${segment} .*missing`));
    assert.is(open(medium, true).losses.length, 1);
    assert.is(numbersOf(medium)[0], 0);
  }
});

test('a start has no effect if its write is torn, or follows a lost write', () => {
  for (const lost of ['same', 'previous']) {
    const { log, device, medium } = truncating();
    const fixture = { log, device } as Fixture;
    // Neither write is known to be durable.
    log.poll = () => false;
    const previous = appendDurably(fixture, 7, 'value');
    log.announceStart(at(5));
    const same = appendDurably(fixture, 8, 'value');
    if (lost === 'previous') blockOf(medium, previous).fill(0);
    else blockOf(medium, same).fill(0, 16);
    const kept = lost === 'previous' ? [3, 4, 5, 6] : [3, 4, 5, 6, 7];
    assert.equal(slotsIn(medium), [0, 1, 2, ...kept]);
    const copy = without(medium.clone(), 1);
    assert.equal([slotsIn(copy), recover(copy).report.damage], [kept, undefined]);
    open(medium);
    assert.equal(slotsOf(open(without(medium, 1)).records), kept, 'nor after a later run has cut the write off');
  }
});

test('the start of a write that a later run has cut off does not hide the one before it', () => {
  const fixture = open(truncating().medium);
  const { log, medium } = fixture;
  log.announceStart(at(6));
  blockOf(medium, appendDurably(fixture, 7, 'value')).fill(0, 16);
  const untrimmed = medium.clone().segments.get(at(6)) as Uint8Array;
  open(medium);
  medium.segments.set(at(6), untrimmed);
  assert.equal(slotsOf(open(without(medium, 1)).records), [3, 4, 5, 6]);
});

test('T18: an old log that was closed and then copied over a newer one is not taken for leftovers', () => {
  const medium = without(truncating().medium, 2);
  const damageWith = (closedAt: number) =>
    recoverWal(medium, IDENTITY, softwareChecksum, () => {}, undefined, undefined, undefined, { closedAt }).damage
      ?.segment;
  assert.is(damageWith(at(1) + 2 * LOG_BLOCK_BYTES), 'segment-2');
  assert.is(damageWith(at(5) + 2 * LOG_BLOCK_BYTES), undefined);
});

test('T18: a log that began again after a rejoin is not taken for leftovers of the old one', () => {
  const rejoined = new TestMedium();
  for (const slot of [7, 8]) appendDurably(open(rejoined), slot, 'value');
  // If the new log has been truncated too, the lowest segment is a leftover of the old one.
  for (const copied of [[0, 1], [1]]) {
    const medium = without(truncating().medium, 2);
    for (const segment of copied) medium.segments.set(at(segment), rejoined.segments.get(at(segment)) as Uint8Array);
    const { damage, leftovers } = recover(medium).report;
    assert.equal([damage !== undefined, leftovers], [true, []]);
  }
});

test('T18: every segment counts once release 0.10 has written', () => {
  const { medium } = truncating();
  const header = blockOf(medium, appendDurably(open(medium), 7, 'value'));
  header[SUBMISSION_START_WORD] = 0;
  header[SUBMISSION_CRC_WORD] = crc32cWords(header, 0, SUBMISSION_CRC_WORD, 0);
  assert.throws(() => open(without(medium, 2)), /segment-2 .*missing/);
});

test('a forced recovery can read the stretches after gaps, also once a start has recorded the loss', () => {
  const medium = without(truncating().medium, 1, 4);
  assert.equal(stretchesOf(medium), [[0], [2, 3], [5, 6]]);
  appendDurably(open(medium, true), 9, 'value');
  assert.equal(stretchesOf(medium), [[0], [2, 3], [5, 6], [9]]);
});

test.run();
