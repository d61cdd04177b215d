/** Tests that an inspection reports a log as recovery would read it, and changes nothing. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { type DumpedRecord, findLogs, inspectLog } from '../../../../src/storage/wal/inspect.ts';
import { MARK_LOST_STATE } from '../../../../src/storage/wal/lost-state.ts';
import { segmentFileName } from '../../../../src/storage/wal/segment-reader.ts';
import {
  appendCheckpoint,
  appendDurably,
  appendMark,
  appendPromise,
  IDENTITY,
  open,
} from '../../../support/log-fixture.ts';
import { TestMedium } from '../../../support/test-device.ts';

const test = suite<{ directory: string }>('storage/wal/inspect');

test.before.each((context) => {
  context.directory = mkdtempSync(join(tmpdir(), 'synod-inspection-'));
});
test.after.each(({ directory }) => rmSync(directory, { recursive: true }));

function save(medium: TestMedium, directory: string): void {
  mkdirSync(directory, { recursive: true });
  for (const [base, bytes] of medium.segments) writeFileSync(join(directory, segmentFileName(base)), bytes);
}

/** Two incarnations: a promise and three votes, then one vote. */
function twoLives(): TestMedium {
  const first = open(new TestMedium());
  appendPromise(first.log, 1);
  for (const slot of [4, 5, 6]) appendDurably(first, slot, 'value');
  const second = open(first.medium);
  appendDurably(second, 7, 'more');
  return first.medium;
}

test('an inspection reports the segments, the records by kind, the end, and the state of each group', ({
  directory,
}) => {
  save(twoLives(), directory);
  const log = inspectLog(directory);
  assert.equal(log.identity, IDENTITY);
  assert.equal([log.incarnation, log.records, log.kinds], [2, 5, { promise: 1, vote: 4 }]);
  assert.equal(
    log.segments.map(({ file, base, hasHeader, generation, incarnation, isForgotten }) => [
      file,
      base,
      hasHeader,
      generation,
      incarnation,
      isForgotten,
    ]),
    [0, 1].map((segment) => {
      const base = segment * LOG_SEGMENT_BYTES;
      return [join(directory, segmentFileName(base)), base, true, segment + 1, segment + 1, false];
    }),
  );
  assert.equal(log.groups, [
    {
      group: 5,
      records: 5,
      promisedBallot: `${2 ** 20}.1`,
      commitWatermark: 7,
      truncationPoint: 0,
      firstSlot: 4,
      lastSlot: 7,
      isRejoining: false,
    },
  ]);
  assert.is(log.endPosition, LOG_SEGMENT_BYTES + 2 * LOG_BLOCK_BYTES);
  assert.equal([log.tornTail, log.damage], [false, undefined]);
});

test('a checkpoint has a name, and its hash of a plain state is not taken for a ballot', ({ directory }) => {
  const fixture = open(new TestMedium());
  appendCheckpoint(fixture.log, 3, 2 ** 32 - 1);
  fixture.log.submit(true);
  fixture.device.completeAll();
  save(fixture.medium, directory);
  const dump: string[] = [];
  const { groups } = inspectLog(directory, ({ kind, ballot }) => dump.push(`${kind} ${ballot}`));
  assert.equal([groups[0].promisedBallot, groups[0].commitWatermark, dump], ['0.0', 3, ['checkpoint 0.0']]);
});

test('a torn tail is reported, but not as damage', ({ directory }) => {
  const fixture = open(new TestMedium());
  appendDurably(fixture, 1, 'value');
  appendPromise(fixture.log, 2);
  fixture.log.submit(false);
  fixture.device.tear(0, (sector) => sector > 0);
  fixture.medium.write(2 * LOG_BLOCK_BYTES, Uint8Array.of(1, 2, 3, 4));
  save(fixture.medium, directory);
  const { tornTail, damage, records } = inspectLog(directory);
  assert.equal([tornTail, damage, records], [true, undefined, 1]);
});

