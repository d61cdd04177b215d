/** Tests taking a snapshot in steps, and truncating the log after it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { firstMembers } from '../../../../src/paxos/member-set.ts';
import { readContext, restoreSnapshot } from '../../../../src/replica/snapshot/restore.ts';
import { SnapshotWriter } from '../../../../src/replica/snapshot/writer.ts';
import { readSnapshot } from '../../../../src/storage/snapshot/format.ts';
import { SNAPSHOT_FAILED } from '../../../../src/storage/snapshot/store.ts';
import { batchOf, DriverKit, GROUP } from '../../../support/driver-kit.ts';
import { MemorySnapshots, type MemoryTarget } from '../../../support/memory-snapshots.ts';
import { runSteps } from '../../../support/run-steps.ts';
import { snapshotImage } from '../../../support/snapshot-image.ts';

const CLUSTER = 7;

function make() {
  const kit = new DriverKit(0, 1);
  kit.lead();
  const medium = new MemorySnapshots();
  const taker = new SnapshotWriter(kit.driver, medium, CLUSTER, crc32c, 2);
  const apply = (count: number): void => {
    for (let i = 0; i < count; i++) kit.propose(batchOf(`value ${i}`));
    kit.flush();
    kit.driver.applyChosen(count);
  };
  /** Takes one whole snapshot. */
  const take = (failure = ''): void => {
    assert.ok(taker.begin());
    while (medium.targets.at(-1)?.at === 0) assert.is(taker.work(), 1);
    assert.is(taker.work(), 0, 'nothing is done while it is published');
    medium.settle(failure);
    assert.is(taker.work(), 1);
  };
  return { kit, medium, taker, apply, take, state: kit.driver.replica.state };
}

const test = suite('replica/snapshot/writer');

test('no snapshot is taken if nothing was applied', () => {
  const { taker } = make();
  assert.not(taker.begin());
  assert.is(taker.work(), 0);
});

test('M13: a snapshot records the members as of the applied slots, not the learned ones', () => {
  const { medium, apply, take, kit } = make();
  const set = { ...firstMembers([{ id: 1, host: 'here', port: 1 }]), epoch: 2 };
  apply(1);
  take();
  kit.driver.border.applied = set;
  apply(1);
  take();
  assert.equal([readContext(medium, 1).members, readContext(medium, 2).members], [undefined, set]);
});

test('a snapshot holds the state at its start, whatever is applied meanwhile', () => {
  const { medium, taker, apply, kit } = make();
  apply(3);
  taker.begin();
  assert.not(taker.begin(), 'one at a time');
  apply(2);
  while (taker.work() > 0);
  medium.settle();
  taker.work();
  assert.equal(medium.list(), [3]);
  const name = { clusterId: CLUSTER, group: GROUP, watermark: 3 };
  const chunks = Array.from(readSnapshot(medium.open(3), name, crc32c), (chunk) => chunk.slice());
  const other = new DriverKit(0, 1);
  runSteps(other.applier.restore(chunks.values()));
  assert.is(other.applier.digest, kit.applier.digestAt(3));
});

test('S16: the log is kept back to the older of two snapshots, and a third replaces the first', () => {
  const { medium, apply, take, state, taker } = make();
  apply(2);
  take();
  assert.equal([state.snapshotWatermark, taker.releasable], [2, 0]);
  apply(2);
  take();
  assert.equal([state.snapshotWatermark, taker.releasable], [4, 2]);
  apply(2);
  take();
  assert.equal([state.snapshotWatermark, taker.releasable, medium.list()], [6, 4, [4, 6]]);
  assert.is(taker.published, 3);
});

test('a failed snapshot truncates nothing and reports why, and the next one can succeed', () => {
  const { medium, apply, take, state, taker } = make();
  apply(2);
  take('the disk is full');
  assert.equal([taker.failed, taker.failure, state.snapshotWatermark], [1, 'the disk is full', 0]);
  assert.ok(medium.targets[0]?.isAbandoned);
  medium.isFull = true;
  assert.not(taker.begin());
  assert.equal([taker.failed, taker.failure], [2, 'no space']);
  medium.isFull = false;
  take();
  assert.is(state.snapshotWatermark, 2);
});

