import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HeapMeter } from '../../../../src/replica/status/heap-meter.ts';
import { MemoryGauge } from '../../../../src/rings/memory-gauge.ts';
import { createStatusBlock, StatusReader } from '../../../../src/rings/status-block.ts';

const MIB = 2 ** 20;

/** A heap of 100 MiB, in which a collection takes 10 ms. Sizes are in MiB. */
function make(limit: number) {
  const now = { live: 5, garbage: 0, buffers: 0, store: 0, ms: 0, collections: 0 };
  const heap = {
    limitBytes: 100 * MIB,
    usedBytes: () => (now.live + now.garbage) * MIB,
    bufferBytes: () => now.buffers * MIB,
    collect: () => Object.assign(now, { garbage: 0, ms: now.ms + 10, collections: now.collections + 1 }),
    nowMs: () => now.ms,
  };
  const gauge = new MemoryGauge(new SharedArrayBuffer(128));
  gauge.setLimit(limit * MIB);
  const status = createStatusBlock();
  const meter = new HeapMeter(heap, status, gauge);
  const tick = () => meter.measure(() => now.store * MIB);
  const apply = (change: Partial<typeof now>) => {
    Object.assign(now, change);
    meter.onApplied();
    tick();
  };
  return {
    now,
    gauge,
    tick,
    apply,
    restart: () => new HeapMeter(heap, status, gauge),
    status: new StatusReader(status),
  };
}

const test = suite('replica/status/heap-meter');

test('the heap counts twice, without what the idle thread and the kv store use', () => {
  const { now, gauge, apply, status } = make(1000);
  apply({ live: 15, buffers: 10, store: 7 });
  assert.equal([status.heapBytes / MIB, gauge.usedBytes / MIB, now.collections], [13, 26, 0]);
});

test('garbage is collected instead of causing a refusal', () => {
  const { now, gauge, apply } = make(40);
  apply({ live: 10, garbage: 30 });
  assert.equal([gauge.isFull, now.collections], [false, 1]);
});

test('a full heap is collected after changes only, and for a tenth of the time at most', () => {
  const { now, gauge, apply, tick } = make(0);
  apply({ live: 61 });
  for (let i = 0; i < 3; i++) {
    now.ms += 1000;
    tick();
  }
  assert.equal([gauge.isHeapFull, now.collections], [true, 2]);
  apply({});
  apply({ live: 5, garbage: 56 });
  assert.equal([gauge.isFull, now.collections], [true, 3]);
  now.ms += 90;
  tick();
  assert.equal([gauge.isFull, now.collections], [false, 4]);
});

test('dead buffers that a collection still counts stop counting without another command', () => {
  const { now, gauge, apply, tick } = make(40);
  apply({ live: 20, buffers: 10 });
  assert.equal([gauge.isFull, now.collections], [true, 2], 'the first collection is repeated at once');
  now.buffers = 0;
  now.ms += 180;
  tick();
  assert.is(gauge.isFull, false);
});

test('a restarted worker replaces the figures of its predecessor', () => {
  const { now, gauge, apply, restart } = make(0);
  apply({ live: 70 });
  now.live = 5;
  restart().measure(() => 0);
  assert.equal([gauge.isFull, gauge.usedBytes], [false, 0]);
});

test.run();
