/**
 * Resharding is interrupted before every call that changes the disk: by kill -9, by power cuts, and by I/O errors. The
 * next start must leave exactly the files of the old generation or exactly those of the new one.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../src/base/prng.ts';
import { LATEST_LEVEL } from '../../../src/base/rules.ts';
import { validateOptions } from '../../../src/config/index.ts';
import { kv, openCluster } from '../../../src/index.ts';
import { writeGeneration } from '../../../src/resharding/build/generation-writer.ts';
import { changeGeneration, type GenerationChange } from '../../../src/resharding/build/next-generation.ts';
import { ReshardProgress } from '../../../src/resharding/progress.ts';
import { readStoredCluster, type StoredCluster } from '../../../src/storage/datadir/cluster-directory.ts';
import { clusterFormatOf } from '../../../src/storage/datadir/stored-formats.ts';
import { codeOf } from '../../support/code-of.ts';
import { effort } from '../../support/effort.ts';
import { until } from '../../support/until.ts';
import { ModelDisk, ROOT } from './model-disk.ts';

const [OLD_SHARDS, NEW_SHARDS] = [2, 3];
const KEYS = Array.from({ length: 30 }, (_, n) => `key-${n}`);
const CHILD = fileURLToPath(new URL('./killed-child.js', import.meta.url));

const test = suite('faults: resharding');
const more = effort(test.skip, test);
let root = '';
let original: ModelDisk;
/** For each shard, a replica whose snapshot has all keys. */
let sources: number[];

test.before(async () => {
  root = mkdtempSync(join(tmpdir(), 'synod-reshard-crash-'));
  const directory = join(root, 'original');
  const cluster = await openCluster({ directory, shards: OLD_SHARDS, workers: 2, durability: 'fs' });
  await Promise.all(KEYS.map((key) => kv(cluster).put(key, key)));
  const newest = (shard: number) => cluster.status().shards[shard].replicas.map(({ snapshot }) => snapshot.watermark);
  await cluster.backup(join(root, 'backup'));
  await until(() => [0, 1].every((shard) => Math.max(...newest(shard)) > 0));
  sources = [0, 1].map((shard) => newest(shard).indexOf(Math.max(...newest(shard))));
  await cluster.close();
  original = ModelDisk.load(directory);
});
test.after(() => rmSync(root, { recursive: true, force: true }));

/** Reshards the directory. By default it goes from two logs to one, so that a log directory is removed. */
async function reshard(disk: ModelDisk, logs = 1): Promise<void> {
  using _mounted = disk.mount();
  const change: GenerationChange = {
    ...{ directory: ROOT, old: readStoredCluster(ROOT) as StoredCluster, sources, shards: NEW_SHARDS, logs },
    ...{ owner: { kind: 'kv' }, config: validateOptions({ directory: ROOT, native: 'off' }), isLocked: () => true },
    progress: new ReshardProgress(undefined, OLD_SHARDS, NEW_SHARDS),
  };
  await changeGeneration(change, writeGeneration);
}

/** Completes or rolls back an interrupted resharding, as a start does, and returns the shard count. */
function recover(disk: ModelDisk): number {
  using _mounted = disk.mount();
  return readStoredCluster(ROOT)?.shards as number;
}

/**
 * Describes the disk with one line per path, for comparison. It omits `.json.tmp` files, which a start overwrites, and
 * incarnation numbers, which are random.
 */
function describe(disk: ModelDisk): string[] {
  return disk.list().flatMap(([path, bytes]) => {
    if (path.endsWith('.json.tmp')) return [];
    if (path.endsWith('.json')) return `${path} ${String(bytes).replace(/"(incarnation|crc32c)": ?\d+/g, '')}`;
    return `${path} ${bytes?.length} ${path.endsWith('.snapshot') ? bytes?.toString('base64') : ''}`;
  });
}

/**
 * Yields the disks that a power cut may leave: with none of the unsynced changes, with all, with each one alone, with
 * each one missing, and with random subsets.
 */
function* powerCuts(disk: ModelDisk, random: Prng): Generator<ModelDisk> {
  yield disk.afterPowerCut(() => false, 0);
  yield disk.afterPowerCut(() => true, 0);
  for (let one = 0; one < disk.pendingChanges; one++) {
    yield disk.afterPowerCut((change) => change === one, 0.5);
    yield disk.afterPowerCut((change) => change !== one, 0.5);
  }
  for (let i = 0; i < effort(1, 3); i++) yield disk.afterPowerCut(() => random.chance(0.5), random.float());
}

/** Returns the disk before each step of `work`, and after the last one. */
async function stepsOf(disk: ModelDisk, work: (disk: ModelDisk) => unknown): Promise<ModelDisk[]> {
  const steps: ModelDisk[] = [];
  disk.onStep = () => void steps.push(disk.afterKill());
  await work(disk);
  return [...steps, disk.afterKill()];
}

async function openAndCheck(directory: string, counts = [OLD_SHARDS, NEW_SHARDS]): Promise<number> {
  await using cluster = await openCluster({ directory, durability: 'fs' });
  const entries = await kv(cluster).list('').toArray();
  assert.equal(entries.map(({ value }) => value).sort(), [...KEYS].sort());
  await kv(cluster).put('later', 'write');
  assert.equal(
    readdirSync(directory, { recursive: true }).filter((name) => name.includes('reshard-')),
    [],
  );
  assert.ok(counts.includes(cluster.status().shards.length));
  return cluster.status().shards.length;
}

