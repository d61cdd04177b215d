import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateOptions } from '../../../src/config/index.ts';
import { budgetBytes, planMemory, replyBudgetBytes } from '../../../src/config/memory-budget.ts';

const MIB = 2 ** 20;
const NODE = { replicas: 1, workers: 1, logs: 1 };
const plan = (memoryBytesMax: number, hosted = NODE, durability: 'auto' | 'memory' = 'auto') =>
  planMemory({ memoryBytesMax, durability, shards: 4, machine: 'kv' }, hosted);

const test = suite('config/memory-budget');

test("auto is the container's limit, or else the machine's memory", () => {
  assert.equal(
    [300, 0, 2 ** 64].map((constrained) => budgetBytes('auto', constrained, 1000)),
    [300, 1000, 1000],
  );
  assert.equal([budgetBytes(0, 300, 1000), budgetBytes(5000, 300, 1000)], [0, 5000]);
});

test('a budget in the wrong unit is rejected', () => {
  for (const memoryBytesMax of [512, -1, 1.5 * MIB + 0.5, '1G' as never])
    assert.throws(() => validateOptions({ durability: 'memory', memoryBytesMax }), /memoryBytesMax: .* is invalid/);
});

test('a node with 400 MiB keeps more than a third for the state, and room for a snapshot', () => {
  const { stateBytes, logChunks } = plan(400 * MIB);
  assert.ok(stateBytes > (400 * MIB) / 3 && stateBytes < 200 * MIB, `${stateBytes}`);
  assert.is(logChunks, 2);
});

test('more replicas and snapshots in memory leave less, but never nothing', () => {
  const alone = plan(4096 * MIB);
  assert.is(alone.logChunks, 4);
  assert.ok(plan(4096 * MIB, { ...NODE, replicas: 3 }).stateBytes < alone.stateBytes);
  assert.ok(plan(4096 * MIB, NODE, 'memory').stateBytes < alone.stateBytes / 3);
  assert.is(plan(96 * MIB, { replicas: 15, workers: 8, logs: 8 }).stateBytes, 10 * MIB);
});

test('buffers that cannot fit are reported with a budget that is enough', () => {
  const shortage = (mebibytes: number, shards: number) =>
    planMemory({ memoryBytesMax: mebibytes * MIB, durability: 'auto', shards, machine: 'kv' }, { ...NODE, replicas: 3 })
      .shortage;
  assert.equal([shortage(512, 4), shortage(832, 16), plan(256 * MIB).shortage], [undefined, undefined, undefined]);
  assert.match(shortage(512, 16) ?? '', /of 512 MiB .*shards: 16, replicas: 3.* about 728 MiB.* more than 832 MiB/);
});

test("the buffers of an archive's writer come out of the state's share", () => {
  const config = { memoryBytesMax: 1024 * MIB, durability: 'auto', shards: 4, machine: 'kv' } as const;
  const less = planMemory(config, NODE).stateBytes - planMemory({ ...config, archive: '/backup' }, NODE).stateBytes;
  assert.is(Math.round((1.2 * less) / MIB), 32);
});

test('0 turns the limit off', () => {
  assert.equal(plan(0), { budgetBytes: 0, stateBytes: 0, shardBytes: 0, logChunks: 4, heapBytes: 4096 * MIB });
});

test('replies may hold a sixteenth of the budget, within bounds', () => {
  assert.equal(
    [100, 1024, 65536, 0].map((mebibytes) => replyBudgetBytes(mebibytes * MIB) / MIB),
    [16, 64, 256, 256],
  );
});

test.run();
