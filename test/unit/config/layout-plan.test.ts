import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadConfig, validateOptions } from '../../../src/config/index.ts';
import { type Host, type LayoutSettings, planLayout, type StoredLayout } from '../../../src/config/layout-plan.ts';
import { planMemory } from '../../../src/config/memory-budget.ts';

const test = suite('config/layout-plan');

const MIB = 2 ** 20;
const HOST: Host = { cores: 64, budgetBytes: 0, addressBytes: Number.POSITIVE_INFINITY, volume: undefined };
const NODE: LayoutSettings = {
  machine: './m.js',
  shards: 16,
  workers: 'auto',
  durability: 'auto',
  memoryBytesMax: 0,
  directory: '/data',
};
const CLUSTER = { ...NODE, replicas: 3 };
const KV_NODE = { ...NODE, machine: 'kv' };

const byCores = (settings: LayoutSettings, stored?: StoredLayout): number[] =>
  [1, 2, 4, 8, 16, 64].map((cores) => planLayout(settings, stored, { ...HOST, cores }).workers);
const withVolume = (totalMib: number, freeMib = totalMib): Host => ({
  ...HOST,
  volume: { totalBytes: totalMib * MIB, freeBytes: freeMib * MIB },
});
const withBudget = (mib: number): Host => ({ ...HOST, budgetBytes: mib * MIB });

test("a user's machine gets the cores that its replicas and the application leave, up to the shards", () => {
  assert.equal(byCores(CLUSTER), [1, 1, 1, 2, 4, 16]);
  assert.equal(byCores({ ...CLUSTER, replicas: 1 }), [1, 1, 3, 6, 8, 16]);
});

test("a user's machine gets half of a node's cores, but a directory with more logs stays as it is", () => {
  assert.equal(byCores(NODE), [1, 1, 2, 4, 8, 16]);
  const { workers, change, warnings } = planLayout(NODE, { shards: 16, logs: 2 }, { ...HOST, cores: 2 });
  assert.equal([workers, change, warnings], [2, undefined, []]);
});

test('kv gets one worker in a cluster, and one per four cores in a node', () => {
  assert.equal(byCores({ ...CLUSTER, machine: 'kv' }), [1, 1, 1, 1, 1, 1]);
  assert.equal(byCores(KV_NODE), [1, 1, 1, 2, 4, 16]);
});

test('an existing directory gets as many workers as it has logs, if the cores allow', () => {
  assert.equal(byCores(CLUSTER, { shards: 16, logs: 1 }), [1, 1, 1, 1, 1, 1]);
  assert.equal(byCores(KV_NODE, { shards: 16, logs: 3 }), [1, 2, 3, 3, 3, 3]);
});

test('a small memory budget is not spent on threads, even if the directory has logs for them', () => {
  const budgets = [256, 2048, 8192, 32_768].map(withBudget);
  assert.equal(
    budgets.map((host) => planLayout(CLUSTER, undefined, host).workers),
    [1, 1, 4, 16],
  );
  assert.equal(
    budgets.map((host) => planLayout(KV_NODE, { shards: 16, logs: 8 }, host).workers),
    [1, 4, 8, 8],
  );
});

test('auto creates only the logs that fit in half of the free space, but hosts all existing ones', () => {
  const hosts = [withVolume(200), withVolume(1024), withVolume(100_000, 400), withVolume(100_000)];
  assert.equal(
    hosts.map((host) => planLayout(KV_NODE, undefined, host).logs),
    [1, 4, 2, 16],
  );
  assert.is(planLayout(CLUSTER, undefined, withVolume(1024)).logs, 1);
  assert.is(planLayout(KV_NODE, { shards: 1, logs: 1 }, withVolume(200, 150)).logs, 1);
  assert.is(planLayout(KV_NODE, { shards: 16, logs: 8 }, withVolume(200)).workers, 8);
});

test('a cluster whose address space is limited keeps one worker per replica', () => {
  assert.is(planLayout(CLUSTER, undefined, { ...HOST, addressBytes: 2 ** 34 }).workers, 1);
});

test('the result is a valid value of the setting on any host', () => {
  assert.is(planLayout({ ...NODE, shards: 1024 }, undefined, { ...HOST, cores: 256 }).workers, 64);
});

test('a written count asks for more or fewer logs, and auto for neither', () => {
  const stored = { shards: 16, logs: 4 };
  const changes = ([2, 4, 8, 16, 'auto'] as const).map(
    (workers) => planLayout({ ...NODE, workers }, stored, withBudget(256)).change,
  );
  assert.equal(changes, ['fewer logs', undefined, 'more logs', 'more logs', undefined]);
  assert.is(planLayout({ ...NODE, shards: 8 }, stored, HOST).change, 'shards');
});

