/** A file has its name only when all of it is there. */
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type BackupSource, takeBackup } from '../../../src/backup/take.ts';
import { writeBackup } from '../../../src/backup/writer.ts';
import type { Slot } from '../../../src/base/types.ts';
import { backupOf, CLUSTER, collect, KvShard, SLOT, sourceOf } from '../../support/backup-kit.ts';
import { codeOf } from '../../support/error-codes.ts';
import { withPnpHandles } from '../../support/pnp-handles.ts';

const test = suite<{ root: string }>('backup/writer');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-write-'));
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

async function* inParts(bytes: Uint8Array, size = 1000): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

const ofHistory = (id: number | undefined, reshardings = 0): Partial<BackupSource> => ({
  history: async () => ({ id, ancestors: [], reshardings }),
});

/** Returns a backup of a cluster whose shards are at these slots. */
function backupAt(slots: number[], changes: Partial<BackupSource> = {}): Promise<Uint8Array> {
  const source = sourceOf(
    slots.map(() => new KvShard()),
    changes,
  );
  const image = async (shard: number) => ({ ...(await source.image(shard, SLOT)), slot: slots[shard] as Slot });
  return collect(takeBackup({ ...source, image }));
}

test('a complete backup replaces the previous file, and a truncated one leaves it unchanged', async ({ root }) => {
  const backup = await backupOf(new KvShard({ a: '1' }));
  const path = join(root, 'nightly');
  const yesterday = Buffer.from(await backupAt([SLOT - 1]));
  writeFileSync(path, yesterday);
  assert.is(await codeOf(writeBackup(inParts(backup.subarray(0, -5)), path)), 'ERR_SYNOD_BACKUP');
  assert.equal([readdirSync(root), readFileSync(path)], [['nightly'], yesterday]);
  assert.is(await writeBackup(inParts(backup), path), backup.length);
  assert.equal([readdirSync(root), Buffer.compare(readFileSync(path), backup)], [['nightly'], 0]);
});

test('a backup keeps a file that is not an earlier backup of its cluster, and names it', async ({ root }) => {
  const path = join(root, 'nightly');
  const backup = await backupAt([5, 5]);
  const others = [await backupAt([1, 1], ofHistory(2)), await backupAt([4, 6]), Buffer.from('members: 1@a:7101\n')];
  const obsolete = [await backupAt([5, 5]), await backupAt([5, 4]), Buffer.alloc(0)];
  for (const old of [...others, ...obsolete]) {
    writeFileSync(path, old);
    const warnings: string[] = [];
    await writeBackup(inParts(backup), path, (text) => warnings.push(text));
    assert.is(Buffer.compare(readFileSync(path), backup), 0);
    assert.is(warnings.length, others.includes(old) ? 1 : 0);
    for (const warning of warnings) {
      const kept = /kept as (.*\.kept)/.exec(warning)?.[1] as string;
      assert.is(Buffer.compare(readFileSync(kept), old), 0);
      rmSync(kept);
    }
    assert.equal(readdirSync(root), ['nightly']);
  }
});

test('a file without an identity is replaced only under a random cluster id, and none from after a resharding', async ({
  root,
}) => {
  const none = { history: async () => undefined };
  const resharded = { lineage: [CLUSTER + 1] };
  const cases: [old: Partial<BackupSource>, next: Partial<BackupSource>, isKept: boolean][] = [
    [none, { lineage: [CLUSTER] }, true],
    [none, { ...none, lineage: [CLUSTER] }, true],
    [ofHistory(undefined), ofHistory(undefined), true],
    [{}, none, true],
    [none, resharded, false],
    [none, { hasRandomId: true }, false],
    [{ ...none, clusterId: CLUSTER + 2 }, { hasRandomId: true }, true],
    [ofHistory(2), { hasRandomId: true }, true],
    [ofHistory(1, 1), ofHistory(1, 0), true],
    [ofHistory(1, 0), ofHistory(1, 1), false],
  ];
  for (const [index, [old, next, isKept]] of cases.entries()) {
    const path = join(root, `${index}`);
    const warnings: string[] = [];
    writeFileSync(path, await backupAt([4], old));
    await writeBackup(inParts(await backupAt([5], next)), path, (text) => warnings.push(text));
    assert.is(warnings.length, Number(isKept), `case ${index}`);
  }
});

test('a job that backs up a new cluster on each run keeps three files, among them the largest', async ({ root }) => {
  const path = join(root, 'nightly');
  writeFileSync(`${path}.mine.kept`, 'a file of the user');
  const backups = [await backupOf(new KvShard({ a: 'x'.repeat(999) }))];
  for (let night = 1; night <= 5; night++) backups.push(await backupAt([1], ofHistory(1 + night)));
  for (const backup of backups) await writeBackup(inParts(backup), path);
  const nights = readdirSync(root).map((name) => backups.findIndex((b) => readFileSync(join(root, name)).equals(b)));
  assert.equal([nights.length, [-1, 0, 4, 5].filter((night) => !nights.includes(night))], [5, []]);
});

