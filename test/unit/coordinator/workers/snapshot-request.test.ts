import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { type SnapshotHost, SnapshotRequest } from '../../../../src/coordinator/workers/snapshot-request.ts';
import { SNAPSHOT_FAILURES } from '../../../../src/rings/layout.ts';
import { codeOf } from '../../../support/error-codes.ts';

const test = suite('coordinator/workers/snapshot-request');

/** Two replicas, of which each has had one failed snapshot before. */
function scene() {
  const replicas = [0, 1].map(() => ({
    error: 0,
    failures: 1,
    watermark: 0,
    snapshotFailure: 'ENOSPC',
    snapshot(word: number): number {
      return word === SNAPSHOT_FAILURES ? this.failures : this.watermark;
    },
  }));
  const asked: number[] = [];
  const calls = { failureOf: (): SynodError | undefined => undefined };
  const host = { statusesOf: () => replicas, slot: (replica: number) => ({ post: () => asked.push(replica) }), calls };
  return {
    replicas,
    asked,
    calls,
    request: new SnapshotRequest(host as unknown as SnapshotHost, 0, { isFinal: true }),
  };
}

test('a request waits for a replica to ask, is repeated only after seconds, and ignores an older snapshot', async () => {
  const { replicas, asked, request } = scene();
  const { now } = performance;
  let [polls, nowMs] = [0, 0];
  const counts: number[] = [];
  const find = (): number | undefined => {
    counts.push(asked.length);
    nowMs += 2000;
    replicas[1].watermark = ++polls;
    return request.replicaAt(6);
  };
  performance.now = () => nowMs;
  try {
    assert.is(await request.wait(find, () => (polls > 1 ? [1] : [])), 1);
  } finally {
    performance.now = now;
  }
  assert.equal(counts, [0, 0, 1, 1, 1, 2]);
  assert.equal(asked, [1, 1]);
});

test('a request fails once the snapshot has failed at every replica that was asked', async () => {
  const { replicas, request } = scene();
  request.send();
  replicas[0].failures += 1;
  assert.is(request.failure, undefined);
  replicas[1].failures += 1;
  assert.is(await codeOf(request.wait(() => undefined)), 'ERR_SYNOD_DISK_FULL');
});

test("a stopped replica's snapshot does not count, and the shard's failure ends the wait", async () => {
  const { replicas, calls, request } = scene();
  Object.assign(replicas[0], { error: 1, watermark: 9 });
  calls.failureOf = () => new SynodError('ERR_SYNOD_MACHINE_FAILED', 'stopped');
  assert.is(await codeOf(request.wait(() => request.replicaAt(9))), 'ERR_SYNOD_MACHINE_FAILED');
});

test.run();
