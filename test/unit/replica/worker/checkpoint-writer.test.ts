/** When the checkpoints of replies and of state hashes are appended. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { M_BALLOT, M_SLOT } from '../../../../src/paxos/message.ts';
import type { StateHash } from '../../../../src/replica/apply/state-scanner.ts';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { CheckpointWriter } from '../../../../src/replica/worker/replay-check.ts';
import type { Wal } from '../../../../src/storage/wal/wal.ts';

const test = suite('checkpoint writer');

test('replies wait for the interval, but a state hash is logged before it can stop the replica', () => {
  const records: number[][] = [];
  const scanner = { unlogged: undefined as StateHash | undefined, hashIfCheap() {} };
  const driver = {
    ...{ groupId: 0, appliedWatermark: 0, replica: { state: { configuration: { epoch: 1 } } } },
    applier: { scanner, isComparable: true, knowsDigestAt: () => true, digestAt: () => 7 },
  };
  const log = {
    device: { error: () => 0 },
    stage: () => 0,
    append: (header: Float64Array) => records.push([header[M_SLOT], header[M_BALLOT]]),
  };
  const writer = new CheckpointWriter(driver as unknown as GroupDriver, log as unknown as Wal);
  const tick = (ms: number, appliedWatermark: number): number[][] => {
    driver.appliedWatermark = appliedWatermark;
    writer.write(Float64Array.of(ms));
    return records.splice(0);
  };
  assert.equal(tick(0, 1), [[1, 0]]);
  assert.equal(tick(10, 2), []);
  scanner.unlogged = { watermark: 3, hash: 41 };
  assert.equal(tick(20, 3), [[3, 42]]);
  assert.equal(tick(30, 4), []);
  assert.equal(tick(70, 4), [[4, 0]]);
});

test.run();
