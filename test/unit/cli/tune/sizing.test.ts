/** The calculator grows where a node does. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { shardsToHold, sizeOf } from '../../../../src/cli/tune/sizing.ts';
import { planMemory } from '../../../../src/config/index.ts';

const SMALL = { members: 3, isNode: true, workers: 1, keys: 0, bytesPerKey: 128, snapshotLogBytes: 2 ** 28 };

const test = suite('cli/tune/sizing');

test('the estimate grows with the state (memory, snapshots) and with the workers (threads, memory, log)', () => {
  const [none, state, workers] = [SMALL, { ...SMALL, keys: 1e7 }, { ...SMALL, workers: 2 }].map(sizeOf) as [
    ReturnType<typeof sizeOf>,
    ReturnType<typeof sizeOf>,
    ReturnType<typeof sizeOf>,
  ];
  assert.equal([none.threads, workers.threads], [3, 6], 'only several workers need a thread for the transport');
  assert.is(sizeOf({ ...SMALL, isNode: false, workers: 2 }).threads, 5);
  assert.is(state.diskBytes - none.diskBytes, 3 * 1.28e9 + 3 * (1.28e9 - 2 ** 28), 'the snapshot interval grows too');
  const budget = {
    memoryBytesMax: Math.ceil(state.memoryBytes),
    durability: 'auto',
    shards: 64,
    machine: 'kv',
  } as const;
  assert.ok(planMemory(budget, { replicas: 1, workers: 1, logs: 1 }).stateBytes >= 1.28e9);
  assert.ok(state.memoryBytes - none.memoryBytes >= 1.28e9);
  assert.is(workers.diskBytes, 2 * none.diskBytes);
  assert.ok(workers.memoryBytes > none.memoryBytes);
});

test('the fewest shards hold twice the state, in 8 GiB each and in a Map each', () => {
  assert.is(shardsToHold(1e5, 64, false), 1);
  assert.is(shardsToHold(1e8, 512, false), 16);
  assert.equal([shardsToHold(1e8, 64, false), shardsToHold(1e8, 64, true)], [4, 16]);
});

test('with coldBytesMax, the state needs a tenth of the memory and of the shards, and more disk', () => {
  const [whole, paged] = [false, true].map((isPaged) => sizeOf({ ...SMALL, keys: 1e9, isPaged }));
  assert.ok(paged.memoryBytes < whole.memoryBytes / 9 && paged.coldBytes > 1.28e11);
  assert.is(paged.diskBytes, whole.diskBytes + paged.coldBytes);
  assert.is(shardsToHold(1e8, 512, true, true), 2);
});

test.run();
