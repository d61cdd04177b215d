/** Tests publishing snapshots on the snapshot worker's thread. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../src/base/crc32c.ts';
import { type PublishTask, SnapshotPublisher } from '../../../src/coordinator/workers/snapshot-publisher.ts';
import { SnapshotEncoder } from '../../../src/storage/snapshot/format.ts';

const test = suite('coordinator/workers/snapshot-publisher');

test('a valid snapshot is renamed to its final name, and an invalid one fails with a reason', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-publisher-'));
  const publisher = new SnapshotPublisher('auto');
  const task = {
    id: 1,
    directory,
    step: 'publish' as const,
    file: join(directory, 'a.tmp'),
    final: join(directory, 'a.snap'),
    clusterId: 7,
    group: 2,
    watermark: 5,
    from: 0,
    end: 0,
    isUrgent: false,
  };
  const blocks: Uint8Array[] = [];
  new SnapshotEncoder(task, crc32c, (block) => blocks.push(block.slice())).end();
  writeFileSync(task.file, Buffer.concat(blocks));
  assert.is(await publisher.publish(task), '');
  assert.ok(existsSync(task.final));
  writeFileSync(task.file, 'garbage');
  assert.match(await publisher.publish(task), /damaged/);
  assert.match(await publisher.publish({ ...task, file: join(directory, 'none.tmp') }), /ENOENT/);
  await publisher.close();
  rmSync(directory, { recursive: true });
});

test('a thread that cannot start fails its tasks, and a later task starts another', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-publisher-'));
  const preload = join(directory, 'preload.cjs');
  process.env['SYNOD_THREAD_OPTIONS'] = `--require ${JSON.stringify(preload)}`;
  const publisher = new SnapshotPublisher('off');
  delete process.env['SYNOD_THREAD_OPTIONS'];
  const task = { directory, step: 'publish', file: join(directory, 'none.tmp') } as PublishTask;
  const failures = [publisher.publish(task), publisher.publish(task)];
  for (const failure of await Promise.all(failures)) assert.match(failure, /snapshot thread failed.*preload\.cjs/);
  writeFileSync(preload, '');
  assert.match(await publisher.publish(task), /ENOENT.*none\.tmp/);
  await publisher.close();
  rmSync(directory, { recursive: true });
});

test.run();