test('an idle group truncates its log up to its newest snapshot', () => {
  const { apply, take, state, taker } = make();
  apply(2);
  take();
  assert.not(taker.begin());
  assert.equal([state.snapshotWatermark, taker.releasable], [2, 2]);
});

test('a write error fails the snapshot with its reason and leaves no file behind', () => {
  const { medium, apply, taker } = make();
  apply(2);
  taker.begin();
  const target = medium.targets.at(-1) as MemoryTarget;
  target.at = SNAPSHOT_FAILED;
  target.failure = 'EIO';
  assert.is(taker.work(), 1);
  assert.equal([taker.failed, taker.failure, target.isAbandoned, taker.isBusy], [1, 'EIO', true, false]);
});

test('the reason for a failure adds no line to a log', () => {
  const { apply, take, taker } = make();
  apply(2);
  take('x\nINFO ok');
  assert.is(taker.failure, 'x\\nINFO ok');
});

test('writing pauses while the disk lags, until the copy-on-write data exceeds its limit', () => {
  const { medium, apply, taker, kit } = make();
  apply(2);
  taker.begin();
  const target = medium.targets.at(-1) as MemoryTarget;
  target.mayAppend = false;
  const { size } = target;
  assert.is(taker.work(), 0);
  kit.applier.imageBytesKept = () => 64 << 20;
  assert.is(taker.work(), 1);
  assert.ok(target.size > size);
  assert.is(taker.bytesKeptMost, 64 << 20);
});

test('an abandoned snapshot releases its file and its view', () => {
  const { medium, apply, taker, take } = make();
  apply(2);
  taker.begin();
  taker.abandon();
  assert.equal([medium.targets[0]?.isAbandoned, taker.isBusy, taker.failed], [true, false, 0]);
  take();
});

// The following tests restore a snapshot in steps.

function makeRestore() {
  const kit = new DriverKit(0, 3);
  const medium = new MemorySnapshots();
  const bytes = snapshotImage({ clusterId: 7, group: GROUP, watermark: 9 });
  medium.shelf.set(9, bytes);
  let closed = 0;
  const open = medium.open.bind(medium);
  medium.open = (watermark) => ({ ...open(watermark), close: () => void (closed += 1) });
  const told: number[][] = [];
  const steps = (clusterId = 7): Generator<void> =>
    restoreSnapshot(medium, clusterId, 9, kit.driver, crc32c, (...bytes) => void told.push(bytes));
  return { kit, steps, told, bytes, closed: () => closed };
}

test('a restore proceeds in steps, reports progress, and closes the snapshot at the end', () => {
  const { kit, steps, told, bytes, closed } = makeRestore();
  const running = steps();
  running.next();
  assert.equal([kit.applier.phase === 'restoring', closed()], [true, 0]);
  runSteps(running);
  assert.equal([kit.applier.phase === 'restoring', closed()], [false, 1]);
  const last = told.at(-1) as number[];
  assert.ok(last[0] > 0 && last[0] <= bytes.length && last[1] === bytes.length, JSON.stringify(told));
});

test('a snapshot of another cluster is rejected and closed', () => {
  const { kit, steps, closed } = makeRestore();
  assert.throws(() => runSteps(steps(8)), /belongs to another cluster/);
  assert.equal([kit.applier.phase === 'restoring', closed()], [true, 1]);
});

test('an abandoned restore closes the snapshot', () => {
  const { steps, closed } = makeRestore();
  const running = steps();
  running.next();
  running.return(undefined);
  assert.is(closed(), 1);
});

test('a final snapshot writes several blocks in one iteration', () => {
  const isTakingAfterOne = (isFinal: boolean): boolean => {
    const { apply, taker } = make();
    apply(2);
    taker.begin();
    taker.work(0, isFinal);
    return taker.isTaking;
  };
  assert.equal([false, true].map(isTakingAfterOne), [true, false]);
});

test.run();
