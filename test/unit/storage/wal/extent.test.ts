/** Segments that are missing or shortened at either end of a WAL on real files (rule T18). */
import { mkdtempSync, readdirSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { softwareChecksum } from '../../../../src/base/crc32c.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { openWorkerLog, type WorkerLogOptions } from '../../../../src/replica/worker/open-wal.ts';
import { FsDevice } from '../../../../src/storage/wal/fs-device.ts';
import { inspectLog } from '../../../../src/storage/wal/inspect.ts';
import { FIRST_STEP_BYTES } from '../../../../src/storage/wal/segment-opener.ts';
import { segmentFileName } from '../../../../src/storage/wal/segment-reader.ts';
import { appendVote, chunks, IDENTITY } from '../../../support/log-fixture.ts';

/** The group of `appendVote`. Four such values are 1 MiB. */
const [GROUP, VALUE] = [5, new Uint8Array(1 << 18)];

const test = suite('storage/wal/extent');
let directory = '';

test.before.each(() => {
  directory = mkdtempSync(join(tmpdir(), 'synod-extent-'));
});
test.after.each(() => rmSync(directory, { recursive: true }));

const segment = (number: number): string => join(directory, segmentFileName(number * LOG_SEGMENT_BYTES));
const extentFile = (): string =>
  join(directory, readdirSync(directory).find((name) => name.endsWith('.extent')) as string);

/** Opens the WAL, appends `values`, and closes it. */
function run(
  values: number,
  change: Partial<WorkerLogOptions> = {},
): { records: number; isLost: boolean; end: number } {
  const device = new FsDevice(directory, chunks(), true);
  const files = {
    device,
    directory,
    chunks: chunks(),
    volatileControl: new SharedArrayBuffer(0),
    checksum: softwareChecksum,
  };
  let isLost = false;
  const onStateLost = (): void => {
    isLost = true;
  };
  try {
    const { log, recoveredRecords } = openWorkerLog(
      { ...files, ...IDENTITY, groupIds: new Set([GROUP]), mayRejoin: false, hasLostState: false, ...change },
      { onRecord: () => {}, onStateLost },
    );
    for (let slot = 0; slot < values; slot++) {
      appendVote(log, slot, VALUE);
      log.submit(true);
      log.poll();
    }
    return { records: recoveredRecords, isLost, end: log.durablePosition };
  } finally {
    device.close();
  }
}

test('a missing newest segment is refused and reported, and putting it back repairs the log', () => {
  run(1);
  run(1);
  renameSync(segment(1), join(directory, 'aside'));
  assert.throws(() => run(0), /01\.seg .*the file is missing/);
  assert.is(inspectLog(directory).damage?.segment, segment(1));
  renameSync(join(directory, 'aside'), segment(1));
  assert.is(run(0).records, 2);
});

test('a replica with peers records the loss, and later starts find no new damage', () => {
  run(1);
  run(1);
  rmSync(segment(1));
  assert.ok(run(1, { mayRejoin: true }).isLost);
  const { records, isLost } = run(0);
  assert.equal([records, isLost], [2, true]);
});

test('a missing segment between two starts is named', () => {
  for (let start = 0; start < 3; start++) run(1);
  rmSync(segment(1));
  assert.throws(() => run(0), /01\.seg .*is missing/);
});

test('a segment that has grown must keep its size', () => {
  run(12);
  truncateSync(segment(0), FIRST_STEP_BYTES);
  assert.throws(() => run(0), /00\.seg .*shortened/);
});

test('a shortened segment is noticed although the next one was opened ahead', () => {
  run(36);
  assert.is(inspectLog(directory).segments.length, 2);
  truncateSync(segment(0), FIRST_STEP_BYTES);
  assert.throws(() => run(0), /00\.seg .*shortened/);
});

test('a segment that was cut at a bad block must keep that size, although the next one was opened ahead', () => {
  const { end } = run(36);
  assert.is(inspectLog(directory).segments.length, 2);
  renameSync(extentFile(), join(directory, `${end.toString(16).padStart(16, '0')}.extent`));
  truncateSync(segment(0), end);
  const { records, damage } = inspectLog(directory);
  assert.equal([records, damage], [36, undefined]);
  truncateSync(segment(0), FIRST_STEP_BYTES);
  assert.throws(() => run(0), /00\.seg .*shortened/);
});

// A run of 36 values has opened its second segment ahead. One of 63 has written to it once.
for (const runs of [[36], [1, 36], [1, 63], [1, 36, 0], [1, 36, 1]]) {
  for (const [how, lose] of Object.entries({ deleted: rmSync, emptied: truncateSync })) {
    test(`a run's first segment that was ${how} is noticed after runs of ${runs.join(', ')} values`, () => {
      for (const values of runs) run(values);
      const lost = runs.findIndex((values) => values > 1);
      lose(segment(lost));
      assert.throws(() => run(0), new RegExp(`0${lost}\\.seg .*is missing`));
      assert.is(run(1, { mayRejoin: true }).records, lost);
      const { records, isLost } = run(0);
      assert.equal([records, isLost], [lost + 1, true]);
    });
  }
}

test('an oldest segment that has kept only its header does not pass for a truncation', () => {
  run(70);
  truncateSync(segment(0), LOG_BLOCK_BYTES);
  assert.throws(() => run(0), /00\.seg .*incomplete/);
  assert.ok(run(1, { mayRejoin: true }).isLost);
  assert.is(run(0).records, 1);
});

test('an unused segment is not missed once a later run has written', () => {
  run(36);
  run(1);
  rmSync(segment(1));
  assert.is(run(0).records, 37);
});

test('a missing oldest segment is noticed if it had the only records of a group', () => {
  run(1);
  run(0);
  rmSync(segment(0));
  assert.throws(() => run(0), /00\.seg .*record of shard 5/);
  assert.ok(run(1, { mayRejoin: true }).isLost);
  assert.is(run(0).records, 1);
});

test('an extent that a power cut has undone refuses nothing', () => {
  run(1);
  const earlier = extentFile();
  run(1);
  renameSync(extentFile(), earlier);
  assert.is(run(0).records, 2);
  rmSync(extentFile());
  assert.is(run(0).records, 2);
});

test('the end at a clean shutdown protects a log without an extent', () => {
  run(1);
  const { end } = run(1);
  for (const path of [extentFile(), segment(1)]) rmSync(path);
  assert.throws(() => run(0, { expected: { end } }), /01\.seg .*when it was closed/);
});

test('a log that is known to be lost starts a new extent', () => {
  run(1);
  const { end } = run(1);
  for (const number of [0, 1]) rmSync(segment(number));
  run(1, { hasLostState: true, expected: { end } });
  assert.is(run(0).records, 1);
});

test('one of two voters accepts an older copy of its log, but no missing segment', () => {
  run(1);
  const earlier = extentFile();
  const { end } = run(1);
  rmSync(segment(1));
  assert.throws(() => run(0, { mayBeShort: true, expected: { end } }), /is missing/);
  renameSync(extentFile(), earlier);
  truncateSync(segment(0), FIRST_STEP_BYTES);
  assert.is(run(0, { mayBeShort: true, expected: { end } }).records, 1);
});

test('offline tools read a segment that was put back after its loss was recorded', () => {
  run(1);
  run(1);
  renameSync(segment(1), join(directory, 'aside'));
  run(0, { mayRejoin: true });
  renameSync(join(directory, 'aside'), segment(1));
  assert.is(inspectLog(directory).records, 2);
});

test('a start leaves only one extent', () => {
  run(1);
  const earlier = extentFile();
  run(1);
  writeFileSync(earlier, '');
  run(0);
  assert.is(readdirSync(directory).filter((name) => name.endsWith('.extent')).length, 1);
});

test.run();
