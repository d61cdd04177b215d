/** Identity files are whole or as before, and name themselves where they cannot be read or written. */
import { existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import {
  makeDirectory,
  mintId,
  prepareDirectory,
  readJson,
  writeDurably,
} from '../../../../src/storage/datadir/files.ts';

const test = suite('storage/datadir/files');
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-files-'));
});

test.after.each(() => {
  rmSync(root, { recursive: true, force: true });
});

function failure(call: () => unknown): SynodError {
  try {
    call();
  } catch (error) {
    return error as SynodError;
  }
  throw new Error('it did not throw');
}

test('a written file is read back, and no temporary file remains', () => {
  const path = join(root, 'a.json');
  writeDurably(root, path, { one: 1 });
  writeDurably(root, path, { one: 2 });
  assert.equal(readJson(path), { one: 2 });
  assert.not(existsSync(`${path}.tmp`));
  assert.is(readFileSync(path, 'utf8'), '{"one":2, "crc32c": 540209650}\n');
});

test('a read or write failure is an error that names the path', () => {
  const path = join(root, 'a.json');
  writeFileSync(path, '{ half');
  assert.is(failure(() => readJson(path)).code, 'ERR_SYNOD_DIRECTORY');
  assert.match(failure(() => readJson(path)).message, path);
  const beneath = join(path, 'b');
  assert.is(failure(() => writeDurably(path, beneath, {})).code, 'ERR_SYNOD_DIRECTORY');
  assert.is(failure(() => prepareDirectory(beneath)).code, 'ERR_SYNOD_DIRECTORY');
});

test('on a full disk the old file is kept, and a later retry may succeed', () => {
  if (!existsSync('/dev/full')) return;
  const path = join(root, 'a.json');
  writeDurably(root, path, { one: 1 });
  symlinkSync('/dev/full', `${path}.tmp`);
  const error = failure(() => writeDurably(root, path, { one: 2 }));
  assert.equal([error.code, error.retryable], ['ERR_SYNOD_DISK_FULL', true]);
  assert.equal(readJson(path), { one: 1 });
});

test('exactly the directories that gained an entry are fsynced', () => {
  const synced: string[] = [];
  const sync = (path: string): void => void synced.push(path);
  makeDirectory(join(root, 'a', 'b', 'c'), sync);
  assert.equal(synced, [join(root, 'a', 'b'), join(root, 'a'), root]);
  makeDirectory(join(root, 'a', 'b', 'c'), sync);
  assert.is(synced.length, 3);
  makeDirectory(join(root, 'a', 'b', 'd'), sync);
  assert.equal(synced.slice(3), [join(root, 'a', 'b')]);
});

test('ids are positive, below 2^53, and unique', () => {
  const ids = Array.from({ length: 1000 }, mintId);
  assert.ok(ids.every((id) => Number.isSafeInteger(id) && id > 0));
  assert.is(new Set(ids).size, ids.length);
});

test('an edited file is refused because of its checksum', () => {
  const path = join(root, 'edited.json');
  writeFileSync(path, '{"one":3, "crc32c": 540209650}');
  assert.throws(() => readJson(path), /edited.json fails its checksum/);
});

test.run();
