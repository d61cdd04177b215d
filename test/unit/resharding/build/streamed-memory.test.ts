/** Resharding, backups, restores and exports keep a bounded amount of memory, however large the store is. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { backupImageOf } from '../../../../src/backup/backup-image.ts';
import { exportValues } from '../../../../src/backup/export.ts';
import { openPartition } from '../../../../src/backup/partition-source.ts';
import { BackupReader } from '../../../../src/backup/reader.ts';
import { stageBackup } from '../../../../src/backup/restore-stage.ts';
import { type BackupSource, takeBackup } from '../../../../src/backup/take.ts';
import { writeBackup } from '../../../../src/backup/writer.ts';
import { writeSnapshotFile } from '../../../../src/capture/snapshot-file.ts';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { imageParts } from '../../../../src/replica/apply/image-parts.ts';
import type { TrackedShard } from '../../../../src/replica/apply/shard-changes.ts';
import { type GenerationTask, writeGeneration } from '../../../../src/resharding/build/generation-writer.ts';
import { Repartition } from '../../../../src/resharding/build/repartition.ts';
import { ScratchFolder } from '../../../../src/resharding/build/scratch-folder.ts';
import { stageOf } from '../../../../src/storage/datadir/generation-switch.ts';
import { openSnapshotFile, snapshotPath } from '../../../../src/storage/snapshot/file-store.ts';
import { readSnapshot, snapshotChecksum } from '../../../../src/storage/snapshot/format.ts';
import { readKvHead } from '../../../../src/wire/kv/image-head.ts';
import { GeneratedShards, MemoryMeter } from '../../../support/generated-shards.ts';
import { finish } from '../../../support/shard-set.ts';

const [OLD_SHARDS, NEW_SHARDS] = [
  [0, 1],
  [0, 1, 2],
];
const [OLD_ID, NEW_ID, SLOT] = [1, 2, 9];
const OWNER = { kind: 'store' } as const;
/** 48 MiB: 24 in an old shard, 16 in a new one, and 8 in a partition. */
const DOCUMENTS = new GeneratedShards(2048, 4052);
const MIB = 2 ** 20;

const test = suite('resharding/build: the memory of streams');
const crc = snapshotChecksum(loadNative('auto').binding);
let root = '';

test.before(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-streams-'));
  for (const group of OLD_SHARDS)
    finish(
      writeSnapshotFile(
        join(root, 'snapshots'),
        { clusterId: OLD_ID, group, watermark: SLOT },
        crc,
        DOCUMENTS.image(group),
      ),
    );
});
test.after(() => rmSync(root, { recursive: true, force: true }));

function assertBelow({ peakBytes, samples }: MemoryMeter, bytes: number): void {
  assert.ok(samples > 0 && peakBytes < bytes, `${peakBytes} bytes were reachable`);
}

const openShard = (folder: string, group: number) =>
  openSnapshotFile(snapshotPath(join(folder, `group-${group}`), SLOT));

/** Reads the new shards, which must be all that the stage holds, and deletes them. Returns their number of keys. */
function takeStage(stage: string): number {
  assert.equal(readdirSync(stage).sort(), ['group-0', 'group-1', 'group-2']);
  let keys = 0;
  for (const group of NEW_SHARDS) {
    const file = openShard(stage, group);
    for (const [part, chunk] of imageParts(
      readSnapshot(file, { clusterId: NEW_ID, group, watermark: SLOT }, crc, true),
    )) {
      assert.is.not(part, 'own');
      if (part === 'storeHead') keys += readKvHead(chunk).keys;
    }
    file.close();
  }
  rmSync(stage, { recursive: true });
  return keys;
}

/** Returns a listener of progress that samples once for each shard and step. */
function sampling(meter: MemoryMeter): (progress: { step?: string; done: number }) => void {
  const seen = new Set<string>();
  return ({ step, done }) => {
    if (seen.size < seen.add(`${step} ${done}`).size) meter.sample();
  };
}

const taskOf = (clusterId: number): GenerationTask => ({
  ...{ dataDir: root, owner: OWNER, timeZone: undefined, native: 'auto', isCompared: true, storeBytesMax: Infinity },
  coldBytesMax: 0,
  old: { shards: 2, logs: 1, routesByTag: true, replicas: 1 },
  next: { clusterId, shards: 3, logs: 1 },
  snapshots: OLD_SHARDS.map((group) => [root, OLD_ID, group, SLOT]),
});

