/** Tests the node:fs segment pool. Segments are retired in order and durably, and a few are reused under new names. */
import * as nodeFs from 'node:fs';
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SEGMENT_BYTES, LOG_SPARE_SEGMENTS_MAX } from '../../../../src/base/limits.ts';
import { syncDirectory } from '../../../../src/platform/sync-path.ts';
import {
  type FileCalls,
  keepHeadroom,
  removeForeignSpares,
  SegmentPool,
} from '../../../../src/storage/wal/segment-pool.ts';
import { segmentFileName } from '../../../../src/storage/wal/segment-reader.ts';

const test = suite<{ directory: string }>('storage/wal/segment-pool');
test.before.each((context) => {
  context.directory = mkdtempSync(join(tmpdir(), 'synod-spares-'));
});
test.after.each(({ directory }) => rmSync(directory, { recursive: true }));

const pathOf = (directory: string, segment: number) => join(directory, segmentFileName(segment * LOG_SEGMENT_BYTES));

function make(directory: string, count: number): void {
  for (let segment = 0; segment < count; segment++) {
    writeFileSync(pathOf(directory, segment), '');
    truncateSync(pathOf(directory, segment), LOG_SEGMENT_BYTES);
  }
}

test('a new pool has no spare segment', ({ directory }) => {
  assert.not(new SegmentPool(directory, nodeFs).take(0));
  assert.equal(readdirSync(directory), []);
});

test('a retired segment is reused under a new name', ({ directory }) => {
  make(directory, 1);
  const { ino } = statSync(pathOf(directory, 0));
  const spares = new SegmentPool(directory, nodeFs);
  spares.retire(0);
  assert.not(existsSync(pathOf(directory, 0)));
  assert.ok(spares.take(7 * LOG_SEGMENT_BYTES));
  assert.is(statSync(pathOf(directory, 7)).ino, ino);
  assert.not(spares.take(8 * LOG_SEGMENT_BYTES));
});

test('surplus retired segments are deleted', ({ directory }) => {
  make(directory, LOG_SPARE_SEGMENTS_MAX + 2);
  const spares = new SegmentPool(directory, nodeFs);
  for (let segment = 0; segment < LOG_SPARE_SEGMENTS_MAX + 2; segment++) spares.retire(segment * LOG_SEGMENT_BYTES);
  assert.is(readdirSync(directory).length, LOG_SPARE_SEGMENTS_MAX);
});

test('a segment that cannot be removed blocks later ones, and is retried with the next', ({ directory }) => {
  make(directory, 3);
  let isBroken = true;
  const fs: FileCalls = {
    ...nodeFs,
    renameSync: (from, to) => {
      if (isBroken && String(from).endsWith(segmentFileName(0))) throw new Error('no');
      nodeFs.renameSync(from, to);
    },
  };
  const spares = new SegmentPool(directory, fs);
  spares.retire(0);
  spares.retire(LOG_SEGMENT_BYTES);
  assert.ok(existsSync(pathOf(directory, 1)), 'a gap would be damage');
  isBroken = false;
  spares.retire(2 * LOG_SEGMENT_BYTES);
  for (const segment of [0, 1, 2]) assert.not(existsSync(pathOf(directory, segment)));
});

test('a segment is not reused until its removal is durable', ({ directory }) => {
  make(directory, 1);
  const fs: FileCalls = {
    ...nodeFs,
    fsyncSync: () => {
      throw new Error('no');
    },
  };
  const spares = new SegmentPool(directory, fs);
  spares.retire(0);
  assert.not(spares.take(LOG_SEGMENT_BYTES));
});

test('spares of an earlier run are reused unless they are incomplete', ({ directory }) => {
  make(directory, 1);
  new SegmentPool(directory, nodeFs).retire(0);
  writeFileSync(join(directory, 'spare-half.tmp'), 'x');
  const spares = new SegmentPool(directory, nodeFs);
  assert.not(existsSync(join(directory, 'spare-half.tmp')));
  assert.ok(spares.take(LOG_SEGMENT_BYTES));
  assert.not(spares.take(2 * LOG_SEGMENT_BYTES));
});

test('a failure to sync the directory is reported', ({ directory }) => {
  assert.throws(() => syncDirectory(join(directory, 'missing'), nodeFs), /ENOENT/);
});

test('a trimmed segment is deleted instead of recycled', ({ directory }) => {
  make(directory, 1);
  truncateSync(pathOf(directory, 0), 8192);
  new SegmentPool(directory, nodeFs).retire(0);
  assert.equal(readdirSync(directory), []);
});

test('a segment may not take the last sixteenth of a small volume, or the last 32 MiB of a large one', () => {
  const allocate = (total: number, free: number) => () =>
    keepHeadroom('', LOG_SEGMENT_BYTES, { totalBytes: total * 2 ** 20, freeBytes: free * 2 ** 20 });
  for (const [total, least] of [
    [160, 26],
    [100_000, 48],
  ]) {
    assert.not.throws(allocate(total, least));
    assert.throws(allocate(total, least - 1), /ENOSPC/);
  }
});

test('spares that are not older than the oldest segment come from another copy, and are deleted', ({ directory }) => {
  const digits = (number: number): string => String(number).padStart(16, '0');
  const own = [`${digits(3)}.seg`, `${digits(5)}.seg`, `spare-${digits(2)}.tmp`, 'spare-filled.tmp'];
  for (const name of [...own, `spare-${digits(3)}.tmp`, `spare-${digits(7)}.tmp`])
    writeFileSync(join(directory, name), '');
  removeForeignSpares(directory);
  assert.equal(readdirSync(directory).sort(), own);
});

test.run();
