/** Tests how the snapshot interval and the warning at startup follow the volume. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SNAPSHOT_LOG_BYTES_DEFAULT } from '../../../../src/base/limits.ts';
import { fittingInterval, volumeWarning } from '../../../../src/replica/snapshot/volume.ts';

const MIB = 2 ** 20;
const CLUSTER = { everyBytes: SNAPSHOT_LOG_BYTES_DEFAULT, kept: 2, logs: 3 };
const empty = (mebibytes: number) => ({ totalBytes: mebibytes * MIB, freeBytes: mebibytes * MIB });

const test = suite('replica/snapshot/volume');

test('the interval follows the free space, the number of logs and the snapshots kept', () => {
  assert.is(fittingInterval(CLUSTER, 0, empty(720)), 20 * MIB);
  assert.is(fittingInterval({ ...CLUSTER, logs: 1 }, 0, empty(720)), 60 * MIB);
  assert.is(fittingInterval({ ...CLUSTER, kept: 5 }, 0, empty(720)), 10 * MIB);
});

test('a large volume, or one of unknown size, does not shorten the default interval', () => {
  assert.ok(fittingInterval(CLUSTER, 0, empty(10_240)) >= SNAPSHOT_LOG_BYTES_DEFAULT);
  assert.is(fittingInterval(CLUSTER, 0, undefined), Number.POSITIVE_INFINITY);
});

test('a full volume does not cause continuous snapshots', () => {
  assert.is(fittingInterval(CLUSTER, 0, empty(0)), 4 * MIB);
  assert.is(fittingInterval(CLUSTER, 400 * MIB, empty(0)), 100 * MIB);
});

test('the start warns of a volume that cannot hold the logs, or a raised setting that does not fit', () => {
  assert.match(volumeWarning(CLUSTER, '/data', empty(100)) ?? '', /\/data is too small: it has 100 MiB.* 258 MiB/);
  const raised = { ...CLUSTER, everyBytes: 1024 * MIB };
  assert.match(volumeWarning(raised, '/data', empty(720)) ?? '', /snapshotLogBytes of 1 GiB.* after 20 MiB/);
  assert.is(volumeWarning(raised, '/data', empty(100_000)), undefined);
  assert.match(volumeWarning(CLUSTER, '/data', empty(250)) ?? '', 'too small');
  assert.is(volumeWarning(CLUSTER, '/data', empty(300)), undefined);
  assert.is(volumeWarning(raised, '/data', undefined), undefined);
});

test.run();
