/** A power cut must not undo a move to the rewind files once the former name belongs to something else. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SEGMENT_BYTES } from '../../../src/base/limits.ts';
import { syncDirectory } from '../../../src/platform/sync-path.ts';
import { installStage, stageOf } from '../../../src/storage/datadir/generation-switch.ts';
import { listRewindFiles } from '../../../src/storage/rewind/files.ts';
import { keepGeneration, markEnd } from '../../../src/storage/rewind/generation.ts';
import { RewindKeeper } from '../../../src/storage/rewind/keeper.ts';
import { snapshotPath } from '../../../src/storage/snapshot/file-store.ts';
import { segmentFileName } from '../../../src/storage/wal/segment-reader.ts';
import { ModelDisk, ROOT } from './model-disk.ts';

const test = suite('faults: rewind files');
const [OLD, NEW] = [7, 8];
const segmentAt = (n: number): string => join(ROOT, 'log-0', segmentFileName(n * LOG_SEGMENT_BYTES));
const NEW_SNAPSHOT = snapshotPath(join(ROOT, 'snapshots', 'group-0'), 9);

/** A node with three segments, two snapshots and the build of its next generation. */
function nodeDisk(): ModelDisk {
  const disk = Object.assign(new ModelDisk(), { isStrict: true });
  using _mounted = disk.mount();
  const old = [1, 2].map((slot) => snapshotPath(dirname(NEW_SNAPSHOT), slot));
  for (const path of [...[0, 1, 2].map(segmentAt), ...old, snapshotPath(join(stageOf(ROOT, NEW), 'group-0'), 9)]) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, 'x'.repeat(2 ** 15));
  }
  return disk.afterPowerCut(() => true, 1);
}

function keeperOf(recycle: (base: number) => void, bytesMax: number): RewindKeeper {
  let nowMs = 1000;
  return new RewindKeeper({
    ...{ dataDir: ROOT, clusterId: OLD, log: 0, logs: 1, windowMs: 1e9, bytesMax, recycle },
    ...{ wallMs: () => nowMs, reachMs: () => nowMs++, stateBytes: () => 0, oldestSnapshots: () => new Map() },
    isRetired: () => true,
  });
}

/** Yields the disk without any unsynced change, and without each single one. */
function* powerCuts(disk: ModelDisk): Generator<ModelDisk> {
  yield disk.afterPowerCut(() => false, 0);
  for (let one = 0; one < disk.pendingChanges; one++) yield disk.afterPowerCut((change) => change !== one, 0);
}

/** Replaces the generation as `finishGeneration` does, and returns the files that a start would read. */
function install(disk: ModelDisk): string[] {
  using _mounted = disk.mount();
  if (readdirSync(join(ROOT, 'snapshots')).some((name) => name.endsWith('.tmp'))) keepGeneration(ROOT, OLD, 1);
  assert.ok(installStage(ROOT, NEW, 1));
  return disk.list().flatMap(([path, bytes]) => (bytes && !path.includes('rewind') ? join(ROOT, path) : []));
}

for (const keepsOld of [true, false])
  test(`a power cut during or after a resharding leaves no old file in use (old generation kept: ${keepsOld})`, () => {
    const disk = nodeDisk();
    {
      using _mounted = disk.mount();
      if (keepsOld) markEnd(ROOT, { clusterId: OLD, shards: 1, logs: 1 });
      keeperOf(() => {}, 2 ** 30).keepSegment(0);
    }
    const steps: ModelDisk[] = [];
    disk.onStep = () => void steps.push(disk.afterKill());
    install(disk);
    for (const [step, during] of [...steps, disk].entries())
      for (const cut of powerCuts(during)) assert.equal(install(cut), [NEW_SNAPSHOT], `step ${step}`);
    using _mounted = disk.afterPowerCut(() => false, 0).mount();
    assert.is(listRewindFiles(ROOT).length, keepsOld ? 6 : 1);
  });

test('a segment is reused only after its move is durable, and the record of a gap is durable at once', () => {
  const disk = nodeDisk();
  const pending: number[] = [];
  using _mounted = disk.mount();
  const keeper = keeperOf(
    () => {
      syncDirectory(join(ROOT, 'log-0'));
      pending.push(disk.afterPowerCut(() => false, 0).list().length - disk.list().length, disk.pendingChanges);
    },
    0.9 * 2 ** 16,
  );
  for (const n of [0, 1]) keeper.keepSegment(n * LOG_SEGMENT_BYTES);
  assert.equal(pending, [0, 0]);
  keeper.noteGap(0, 5);
  const names = disk.afterPowerCut(() => false, 0).list();
  assert.ok(names.some(([path]) => path.endsWith('.gap')));
});

test.run();