test('a file that is kept stays at its path until the new backup takes it', async ({ root }) => {
  const path = join(root, 'nightly');
  writeFileSync(path, 'yesterday');
  const backup = await backupAt([1]);
  async function* losingItsFile(): AsyncGenerator<Uint8Array> {
    yield backup;
    for (const name of readdirSync(root)) if (name.endsWith('.part')) rmSync(join(root, name));
  }
  assert.is(await codeOf(writeBackup(losingItsFile(), path)), 'ERR_SYNOD_DIRECTORY');
  assert.is(readFileSync(path, 'utf8'), 'yesterday');
});

test('a backup that overlaps another one to the same path leaves a whole file', async ({ root }) => {
  const [slow, fast] = [await backupOf(new KvShard({ a: '1' })), await backupOf(new KvShard({ a: 'x'.repeat(999) }))];
  const path = join(root, 'nightly');
  async function* interrupted(): AsyncGenerator<Uint8Array> {
    yield slow.subarray(0, 100);
    await writeBackup(inParts(fast), path);
    yield slow.subarray(100, 300);
    assert.is(Buffer.compare(readFileSync(path), fast), 0);
    yield slow.subarray(300);
  }
  await writeBackup(interrupted(), path);
  assert.equal([readdirSync(root), Buffer.compare(readFileSync(path), slow)], [['nightly'], 0]);
});

test('a backup deletes the old unfinished files of its path, and no others', async ({ root }) => {
  const old = ['nightly.1.part', 'nightly.part', 'nightly.1', 'nightly2.1.part'];
  for (const name of [...old, 'nightly.2.part']) writeFileSync(join(root, name), '');
  for (const name of old) utimesSync(join(root, name), 1, 1);
  await writeBackup(inParts(await backupOf(new KvShard())), join(root, 'nightly'));
  assert.equal(readdirSync(root).sort(), ['nightly', 'nightly.1', 'nightly.2.part', 'nightly2.1.part']);
});

test('a backup that replaces a private file is private too', async ({ root }) => {
  const path = join(root, 'nightly');
  writeFileSync(path, '', { mode: 0o600 });
  const { mode } = statSync(path);
  await writeBackup(inParts(await backupOf(new KvShard())), path);
  assert.is(statSync(path).mode, mode);
});

test('an unwritable path gives an error that names it', async ({ root }) => {
  const backup = await backupOf(new KvShard());
  assert.is(await codeOf(writeBackup(inParts(backup), join(root, 'nowhere', 'file'))), 'ERR_SYNOD_DIRECTORY');
  assert.is(await codeOf(writeBackup(inParts(backup), new URL('file:///nightly') as never)), 'ERR_SYNOD_CONFIG');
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

test('a backup follows a symbolic link, and does not replace a pipe', async ({ root }) => {
  if (process.platform === 'win32') return;
  const backup = await backupOf(new KvShard());
  const [link, pipe, loop] = ['latest', 'pipe', 'loop'].map((name) => join(root, name));
  symlinkSync('nightly', link);
  for (const state of ['the file is missing', 'the file exists']) {
    await writeBackup(inParts(backup), link);
    assert.ok(lstatSync(link).isSymbolicLink(), state);
    assert.is(Buffer.compare(readFileSync(join(root, 'nightly')), backup), 0, state);
  }
  execFileSync('mkfifo', [pipe]);
  symlinkSync('loop', loop);
  for (const path of [pipe, loop]) assert.is(await codeOf(writeBackup(inParts(backup), path)), 'ERR_SYNOD_DIRECTORY');
  assert.ok(statSync(pipe).isFIFO());
});

test('an invalid target and a name that is too long give typed errors', async ({ root }) => {
  const backup = await backupOf(new KvShard());
  for (const target of [null, 7, {}, '', 'a\0b'])
    assert.is(await codeOf(writeBackup(inParts(backup), target as never)), 'ERR_SYNOD_CONFIG');
  if (process.platform === 'win32') return;
  for (const length of [254, 300]) {
    const failure = await writeBackup(inParts(backup), join(root, 'x'.repeat(length))).catch((error) => error);
    assert.match(`${failure.code} ${failure.message}`, /^ERR_SYNOD_DIRECTORY .*the name is too long/);
  }
});

test("under Plug'n'Play, the whole backup is synced before it gets its name", async ({ root }) => {
  const backup = await backupOf(new KvShard({ a: '1' }));
  const path = join(root, 'nightly');
  const synced: unknown[] = [];
  await withPnpHandles(
    ({ size }) => void synced.push([size, existsSync(path)]),
    () => writeBackup(inParts(backup), path),
  );
  assert.equal([synced, Buffer.compare(readFileSync(path), backup)], [[[backup.length, false]], 0]);
});

test('a failed fsync leaves no file, and an error without a code shows its own message', async ({ root }) => {
  const backup = await backupOf(new KvShard());
  const path = join(root, 'nightly');
  for (const [cause, detail] of [
    [Object.assign(new Error('i/o error'), { code: 'EIO' }), 'Check its permissions and the disk.'],
    [new Error('Not supported.'), 'Error: Not supported.'],
  ] as const) {
    const { code, message } = await withPnpHandles(
      () => cause,
      () => writeBackup(inParts(backup), path).catch((error) => error),
    );
    assert.equal([code, message], ['ERR_SYNOD_DIRECTORY', `${path} cannot be written. ${detail}`]);
    assert.equal(readdirSync(root), []);
  }
});

test.run();
