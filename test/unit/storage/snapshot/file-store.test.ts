/** Snapshot files. An unfinished file is never listed as a snapshot. */
import { existsSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { extname, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { FileSnapshotStore, type PublishTask } from '../../../../src/storage/snapshot/file-store.ts';
import { readSnapshot, SnapshotEncoder } from '../../../../src/storage/snapshot/format.ts';
import { SNAPSHOT_FAILED, SNAPSHOT_PUBLISHED, SNAPSHOT_PUBLISHING } from '../../../../src/storage/snapshot/store.ts';
import { publish as publishTask } from '../../../../workers/snapshot-worker.ts';

const test = suite('storage/snapshot/file-store');
let root = '';
let tasks: PublishTask[] = [];
let ids = 0;
const MIB = 1 << 20;

test.before.each(() => {
  root = join(mkdtempSync(join(tmpdir(), 'synod-snapshot-files-')), 'group-2');
  tasks = [];
});

test.after.each(() => {
  rmSync(join(root, '..'), { recursive: true });
});

const publish = (task: PublishTask): void => publishTask({ ...task, native: 'off' });

const open = (): FileSnapshotStore => {
  const nextId = (): number => {
    ids += 1;
    return ids;
  };
  return new FileSnapshotStore(root, 7, 2, nextId, (task) => void tasks.push(task));
};

function write(medium: FileSnapshotStore, watermark: number, text: string) {
  const target = medium.create(watermark);
  const name = { clusterId: 7, group: 2, watermark };
  const encoder = new SnapshotEncoder(name, crc32c, (block) => target.append(block));
  encoder.put(Buffer.from(text), 0);
  encoder.end();
  target.publish();
  return target;
}

const textOf = (medium: FileSnapshotStore, watermark: number): string => {
  const source = medium.open(watermark);
  const [chunk] = readSnapshot(source, { clusterId: 7, group: 2, watermark }, crc32c);
  source.close();
  return Buffer.from(chunk as Uint8Array).toString();
};

test('a snapshot is listed only after it has been synced, verified and renamed', () => {
  const medium = open();
  assert.equal(medium.list(), []);
  const target = write(medium, 2 ** 33, 'image');
  assert.is(target.state(), SNAPSHOT_PUBLISHING);
  assert.equal(medium.list(), []);
  const [task] = tasks as [PublishTask];
  publish(task);
  assert.ok(medium.settle(task.id, ''));
  assert.is(target.state(), SNAPSHOT_PUBLISHED);
  assert.equal(medium.list(), [2 ** 33]);
  assert.is(textOf(medium, 2 ** 33), 'image');
  assert.equal(readdirSync(root), ['0000000200000000.snapshot']);
});

test('unfinished files of an earlier worker are removed, and responses to that worker are ignored', () => {
  write(open(), 5, 'half');
  assert.is(readdirSync(root).length, 1);
  const medium = open();
  assert.equal(readdirSync(root), []);
  assert.not(medium.settle((tasks[0] as PublishTask).id, ''));
});

test('a file that differs from what was written is not published', () => {
  const medium = open();
  const target = write(medium, 5, 'image');
  const [task] = tasks as [PublishTask];
  writeFileSync(task.file, 'something else');
  assert.throws(() => publish(task), /damaged/);
  medium.settle(task.id, 'damaged');
  assert.is(target.state(), SNAPSHOT_FAILED);
  target.abandon();
  assert.not(existsSync(task.file));
});

test('appended data is synced in parts, two at a time, and appending waits while the syncs lag', () => {
  const medium = open();
  const target = medium.create(5);
  const block = new Uint8Array(MIB);
  while (target.mayAppend) target.append(block);
  assert.is(target.size, 32 * MIB);
  assert.equal(
    tasks.map(({ step, from, end, isUrgent }) => [step, from / MIB, end / MIB, isUrgent]),
    [
      ['flush', 0, 8, false],
      ['flush', 8, 16, false],
    ],
  );
  const [task] = tasks as [PublishTask];
  publish(task);
  medium.settle(task.id, '');
  assert.ok(target.mayAppend);
  target.append(block);
  assert.equal([tasks[2]?.from, tasks[2]?.end], [16 * MIB, 33 * MIB], 'all that came meanwhile');
  medium.settle((tasks[1] as PublishTask).id, 'EIO');
  assert.equal([target.state(), target.failure], [SNAPSHOT_FAILED, 'EIO']);
  target.abandon();
});

test('data appended without waiting is synced even if nothing more is appended', () => {
  const medium = open();
  const target = medium.create(5);
  const block = new Uint8Array(MIB);
  while (target.size < 80 * MIB) target.append(block);
  for (const { id } of tasks.slice()) medium.settle(id, '');
  assert.not(target.mayAppend);
  assert.equal([tasks[2]?.from, tasks[2]?.end], [16 * MIB, 80 * MIB]);
  medium.settle((tasks[2] as PublishTask).id, '');
  assert.ok(target.mayAppend);
  assert.is(tasks.length, 3);
  target.abandon();
});

test('if appending cannot wait, syncs stop yielding to the WAL, and publishing syncs the rest', () => {
  const medium = open();
  const target = medium.create(5);
  const block = new Uint8Array(MIB);
  while (target.size < 80 * MIB) target.append(block);
  medium.settle((tasks[0] as PublishTask).id, '');
  target.append(block);
  assert.equal([tasks[2]?.end, tasks[2]?.isUrgent], [81 * MIB, true]);
  target.append(block);
  target.publish();
  assert.is(tasks.length, 3, 'what is under way is awaited');
  for (const { id } of tasks.slice(1)) medium.settle(id, '');
  assert.equal([tasks.at(-1)?.step, tasks.at(-1)?.from, tasks.at(-1)?.end], ['publish', 81 * MIB, 82 * MIB]);
  target.abandon();
});

test('the snapshot worker reads a published file to its end and reports whether it is valid', () => {
  const medium = open();
  write(medium, 5, 'image');
  publish(tasks[0] as PublishTask);
  const answer = medium.verify(5);
  assert.is(answer(), SNAPSHOT_PUBLISHING);
  publish(tasks[1] as PublishTask);
  medium.settle((tasks[1] as PublishTask).id, '');
  assert.is(answer(), SNAPSHOT_PUBLISHED);
  writeFileSync(join(root, '0000000000000005.snapshot'), 'rot');
  const late = medium.verify(5);
  assert.throws(() => publish(tasks[2] as PublishTask), /damaged/);
  medium.settle((tasks[2] as PublishTask).id, 'damaged');
  assert.is(late(), SNAPSHOT_FAILED);
});

test('a check that cannot run does not condemn the file', () => {
  const medium = open();
  for (const failure of ['the snapshot thread failed: no module', 'EMFILE: too many open files', 'EIO: i/o error']) {
    const answer = medium.verify(5);
    medium.settle((tasks.at(-1) as PublishTask).id, failure);
    assert.is(answer(), failure.startsWith('EIO') ? SNAPSHOT_FAILED : SNAPSHOT_PUBLISHED);
  }
});

test('one damaged file is kept for inspection, and disk usage counts all files', () => {
  const medium = open();
  for (const watermark of [5, 6]) {
    write(medium, watermark, 'x');
    publish(tasks.at(-1) as PublishTask);
    medium.setAside(watermark);
  }
  assert.equal(readdirSync(root), ['0000000000000006.snapshot.damaged']);
  const { size } = statSync(join(root, '0000000000000006.snapshot.damaged'));
  assert.is(medium.bytes(), size);
  write(medium, 7, 'x');
  publish(tasks.at(-1) as PublishTask);
  assert.is(medium.bytes(), 2 * size);
  assert.is(medium.publishedAt(7), statSync(join(root, '0000000000000007.snapshot')).mtimeMs);
  assert.is(medium.publishedAt(8), 0);
});

test('snapshots are listed in order and can be removed; other files are left alone', () => {
  const medium = open();
  for (const watermark of [300, 20, 1000]) {
    write(medium, watermark, 'x');
    publish(tasks.at(-1) as PublishTask);
  }
  writeFileSync(join(root, 'notes.txt'), '');
  assert.equal(medium.list(), [20, 300, 1000]);
  medium.remove(300);
  assert.equal(medium.list(), [20, 1000]);
  medium.setAside(20);
  assert.equal(medium.list(), [1000]);
  assert.ok(readdirSync(root).includes('0000000000000014.snapshot.damaged'));
});

test('a snapshot whose sync failed is not published, whether it fails before or after the request', () => {
  const medium = open();
  const target = medium.create(5);
  target.append(new Uint8Array(9 << 20));
  target.publish();
  assert.equal(
    tasks.map(({ step }) => step),
    ['flush'],
    'the kernel tells of a failed write once: the last flush must not come before this answer',
  );
  medium.settle((tasks[0] as PublishTask).id, 'EIO');
  assert.equal([target.state(), target.failure, tasks.length], [SNAPSHOT_FAILED, 'EIO', 1]);
  const other = medium.create(6);
  other.append(new Uint8Array(9 << 20));
  medium.settle((tasks[1] as PublishTask).id, 'EIO');
  other.publish();
  assert.equal([other.state(), tasks.length], [SNAPSHOT_FAILED, 2]);
});

/** Writes a snapshot outside the store. `placeLegacy` moves it in, under the name that release 0.10 uses. */
function writeLegacy(watermark: number, text: string): void {
  write(open(), watermark, text);
  const task = tasks.at(-1) as PublishTask;
  publish(task);
  renameSync(task.final, join(root, '..', `${watermark}`));
}

function placeLegacy(watermark: number): void {
  renameSync(join(root, '..', `${watermark}`), join(root, `000000000000000${watermark}.snap`));
}

test('a store renames the snapshots named .snap, also after an interrupted attempt', () => {
  writeLegacy(1, 'first');
  writeLegacy(3, 'third');
  write(open(), 2, 'second');
  publish(tasks.at(-1) as PublishTask);
  for (const watermark of [1, 3]) placeLegacy(watermark);
  const store = open();
  assert.equal(readdirSync(root).map(extname), ['.snapshot', '.snapshot', '.snapshot']);
  assert.equal(
    store.list().map((watermark) => textOf(store, watermark)),
    ['first', 'second', 'third'],
  );
});

test('a snapshot that was not renamed is read and removed under its legacy name', () => {
  writeLegacy(1, 'first');
  const store = open();
  placeLegacy(1);
  assert.equal([store.list(), textOf(store, 1)], [[1], 'first']);
  store.remove(1);
  assert.equal(readdirSync(root), []);
});

test('if a snapshot has both names, neither file is overwritten, and the legacy one replaces a damaged one', () => {
  writeLegacy(1, 'legacy');
  write(open(), 1, 'current');
  publish(tasks.at(-1) as PublishTask);
  placeLegacy(1);
  const store = open();
  assert.equal([store.list(), textOf(store, 1)], [[1], 'current']);
  store.setAside(1);
  assert.is(textOf(open(), 1), 'legacy');
});

test.run();