for (const purpose of ['build', 'base', 'check'] as const) {
  test(`a ${purpose} keeps less than four bytes for each small record`, () => {
    const shards = new GeneratedShards(50_000, 4);
    const meter = new MemoryMeter();
    using scratch = Object.assign(new ScratchFolder(join(root, purpose), 3), { bufferBytes: 1 << 15 });
    const repartition = new Repartition({ from: 2, to: 3, routesByTag: true }, OWNER, scratch, crc, purpose);
    for (const shard of OLD_SHARDS) finish(repartition.read(shard, shards.image(shard)));
    meter.sample();
    repartition.check({ replicas: 1 });
    for (const shard of purpose === 'check' ? [] : NEW_SHARDS) {
      let chunks = 0;
      for (const _chunk of finish(repartition.image(shard))) if (++chunks === 70) meter.sample();
      assert.ok(chunks > 70);
    }
    assertBelow(meter, 4 * shards.keys);
  });
}

test('a backup streams, and so do its export, the reading of a partition, and its restore with another count', async () => {
  const file = join(root, 'backup');
  const source: BackupSource = {
    ...{ clusterId: OLD_ID, shards: 2, routesByTag: true, machine: '', stateMs: () => 1, requestSnapshot() {} },
    ...{ settle: async () => SLOT, history: async () => undefined },
    async image(group) {
      const stored = openShard(join(root, 'snapshots'), group);
      const image = { slot: SLOT, source: stored, close: async () => stored.close() };
      return backupImageOf(image, { clusterId: OLD_ID, group, watermark: SLOT }, '', crc);
    },
  };
  let [meter, parts] = [new MemoryMeter(), 0];
  await writeBackup(takeBackup(source, { onProgress: () => ++parts % 20 === 0 && meter.sample() }), file);
  assertBelow(meter, 8 * MIB);

  const count = (items: Iterable<unknown>, sampledAt: number): number => {
    let seen = 0;
    for (const item of items) if (item !== undefined && ++seen % sampledAt === 0) meter.sample();
    return seen;
  };
  meter = new MemoryMeter();
  const exported = new BackupReader(file);
  const values = exportValues(exported, new Uint8Array(), { recipeKeys: 0, hasMachineState: false });
  assert.is(count(values, DOCUMENTS.keys / 2), DOCUMENTS.keys);
  exported.close();
  using partition = await openPartition(file, GeneratedShards.TAGS[1]);
  assert.is(count(partition.entries, DOCUMENTS.keysPerTag), DOCUMENTS.keysPerTag);
  assertBelow(meter, 4 * MIB);

  meter = new MemoryMeter();
  const [reader, stage] = [new BackupReader(file), join(root, 'restored')];
  await stageBackup(reader, { stage, clusterId: NEW_ID, shards: 3, owner: OWNER, leastRevision: 2 }, sampling(meter));
  reader.close();
  assertBelow(meter, 14 * MIB);
  assert.is(takeStage(stage), DOCUMENTS.keys);
});

test('a resharding of final snapshots streams', async () => {
  const meter = new MemoryMeter();
  await writeGeneration(taskOf(NEW_ID), sampling(meter));
  assertBelow(meter, 14 * MIB);
  assert.is(takeStage(stageOf(root, NEW_ID)), DOCUMENTS.keys);
});

test('a resharding that builds ahead streams, and finds the keys that have changed since', async () => {
  const shards = OLD_SHARDS.map((shard) => ({ applied: SLOT, changes: DOCUMENTS.deletions(shard, 8) }) as TrackedShard);
  const meter = new MemoryMeter();
  await writeGeneration({ ...taskOf(7), purpose: 'base' }, sampling(meter), async () => {
    meter.sample();
    return { clusterId: NEW_ID, shards, clocks: undefined };
  });
  assertBelow(meter, 14 * MIB);
  assert.is(takeStage(stageOf(root, NEW_ID)), (DOCUMENTS.keys * 7) / 8);
});

test.run();
