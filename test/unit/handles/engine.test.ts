/** Tests the engine's handling of worker restarts, events, limits and closing, with groups that run on this thread. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LANES_PER_GROUP_MAX } from '../../../src/base/limits.ts';
import { GROUP_ERROR_LOG } from '../../../src/rings/layout.ts';
import { codeOf, codeThrown } from '../../support/error-codes.ts';
import { FakeCluster } from './fake-cluster.ts';

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);

const test = suite('handles/engine');

test('a logger that throws does not affect the engine', () => {
  const broken = (): never => {
    throw new Error('its reader went away');
  };
  const logger = { debug: broken, info: broken, warn: broken, error: broken };
  return FakeCluster.run(
    async ({ cluster, groups, until }) => {
      groups[0].breakMachine(2, 8);
      await until(() => cluster.status().shards[0].replicas[2].error !== 0);
      assert.equal(await cluster.propose('a', bytes(7)), bytes(7));
    },
    1,
    { logger },
  );
});

test('a new leader emits an event, and a listener that throws does not affect the engine', () =>
  FakeCluster.run(async ({ cluster, groups, until }) => {
    const thrown: unknown[] = [];
    const others = process.listeners('uncaughtException');
    process.removeAllListeners('uncaughtException');
    process.once('uncaughtException', (error) => thrown.push(error));
    cluster.once('leader', ({ shard, replica }) => {
      throw new Error(`shard ${shard} replica ${replica}`);
    });
    groups[0].elect(2);
    await until(() => thrown.length > 0);
    for (const other of others) process.on('uncaughtException', other);
    assert.is((thrown[0] as Error).message, 'shard 0 replica 2');
    assert.equal(await cluster.propose('a', bytes(7)), bytes(7));
  }));

test('a failed shard accepts commands again once its replicas are back', () =>
  FakeCluster.run(async ({ cluster, groups, slots, until }) => {
    await cluster.propose('a', bytes(1));
    const group = groups[0];
    for (const replica of [1, 2]) group.breakMachine(replica, 8);
    await until(() => cluster.status().shards[0].error !== undefined);
    assert.is(await codeOf(cluster.propose('a', bytes(2))), 'ERR_SYNOD_MACHINE_FAILED');
    group.replicas[1].status.clear();
    slots[1].restarts = 1;
    cluster.coordinator.onWorkerUp(slots[1]);
    assert.equal(await cluster.propose('a', bytes(3)), bytes(3));
  }));

test('a dead worker is suspected by the others, and leads nothing', () =>
  FakeCluster.run(async ({ cluster, slots, posted }) => {
    await cluster.propose('a', bytes(1));
    const down: unknown[] = [];
    cluster.on('down', (event) => down.push(event.replica));
    slots[0].isUp = false;
    cluster.coordinator.onWorkerDown(slots[0], new Error('gone'));
    const suspicions = posted.filter(({ message }) => message.kind === 'suspect');
    assert.equal(
      suspicions.map(({ replica, message }) => [replica, message]),
      [1, 2].map((replica) => [replica, { kind: 'suspect', memberIndex: 0 }]),
    );
    assert.is(cluster.status().shards[0].leader, -1);
    await Promise.resolve();
    assert.equal(down, [0]);
  }));

test('the progress of a starting worker is emitted and logged', () => {
  const lines: object[] = [];
  const silent = (): void => {};
  const logger = { debug: silent, info: (fields: object) => lines.push(fields), warn: silent, error: silent };
  return FakeCluster.run(
    async ({ cluster, slots }) => {
      const told: unknown[] = [];
      cluster.on('progress', (event) => told.push(event));
      cluster.coordinator.onWorkerMessage(slots[1], { kind: 'progress', what: 'log', bytes: 3, total: 7 });
      await Promise.resolve();
      const expected = { replica: 1, worker: 0, what: 'log', bytes: 3, total: 7 };
      assert.equal([told, lines], [[expected], [expected]]);
    },
    1,
    { logger },
  );
});

test('a replica whose log failed is suspected by the others', () =>
  FakeCluster.run(async ({ groups, posted, until }) => {
    const suspected = (): string[] =>
      posted.flatMap(({ replica, message }) =>
        message.kind === 'suspect' ? [`${replica} suspects ${message.memberIndex}`] : [],
      );
    groups[0].replicas[0].status.setError(GROUP_ERROR_LOG, 4, -1);
    await until(() => suspected().length > 0);
    assert.equal(suspected(), ['1 suspects 0', '2 suspects 0']);
  }));

test('the lanes per shard are limited, and closing one frees its slot', () =>
  FakeCluster.run(
    async ({ cluster, posted, until }) => {
      const options = { length: LANES_PER_GROUP_MAX };
      const lanes = Array.from(options, () => cluster.lane('a'));
      assert.is(
        codeThrown(() => cluster.lane('a')),
        'ERR_SYNOD_FULL',
      );
      assert.is(await codeOf(cluster.propose('a', bytes(1))), 'ERR_SYNOD_FULL');
      lanes[0].close();
      lanes[0].close();
      await until(() => posted.some(({ message }) => message.kind === 'closeLane'));
      assert.is(posted.filter(({ message }) => message.kind === 'closeLane').length, 3);
      assert.equal(await cluster.propose('a', bytes(1)), bytes(1));
    },
    1,
    { laneBytes: 1 << 14, payloadBytesMax: 4096 },
  ));

test('a worker that starts gets the lanes of its groups', () =>
  FakeCluster.run(async ({ cluster }) => {
    const lane = cluster.lane('a');
    const other = 1 - lane.shard;
    assert.is(cluster.coordinator.lanesOf(2, lane.shard).length, 1);
    assert.is(cluster.coordinator.lanesOf(2, other).length, 0);
    assert.is.not(
      cluster.coordinator.lanesOf(2, lane.shard)[0].completions,
      cluster.coordinator.lanesOf(1, lane.shard)[0].completions,
    );
  }, 2));

test('close waits for commands in flight, then stops the workers and releases the directory once', () =>
  FakeCluster.run(async ({ cluster, calls }) => {
    const reply = cluster.propose('a', bytes(1));
    const closing = cluster.close();
    assert.is(cluster.close(), closing);
    assert.is(await codeOf(cluster.propose('a', bytes(2))), 'ERR_SYNOD_CLOSED');
    await closing;
    assert.equal(await reply, bytes(1));
    assert.equal(calls, ['close', 'release']);
    assert.is(
      codeThrown(() => cluster.lane('a')),
      'ERR_SYNOD_CLOSED',
    );
    assert.is(await codeOf(cluster.inspect(0, 0, bytes(1))), 'ERR_SYNOD_CLOSED');
  }));

test('close times out, and only the commands that a worker has taken get an unknown outcome', () =>
  FakeCluster.run(
    async ({ cluster, groups }) => {
      await cluster.propose('a', bytes(1));
      groups[0].work = () => {};
      const sent = codeOf(cluster.propose('a', bytes(2)));
      await Promise.resolve();
      groups[0].take();
      const waiting = codeOf(cluster.propose('a', bytes(3)));
      // Only a published command can be withdrawn, and the deadline may pass before `close` first yields.
      await Promise.resolve();
      await cluster.close();
      assert.equal([await sent, await waiting], ['ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_CLOSED']);
    },
    1,
    { closeTimeoutMs: 1 },
  ));

test('asyncDispose closes', () =>
  FakeCluster.run(async ({ cluster, calls }) => {
    await cluster[Symbol.asyncDispose]();
    assert.equal(calls, ['close', 'release']);
  }));

test.run();
