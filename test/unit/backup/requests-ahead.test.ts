/** A backup of many shards keeps few snapshot requests pending. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type BackupSource, takeBackup } from '../../../src/backup/take.ts';
import type { Slot } from '../../../src/base/types.ts';

const test = suite('backup/take: requests ahead');

test('each snapshot is requested once before it is read, and few are pending at a time', async () => {
  const pending = new Set<number>();
  let [requests, most] = [0, 0];
  const source: BackupSource = {
    ...{ clusterId: 1, shards: 500, machine: 'kv', routesByTag: true },
    stateMs: () => undefined,
    settle: async () => 1 as Slot,
    history: async () => undefined,
    requestSnapshot(shard) {
      requests += 1;
      most = Math.max(most, pending.add(shard).size);
    },
    async image(shard, slot) {
      assert.ok(pending.delete(shard));
      return { slot, measure: async () => 0, async *parts() {}, close: async () => {} };
    },
  };
  for await (const _part of takeBackup(source));
  assert.equal([requests, most], [500, 64]);
});

test.run();