test('the count that auto chose is still known as such after the settings are copied and validated again', async () => {
  const change = (config: LayoutSettings) => planLayout(config, { shards: 4, logs: 4 }, HOST).change;
  const config = structuredClone(validateOptions({ durability: 'memory', shards: 4 }));
  assert.is(config.workers, 1);
  assert.is(change(validateOptions(config)), undefined);
  assert.is(change((await loadConfig({ options: config })).config), undefined);
  assert.is(change(validateOptions({ ...config, workers: 2 })), 'fewer logs');
  assert.is(change(validateOptions({ durability: 'memory', shards: 4, workers: 1 })), 'fewer logs');
});

test('additional logs that do not fit are refused with the count that does', () => {
  const refusal = (workers: number, host: Host, stateBytes = 0) =>
    planLayout({ ...KV_NODE, workers }, { shards: 1, logs: 1, stateBytes }, host).refusal;
  assert.is(refusal(8, withVolume(200))?.code, 'ERR_SYNOD_DISK_FULL');
  assert.match(refusal(8, withVolume(200))!.message, /needs 685 MiB on the volume of \/data.* 200 MiB.*workers to 2 /);
  assert.is(refusal(2, withVolume(200)), undefined);
  assert.match(refusal(2, withVolume(200), 50 * MIB)!.message, 'workers to 1 ');
  assert.is(refusal(8, withBudget(512))?.code, 'ERR_SYNOD_CONFIG');
  assert.match(refusal(8, withBudget(512))!.message, /864 MiB of memory.*workers to 4 /);
  assert.is(refusal(4, withBudget(512)), undefined);
});

test('what may be on disk does not keep a node from adding workers or shards', () => {
  const stored = { shards: 4, logs: 1, stateBytes: 5000 * MIB };
  for (const change of [
    { workers: 2, shards: 4 },
    { workers: 1, shards: 1024 },
  ]) {
    const refusal = (mib: number) =>
      planLayout({ ...KV_NODE, ...change, coldBytesMax: mib * MIB }, stored, withBudget(1024)).refusal?.code;
    assert.equal([0, 1000, 7000].map(refusal), ['ERR_SYNOD_CONFIG', 'ERR_SYNOD_CONFIG', undefined]);
  }
});

test('additional logs may take the space of the rewind files', () => {
  const refusal = (rewindBytes: number) =>
    planLayout({ ...KV_NODE, workers: 8 }, { shards: 1, logs: 1, rewindBytes }, withVolume(1000, 500)).refusal?.code;
  assert.equal([refusal(0), refusal(300 * MIB)], ['ERR_SYNOD_DISK_FULL', undefined]);
});

test('additional shards that do not fit the memory are refused, unless they add little', () => {
  const refusal = (from: number, shards: number, mib: number) =>
    planLayout({ ...KV_NODE, shards }, { shards: from, logs: 1, stateBytes: 20 * MIB }, withBudget(mib)).refusal;
  assert.is(refusal(4, 1024, 256)?.code, 'ERR_SYNOD_CONFIG');
  assert.match(refusal(4, 1024, 256)!.message, /1024 shards needs 448 MiB of memory.* 256 MiB.*at most 85,/);
  for (const [from, shards, mib] of [
    [4, 85, 256],
    [4, 1024, 0],
    [4, 16, 128],
    [2048, 1024, 256],
  ])
    assert.is(refusal(from, shards, mib), undefined);
  const cluster = { ...KV_NODE, replicas: 3, shards: 64 };
  assert.is(planLayout(cluster, { shards: 1, logs: 1 }, withBudget(512)).refusal, undefined);
});

test('keeping or lowering the number of logs is never refused', () => {
  for (const workers of [4, 8])
    assert.is(planLayout({ ...KV_NODE, workers }, { shards: 8, logs: 8 }, withVolume(100)).refusal, undefined);
});

test('the most useful workers are bounded by the cores, the memory and the volume', () => {
  const hosts = [{ ...HOST, cores: 6 }, withBudget(1024), withVolume(300)];
  assert.equal(
    hosts.map((host) => planLayout(NODE, undefined, host).workersMax),
    [6, 4, 3],
  );
});

test('the state still fits at the shard count that a refusal recommends', () => {
  for (const [mib, stateMib] of [
    [320, 50],
    [512, 10],
    [1024, 300],
    [2048, 1000],
  ]) {
    const stored = { shards: 4, logs: 1, stateBytes: stateMib * MIB };
    const { refusal } = planLayout({ ...KV_NODE, workers: 1, shards: 4096 }, stored, withBudget(mib));
    const shards = Number(/at most (\d+)/.exec(refusal!.message)![1]);
    const plan = planMemory({ ...KV_NODE, shards, memoryBytesMax: mib * MIB }, { replicas: 1, workers: 1, logs: 1 });
    assert.ok(plan.stateBytes > stored.stateBytes + shards * 25 * 1024, `${shards} shards in ${mib} MiB`);
  }
});

test.run();
