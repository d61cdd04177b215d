/** Tests that `status()` reflects the status blocks and the workers' reports. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SLOW, SNAPSHOT_FIGURES } from '../../../src/rings/layout.ts';
import type { StatusWriter } from '../../../src/rings/status-block.ts';
import { LinkStatusWriter } from '../../../src/transport/link-status.ts';
import { FakeCluster } from '../handles/fake-cluster.ts';
import { FakeNode } from '../handles/fake-node.ts';

const test = suite('status');

test('a shard reports its leader, its preferred leader and the state of each replica', () =>
  FakeCluster.run(async ({ cluster, groups, until }) => {
    const status: StatusWriter = groups[1].replicas[2].status;
    status.setBallot(77);
    status.setCommit(2 ** 33);
    status.setApplied(2 ** 32, -5);
    status.setCommands(9);
    status.setSnapshots(new Float64Array(SNAPSHOT_FIGURES).fill(7));
    status.setSnapshotFailure('the disk is full');
    status.setElections(3);
    await until(() => cluster.status().shards.every(({ leader }) => leader === 0));
    const { shards, durability } = cluster.status();
    assert.is(durability, 'memory');
    assert.equal(
      shards.map(({ shard, preferred, error }) => [shard, preferred, error]),
      [
        [0, 0, undefined],
        [1, 0, undefined],
      ],
    );
    assert.is(shards[1].replicas[0].role, 'leader');
    const replica = shards[1].replicas[2];
    assert.equal(replica, {
      replica: 2,
      role: 'starting',
      ballot: 77,
      commitWatermark: 2 ** 33,
      appliedWatermark: 2 ** 32,
      slotsBehind: 2 ** 32,
      commands: 9,
      elections: 3,
      digest: -5,
      error: 0,
      keys: 0,
      stateBytes: 0,
      stuckGroups: 0,
      snapshot: {
        watermark: 7,
        bytes: 7,
        ageMs: replica.snapshot.ageMs,
        durationMs: 7,
        taken: 7,
        installed: 7,
        failures: 7,
        error: 'the disk is full',
        sentBytes: 7,
        keptBytes: 7,
        diskBytes: 7,
        isNeeded: false,
      },
    });
    assert.ok(replica.snapshot.ageMs > 1e12);
    assert.equal([shards[0].replicas[0].snapshot.ageMs, shards[0].replicas[0].snapshot.error], [-1, undefined]);
  }, 2));

test('a worker reports whether it is up, what it recovered, its device and its log', () =>
  FakeCluster.run(async ({ cluster, groups, slots }) => {
    groups[0].replicas[1].status.setLog(12, 4096);
    groups[0].replicas[1].status.setLogState(LOG_SLOW);
    groups[0].replicas[1].status.setFlushUs(70_000);
    groups[0].replicas[1].status.setLogKept(512);
    slots[1].restarts = 2;
    slots[1].ready = {
      kind: 'ready',
      device: 'direct',
      deviceReason: 'the path allows direct (io_uring)',
      durable: true,
      native: true,
      recoveredRecords: 4,
      recoveredBytes: 5,
    };
    for (const ms of [1, 3, 2]) slots[1].stages.add(Float64Array.of(-1, ms, 1, 0, 0), 0);
    slots[2].isUp = false;
    const { workers } = cluster.status();
    assert.equal(workers[1], {
      replica: 1,
      worker: 0,
      isUp: true,
      restarts: 2,
      device: 'direct',
      deviceReason: 'the path allows direct (io_uring)',
      durable: true,
      native: true,
      recoveredRecords: 4,
      recoveredBytes: 5,
      log: 'slow',
      flushMs: 70,
      flushes: 12,
      logBytes: 4096,
      logKeptBytes: 512,
      heapBytes: 0,
      stages: [
        { stage: 'ring', timed: 3, p50Ms: 0, p99Ms: 0 },
        { stage: 'log', timed: 3, p50Ms: 2, p99Ms: 3 },
        { stage: 'quorum', timed: 3, p50Ms: 1, p99Ms: 1 },
        { stage: 'apply', timed: 3, p50Ms: 0, p99Ms: 0 },
        { stage: 'reply', timed: 3, p50Ms: 0, p99Ms: 0 },
      ].map((stage, index) => ({ ...stage, duration: slots[1].stages.histogram(index) })),
    });
    assert.equal([workers[2].isUp, workers[2].device, workers[2].stages], [false, 'unknown', []]);
  }));

test('the status is plain data', () =>
  FakeCluster.run(async ({ cluster }) => {
    const status = cluster.status();
    assert.equal(JSON.parse(JSON.stringify(status)).workers, status.workers);
  }));

test.run();

// Tests that a node's status uses node ids and describes every link.
const statusNodeTest = suite('status: node');

statusNodeTest('the status of a node describes its shards, workers and links', async () => {
  const { node, memory, statuses } = new FakeNode();
  new LinkStatusWriter(memory.linkStatus, 2).setUp('tls', 9);
  statuses[1].setCommit(12);
  const status = node.status();
  assert.is(status.id, 20);
  assert.equal(status.listen, { host: '127.0.0.1', port: 7002 });
  assert.equal(
    status.links.map(({ node: id, state, transport }) => [id, state, transport]),
    [
      [10, 'down', 'none'],
      [30, 'up', 'tls'],
    ],
  );
  assert.is(status.shards[1].commitWatermark, 12);
  assert.is(status.shards[1].leader, 0);
  assert.is(status.workers.length, 1);
  await node.close();
});

statusNodeTest.run();
