/** A file has its name only when all of it is there. */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { writeBackup } from '../../../../src/engine/backup/writer.ts';
import { backupOf, KvShard } from '../../../support/backup-kit.ts';
import { codeOf } from '../../../support/error-codes.ts';

const test = suite<{ root: string }>('engine/backup/writer');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-write-'));
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

async function* inParts(bytes: Uint8Array, size = 1000): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

test('a complete backup replaces the previous file, and a truncated one leaves it unchanged', async ({ root }) => {
  const backup = await backupOf(new KvShard({ a: '1' }));
  const path = join(root, 'nightly');
  writeFileSync(path, 'yesterday');
  assert.is(await codeOf(writeBackup(inParts(backup.subarray(0, -5)), path)), 'ERR_SYNOD_BACKUP');
  assert.equal([readdirSync(root), readFileSync(path, 'utf8')], [['nightly'], 'yesterday']);
  assert.is(await writeBackup(inParts(backup), path), backup.length);
  assert.equal([readdirSync(root), Buffer.compare(readFileSync(path), backup)], [['nightly'], 0]);
});

test('an unwritable path gives an error that names it', async ({ root }) => {
  const backup = await backupOf(new KvShard());
  assert.is(await codeOf(writeBackup(inParts(backup), join(root, 'nowhere', 'file'))), 'ERR_SYNOD_DIRECTORY');
  if (!existsSync('/dev/full')) return;
  const full = new Writable({ write: (_chunk, _encoding, done) => done(new Error('full')) });
  full.on('error', () => {});
  assert.is(await codeOf(writeBackup(inParts(backup), full)), 'ERR_SYNOD_ABORTED');
});

test('the writer waits for a slow stream, and fails if the stream is closed', async () => {
  const backup = await backupOf(new KvShard({ a: 'x'.repeat(100_000) }));
  const stream = new PassThrough({ highWaterMark: 10 });
  const read: Buffer[] = [];
  stream.on('data', (chunk: Buffer) => read.push(chunk));
  await writeBackup(inParts(backup), stream);
  assert.is(Buffer.compare(Buffer.concat(read), backup), 0);
  stream.destroy();
  assert.is(await codeOf(writeBackup(inParts(backup), stream)), 'ERR_SYNOD_ABORTED');
});

test.run();
