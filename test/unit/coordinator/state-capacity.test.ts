import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SHARD_BYTES_MAX } from '../../../src/base/limits.ts';
import { Router } from '../../../src/coordinator/calls/router.ts';
import { MemoryLimit } from '../../../src/coordinator/memory-limit.ts';
import { capacityOf } from '../../../src/coordinator/state-capacity.ts';
import { GAUGE_UNIT_BYTES } from '../../../src/rings/memory-gauge.ts';
import { FakeGroup } from './calls/fake-group.ts';

const GIB = 2 ** 30;
const SHARD = SHARD_BYTES_MAX / GIB;

/** All sizes are in GiB. `fullest` is what the fullest shard's own limit counts. */
function capacity(used: number, fullest: number, { limit = 100, stores = 1, isPlain = false } = {}): number {
  const figures = { usedBytes: used * GIB, limitBytes: limit * GIB, stores, fullestShare: fullest / 8, isPlain };
  return capacityOf(figures) / GIB;
}
const near = (actual: number, expected: number) => assert.ok(Math.abs(actual - expected) < 1e-6, `${actual}`);

const test = suite('coordinator/state-capacity');

test('an empty state can hold what its budget and its shards allow', () => {
  near(capacity(0, 0), SHARD);
  near(capacity(0, 0, { limit: 0 }), SHARD);
  near(capacity(0.001, 0.001, { stores: 12 }), 12 * SHARD);
  assert.equal([capacity(0, 0, { limit: 3 }), capacity(5, 5, { limit: 6 })], [3, 6]);
  assert.equal(
    [100, 0].map((limit) => capacity(0, 0, { limit, isPlain: true })),
    [100, 0],
  );
});

test('the use is near the limit just when a shard is near its own, whatever else counts as used', () => {
  // One shard, three replicas, even shards, one hot shard, large indexes, and a plain state.
  const layouts = [
    [1, 1],
    [3, 3],
    [4, 4],
    [1.1, 16],
    [7, 1],
    [9, 1, true],
  ] as const;
  for (const [factor, stores, isPlain] of layouts) {
    const shareAt = (part: number) =>
      (factor * part * SHARD) / capacity(factor * part * SHARD, part * SHARD, { stores, isPlain });
    for (const part of [0.01, 0.2, 0.49]) assert.ok(shareAt(part) <= 0.501, `${factor} at ${part}`);
    for (const part of [0.51, 0.69, 0.8, 1]) near(shareAt(part), part);
  }
  assert.is(capacity(60, 0.1, { isPlain: true }), 100);
});

function node(limitGib: number) {
  const group = new FakeGroup(1);
  const host = { onLeader() {}, onGroupError() {}, slot: () => ({ isUp: true, epoch: 1 }) };
  const router = new Router({ status: group.statuses }, host, { logs: 1, workers: 1, nodeIds: [0], hosted: [0] });
  router.memory.setLimit(limitGib * GIB);
  const [warnings, shares] = [[] as string[], new Int32Array(1)];
  const warn = (text: string) => void warnings.push(text);
  const limit = new MemoryLimit(router.memory, { id: 0, others: () => [], send() {}, warn, shards: 1, state: router });
  const use = (gib: number): string[] => {
    router.memory.setShare(shares, 0, Math.round((gib * GIB) / GAUGE_UNIT_BYTES));
    group.replicas[0].status.setMemoryShare(gib / 8);
    router.check();
    limit.check();
    return warnings.splice(0);
  };
  return { router, use };
}

test('the warning names the shard count only where that is the remedy', () => {
  const { use } = node(26);
  assert.equal(use(5.9), []);
  assert.match(use(6.1)[0], /6\.1 GiB of the 7\.52 GiB .* shards: 1,.* More memory does not help.* more shards/);
  assert.equal(use(6.2), []);
  assert.match(
    node(7).use(6.1)[0],
    /of the 7 GiB of memory .* more memory \(memoryBytesMax\)\. [^.]* \(coldBytesMax\)\.$/,
  );
});

test('the reserve for ids lies beyond the limit of the budget, of freed memory and of a shard', () => {
  const after = (limit: number, gib: number, freedGib = 0) => {
    const { router, use } = node(limit);
    router.memory.setFreed(new Int32Array(1), 0, (freedGib * GIB) / GAUGE_UNIT_BYTES);
    use(gib);
    return [router.isFull, router.isOverdrawn(0)];
  };
  for (const state of [after(4, 4.05), after(26, 7.6), after(7, 4.05, 4)]) assert.equal(state, [true, false]);
  for (const state of [after(4, 4.07), after(26, 7.7), after(7, 4.15, 4)]) assert.equal(state, [true, true]);
});

test.run();
