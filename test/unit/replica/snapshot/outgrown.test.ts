/** Deletes during a snapshot copy no more than their share of the memory, and the snapshot is then taken again. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { SnapshotManager } from '../../../../src/replica/snapshot/manager.ts';
import { SnapshotThrottle } from '../../../../src/replica/snapshot/throttle.ts';
import { StoreMeter } from '../../../../src/replica/status/store-meter.ts';
import { MemoryGauge } from '../../../../src/rings/memory-gauge.ts';
import { createStatusBlock } from '../../../../src/rings/status-block.ts';
import { item } from '../../../../src/wire/kv/encode.ts';
import { batchOf, DriverKit } from '../../../support/driver-kit.ts';
import { portableBulk } from '../../../support/in-thread-cluster.ts';
import { MemorySnapshots } from '../../../support/memory-snapshots.ts';
import { bytes, UpgradedKv } from '../../../support/upgraded-kv.ts';

const test = suite('replica/snapshot: a store that outgrows its snapshot');
const [COUNT, VALUE_BYTES] = [400, 10_000];
const LIMIT_BYTES = COUNT * VALUE_BYTES;

const put = (n: number) => item.put(bytes(`key-${n}`), new Uint8Array(VALUE_BYTES).fill(n));
const remove = (n: number) => item.delete(bytes(`key-${n}`));

/** Changes `count` keys of a full store just after its snapshot has begun. */
function changeDuringSnapshot(change: typeof put, count: number, limitBytes = LIMIT_BYTES) {
  const [kit, store, medium] = [new DriverKit(0, 1), new UpgradedKv(), new MemorySnapshots()];
  const gauge = new MemoryGauge(new SharedArrayBuffer(128));
  gauge.setLimit(limitBytes);
  const meter = new StoreMeter(store.machine, createStatusBlock(), gauge, false);
  kit.lead();
  kit.propose(batchOf('value'));
  kit.flush();
  kit.driver.applyChosen(1);
  kit.applier.image = () => store.machine.snapshot()[Symbol.iterator]();
  const manager = new SnapshotManager({
    ...{ driver: kit.driver, store: medium, clusterId: 7, crc: crc32c, transport: kit.transport, bulk: portableBulk },
    ...{
      everyBytes: 0,
      everyMs: 0,
      kept: 2,
      turn: new SnapshotThrottle(new Float64Array(1), 0),
      prng: new Prng(1),
      meter,
    },
    ...{ warn: assert.unreachable, onFailure: () => {} },
  });
  for (let n = 0; n < COUNT; n++) store.run([put(n)]);
  manager.request();
  manager.work(0);
  let copiedBytes = 0;
  for (let n = 0; n < count; n++) {
    store.run([change(n)]);
    copiedBytes = Math.max(copiedBytes, store.machine.snapshotBytesKept());
  }
  meter.measure(1);
  for (let tick = 0; tick < 1000; tick++) {
    if (meter.tick()) manager.request();
    manager.work(0);
  }
  medium.settle('');
  manager.work(0);
  assert.equal([manager.writer.published, manager.writer.failed], [1, 0]);
  return { copiedBytes, attempts: medium.targets.length, size: kit.driver.replica.state.snapshotBytes };
}

test('a store that is emptied gives up its snapshot, and gets a small one', () => {
  const { copiedBytes, attempts, size } = changeDuringSnapshot(remove, COUNT);
  assert.ok(copiedBytes < LIMIT_BYTES / 9, `${copiedBytes}`);
  assert.equal([attempts, changeDuringSnapshot(remove, 0).size - size >= LIMIT_BYTES], [2, true]);
});

test('a few deletes, deletes with memory to spare, and overwrites keep their snapshot', () => {
  assert.is(changeDuringSnapshot(remove, COUNT / 20).attempts, 1);
  for (const limitBytes of [0, 20 * LIMIT_BYTES])
    assert.is(changeDuringSnapshot(remove, COUNT, limitBytes).attempts, 1);
  assert.is(changeDuringSnapshot(put, COUNT).attempts, 1);
});

test.run();
