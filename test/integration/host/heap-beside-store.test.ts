/** What a worker counts against the memory budget when a plain state and a store share its thread. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/index.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';

const MIB = 2 ** 20;

const test = suite('the heap beside a store');

test("a large store does not hide a plain state's buffers", async () => {
  using modules = new MachineModules();
  const machine = modules.define(
    'codec: structured, init: () => ({}), apply(state, bytes) { state.bytes = new Uint8Array(bytes); }',
  );
  await using cluster = await modules.open(machine, { spinUs: 0 });
  const value = 'v'.repeat(MIB / 4);
  await Promise.all(Array.from({ length: 80 }, (_, n) => kv(cluster).put(`key-${n}`, value)));
  await cluster.propose('key', 24 * MIB);
  await until(() => cluster.status().workers[0].heapBytes >= 22 * MIB);
  assert.ok(cluster.status().memory.usedBytes >= (20 + 2 * 22) * MIB, 'the store counts once, and the heap twice');
});

test.run();