for (const hasLinks of effort([true], [true, false])) {
  test(`a kill or a power cut at any step leaves one whole generation (hard links: ${hasLinks})`, async () => {
    const random = new Prng(1);
    const steps = await stepsOf(Object.assign(original.afterKill(), { hasLinks }), reshard);
    const last = steps[steps.length - 1];
    const expected = { [OLD_SHARDS]: describe(original), [NEW_SHARDS]: describe(last) } as Record<number, string[]>;
    const seen = new Set<number>();
    const check = (disk: ModelDisk, where: string): number => {
      const shards = recover(disk);
      assert.is(describe(disk).join('\n'), expected[shards].join('\n'), where);
      seen.add(shards);
      return shards;
    };
    for (const [step, disk] of steps.entries()) {
      check(disk.afterKill(), `kill at step ${step}`);
      for (const cut of powerCuts(disk, random)) check(cut, `power cut at step ${step}`);
      // The start after a kill sees changes that are not durable yet, and the power may fail during that start.
      const again = await stepsOf(disk.afterKill(), recover);
      for (const during of again.filter((_, at) => at < effort(6, 12) || random.chance(effort(0.02, 0.2)))) {
        const newest = during.afterPowerCut((change) => change === during.pendingChanges - 1, 0);
        for (const cut of [newest, during.afterPowerCut(() => false, 0)]) check(cut, `second crash after step ${step}`);
      }
    }
    for (const cut of powerCuts(last, random)) assert.is(check(cut, 'after the end'), NEW_SHARDS);
    assert.ok(steps.length > 100 && seen.size === 2);
  });
}

test('a cluster starts with all keys after a power cut in the middle of the switch', async () => {
  const steps = await stepsOf(original.afterKill(), reshard);
  const switching = `"format":${clusterFormatOf(LATEST_LEVEL) + 1}`;
  const switched = steps.filter((disk) => describe(disk).some((line) => line.includes(switching)));
  const directory = join(root, 'cut');
  mkdirSync(directory);
  for (const [path, bytes] of switched[switched.length >> 1].afterPowerCut(() => false, 0).list()) {
    if (bytes === undefined) mkdirSync(join(directory, path), { recursive: true });
    else writeFileSync(join(directory, path), bytes);
  }
  await openAndCheck(directory, [NEW_SHARDS]);
});

test('a full disk at any step is a typed error, and the directory keeps one whole generation', async () => {
  const steps = await stepsOf(original.afterKill(), reshard);
  const newPaths = steps[steps.length - 1].list().map(([path]) => path);
  for (let failing = 0; failing < steps.length - 1; failing += effort(3, 1)) {
    const disk = original.afterKill();
    let step = 0;
    disk.onStep = () => {
      if (step++ === failing) throw Object.assign(new Error('no space left'), { code: 'ENOSPC' });
    };
    // A failed link falls back to a copy, and a log directory that cannot be removed is left empty.
    const code = await codeOf(reshard(disk));
    assert.ok(['ERR_SYNOD_DISK_FULL', 'none'].includes(code), `step ${failing}: ${code}`);
    if (recover(disk) === OLD_SHARDS) assert.equal(describe(disk), describe(original), `step ${failing}`);
    else
      assert.ok(
        newPaths.every((path) => disk.list().some(([found]) => found === path)),
        `step ${failing}`,
      );
  }
});

test('too little free space for the snapshots or for further logs is refused before anything is written', async () => {
  for (const [freeBytes, logs] of [
    [1000, 1],
    [10_000_000, 3],
  ]) {
    const disk = Object.assign(original.afterKill(), { freeBytes, onStep: () => assert.unreachable('a write') });
    assert.is(await codeOf(reshard(disk, logs)), 'ERR_SYNOD_DISK_FULL');
  }
});

more('a real process is killed while it reshards, and the directory opens whole', async () => {
  // Each point is a call of node:fs on the main thread, the end of its path, and its number among such calls.
  const points = [
    ...['renameSync stamp.tmp 2', 'renameSync starts.tmp 4', 'mkdirSync group-1 1', 'linkSync .snapshot 2'],
    ...['renameSync cluster.json.tmp 1', 'rmSync .seg 3', 'renameSync group-1 2', 'renameSync cluster.json.tmp 2'],
    ...['renameSync identity.json.tmp 5', 'renameSync cluster.json.tmp 3'],
  ];
  const counts = new Set<number>();
  for (const point of points) {
    const directory = join(root, 'killed');
    cpSync(join(root, 'original'), directory, { recursive: true });
    const child = spawn(process.execPath, [CHILD, directory, `${NEW_SHARDS}`, ...point.split(' ')], {
      stdio: 'inherit',
    });
    assert.equal(await once(child, 'exit'), [null, 'SIGKILL'], point);
    counts.add(await openAndCheck(directory));
    rmSync(directory, { recursive: true });
  }
  assert.is(counts.size, 2);
});

test.run();
