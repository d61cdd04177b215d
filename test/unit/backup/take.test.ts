/** A backup holds every shard as of a moment after the call, or says why it cannot. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { liveBackupSource } from '../../../src/backup/live-source.ts';
import { type BackupProgress, takeBackup } from '../../../src/backup/take.ts';
import { SynodError } from '../../../src/base/errors.ts';
import type { Coordinator } from '../../../src/coordinator/coordinator.ts';
import { collect, KvShard, SLOT, sourceOf } from '../../support/backup-kit.ts';
import { codeOf } from '../../support/error-codes.ts';

const test = suite('backup/take');

test('all read barriers pass before any snapshot is requested, and an older snapshot is not used', async () => {
  const calls: string[] = [];
  const shards = [new KvShard({ a: '1' }), new KvShard()];
  const source = sourceOf(shards);
  const progress: BackupProgress[] = [];
  const parts = takeBackup(
    {
      ...source,
      settle: async (shard, timeout) => {
        calls.push(`settle ${shard} ${timeout}`);
        return SLOT;
      },
      requestSnapshot: (shard) => void calls.push(`ask ${shard}`),
      image: async (shard, from) => {
        assert.is(from, SLOT);
        return await source.image(shard, from);
      },
    },
    { timeout: 50, onProgress: (state) => progress.push(state) },
  );
  const bytes = await collect(parts);
  assert.equal(calls, ['settle 0 50', 'settle 1 50', 'ask 0', 'ask 1']);
  assert.equal(progress.at(-1), { done: 2, shards: 2, bytes: bytes.length });
});

test('a failed shard or an abort ends the backup with its error', async () => {
  const full = new SynodError('ERR_SYNOD_DISK_FULL', 'full');
  const failing = sourceOf([new KvShard()], { image: () => Promise.reject(full) });
  assert.is(await codeOf(collect(takeBackup(failing))), 'ERR_SYNOD_DISK_FULL');
  const controller = new AbortController();
  const status = { snapshot: () => 0 };
  const coordinator = {
    parts: {
      config: {},
      routing: { shards: 1 },
      topology: { hosted: [0] },
      images: () => ({ open: async () => undefined }),
    },
    routing: () => ({}),
    statusesOf: () => [status],
    slot: () => ({ post() {} }),
    calls: { failureOf() {} },
  };
  const { requestSnapshot, image } = liveBackupSource(coordinator as unknown as Coordinator);
  const parts = takeBackup(sourceOf([new KvShard()], { requestSnapshot, image }), { signal: controller.signal });
  await parts.next();
  controller.abort();
  assert.is(await codeOf(parts.next()), 'ERR_SYNOD_ABORTED');
});

test('a snapshot is closed even if the consumer stops early', async () => {
  let closed = 0;
  const source = sourceOf([new KvShard({ a: 'x'.repeat(50_000) })]);
  const image = async (shard: number) => {
    const found = await source.image(shard, SLOT);
    return { ...found, close: async () => void closed++ };
  };
  const parts = takeBackup({ ...source, image });
  for (let i = 0; i < 3; i++) await parts.next();
  await parts.return(undefined);
  assert.is(closed, 1);
});

test.run();