test('damage is reported with its file, offset and preceding slot, and groups that lost state are listed', ({
  directory,
}) => {
  const { medium } = open(new TestMedium());
  const fixture = open(medium);
  for (const slot of [1, 2, 3]) appendDurably(fixture, slot, 'value');
  medium.flip(LOG_SEGMENT_BYTES + 2 * LOG_BLOCK_BYTES + 20);
  save(medium, directory);
  const { damage, records } = inspectLog(directory);
  assert.is(damage?.segment, join(directory, segmentFileName(LOG_SEGMENT_BYTES)));
  assert.equal([damage?.offset, damage?.behind, records], [2 * LOG_BLOCK_BYTES, { group: 5, slot: 1 }, 1]);
  open(medium, true);
  save(medium, directory);
  const after = inspectLog(directory);
  assert.is(after.damage, undefined);
  assert.ok(after.segments.at(-1)?.isForgotten);
  assert.equal([after.groups[0]?.isRejoining, after.hasLostRecords], [true, true]);
  appendDurably(open(medium), 2, 'value');
  save(medium, directory);
  assert.not(inspectLog(directory).hasLostRecords, 'a vote proves the rejoin');
});

test('a loss is reported if no record is left, and if only a mark states it', ({ directory }) => {
  const { medium } = open(new TestMedium());
  appendDurably(open(medium), 1, 'value');
  open(medium);
  medium.segments.delete(LOG_SEGMENT_BYTES);
  open(medium, true);
  save(medium, join(directory, 'empty'));
  const { records, hasLostRecords } = inspectLog(join(directory, 'empty'));
  assert.equal([records, hasLostRecords], [0, true]);
  for (const flags of [0, MARK_LOST_STATE]) {
    const fixture = open(new TestMedium());
    appendMark(fixture.log, 3, flags);
    fixture.log.submit(true);
    fixture.device.completeAll();
    save(fixture.medium, directory);
    assert.is(inspectLog(directory).hasLostRecords, flags !== 0);
  }
});

test('a dump shows every record in order', ({ directory }) => {
  save(twoLives(), directory);
  const records: DumpedRecord[] = [];
  inspectLog(directory, (record) => records.push(record));
  assert.equal(
    records.map(({ kind, slot, valueBytes }) => `${kind} ${slot} ${valueBytes}`),
    ['promise 1 0', 'vote 4 5', 'vote 5 5', 'vote 6 5', 'vote 7 4'],
  );
  const last = records.at(-1) as DumpedRecord;
  assert.equal(
    [last.file, last.position - last.offset],
    [join(directory, segmentFileName(LOG_SEGMENT_BYTES)), LOG_SEGMENT_BYTES],
  );
});

test('an empty log, and one whose only header is corrupt, are reported as such', ({ directory }) => {
  const { medium } = open(new TestMedium());
  medium.flip(10);
  save(medium, directory);
  const { identity, segments, records } = inspectLog(directory);
  assert.equal([identity, segments[0]?.hasHeader, records], [undefined, false, 0]);
});

test('logs are found only in the directory of a log, a replica, a node or a cluster', ({ directory }) => {
  const medium = twoLives();
  const logs = ['replica-0/log-0', 'replica-0/log-1', 'replica-10/log-0', 'replica-2/log-0'].map((name) =>
    join(directory, name),
  );
  for (const log of logs) save(medium, log);
  assert.equal(findLogs(logs[0] as string), [logs[0]]);
  assert.equal(findLogs(join(directory, 'replica-0')), logs.slice(0, 2));
  assert.equal(findLogs(directory), [logs[0], logs[1], logs[3], logs[2]], 'by number');
  mkdirSync(join(directory, 'other'));
  for (const name of ['other', 'none'])
    assert.throws(
      () => findLogs(join(directory, name)),
      (error: { code: string }) => error.code === 'ERR_SYNOD_DIRECTORY',
    );
});

test('reading changes nothing', ({ directory }) => {
  save(twoLives(), directory);
  const look = (): string =>
    readdirSync(directory)
      .map((name) => {
        const { mtimeMs, ctimeMs, size } = statSync(join(directory, name));
        return `${name} ${mtimeMs} ${ctimeMs} ${size} ${readFileSync(join(directory, name)).toString('base64')}`;
      })
      .join('\n');
  const before = look();
  inspectLog(directory, () => {});
  findLogs(directory);
  assert.is(look(), before);
});

test.run();
