/** The calls of a handle, over groups that run on this thread: commands, reads, lanes, and what they say when something fails. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import {
  GROUP_ERROR_LOG,
  LANE_KIND_WORD,
  LANE_READS,
  LANE_READS_LEASE,
  LANE_READS_SESSION,
  LANE_READS_STALE,
  LANE_WRITES,
  LOG_FULL,
  LOG_HEALTHY,
} from '../../../src/rings/layout.ts';
import { codeOf } from '../../support/error-codes.ts';
import { FakeCluster } from './fake-cluster.ts';

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);

const test = suite('handles/handle');

test('propose resolves with the reply, read with the answer', () =>
  FakeCluster.run(async ({ cluster }) => {
    assert.equal(await cluster.propose('a', bytes(1, 2, 3, 4)), bytes(1, 2, 3, 4));
    assert.equal(await cluster.propose('a', bytes(5, 0, 0, 0), { timeout: 60_000 }), bytes(5, 0, 0, 0));
    assert.equal(await cluster.read('a', bytes(0)), bytes(2, 0, 0, 0));
  }));

test('each read consistency uses its own kind of lane', () =>
  FakeCluster.run(async ({ cluster, posted }) => {
    await cluster.propose('a', bytes(1, 2, 3, 4));
    for (const consistency of ['linearizable', 'lease', 'session', 'stale'] as const)
      assert.equal(await cluster.read('a', bytes(0), { consistency }), bytes(1, 0, 0, 0), consistency);
    const kinds = new Set<number>();
    for (const { message } of posted)
      if (message.kind === 'lane') kinds.add(new Int32Array(message.lane.lane)[LANE_KIND_WORD]);
    assert.equal([...kinds], [LANE_WRITES, LANE_READS, LANE_READS_LEASE, LANE_READS_SESSION, LANE_READS_STALE]);
    assert.is(await codeOf(cluster.read('a', bytes(0), { consistency: 'eventual' as 'stale' })), 'ERR_SYNOD_CONFIG');
  }));

test('a low-level lane can carry reads', () =>
  FakeCluster.run(async ({ cluster, until }) => {
    await cluster.propose('a', bytes(1, 2, 3, 4));
    const lane = cluster.lane('a', { reads: 'lease' });
    lane.claim(4);
    lane.publish();
    const lengths: number[] = [];
    await until(() => lane.poll((_number, _status, _bytes, _offset, length) => void lengths.push(length), 9) > 0);
    assert.equal(lengths, [4]);
    lane.close();
    assert.throws(() => cluster.lane('a', { reads: 'eventual' as 'stale' }), /consistency/);
  }));

test('a command reaches only the shard of its key', () =>
  FakeCluster.run(async ({ cluster, groups }) => {
    const expected = [0, 0, 0];
    for (let i = 0; i < 30; i += 1) {
      await cluster.propose(`key-${i}`, bytes(i, 1, 0, 0));
      expected[cluster.shardOf(`key-${i}`)] += 1;
    }
    assert.equal(
      groups.map((group) => group.replicas[0].machine.applied.size),
      expected,
    );
    assert.ok(expected.every((count) => count > 0));
  }, 3));

test('bad input is a typed rejection, not a throw', () =>
  FakeCluster.run(async ({ cluster }) => {
    for (const call of ['propose', 'tryPropose', 'read'] as const) {
      assert.is(await codeOf(cluster[call]('', bytes(1))), 'ERR_SYNOD_KEY');
      assert.is(await codeOf(cluster[call]('k', new Uint8Array(4097))), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
    }
    assert.is(await codeOf(cluster.propose('k', bytes(1), { signal: AbortSignal.abort() })), 'ERR_SYNOD_ABORTED');
    assert.is(await codeOf(cluster.propose('k', undefined as unknown as Uint8Array)), 'ERR_SYNOD_CONFIG');
    assert.is(await codeOf(cluster.read('k', bytes(1), 5000 as unknown as object)), 'ERR_SYNOD_CONFIG');
    assert.is(await codeOf(cluster.session({ key: 'k', timeout: '5s' as unknown as number })), 'ERR_SYNOD_CONFIG');
  }));

test('an oversized payload in a session does not affect other calls', () =>
  FakeCluster.run(async ({ cluster }) => {
    const session = await cluster.session({ key: 'a' });
    for (const options of [undefined, { timeout: 1000 }])
      assert.is(await codeOf(session.propose(new Uint8Array(4097), options)), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
    assert.equal(await session.propose(bytes(1)), bytes(1));
    assert.equal(await cluster.propose('b', bytes(2)), bytes(2));
  }));

test('a new leader answers the commands that the previous one left unanswered', () =>
  FakeCluster.run(async ({ cluster, groups }) => {
    await cluster.propose('a', bytes(1, 0, 0, 0));
    const group = groups[0];
    const replies = Array.from({ length: 100 }, (_, i) => cluster.propose('a', bytes(i, 9, 0, 0)));
    await Promise.resolve();
    group.elect(1);
    assert.equal(
      (await Promise.all(replies)).map((reply) => reply[0]),
      Array.from({ length: 100 }, (_, i) => i),
    );
    assert.is(cluster.status().shards[0].leader, 1);
    assert.ok([...group.replicas[2].machine.applied.values()].every((times) => times === 1));
  }));

test("a machine failure on a quorum rejects the shard's pending and later calls, and other shards continue", () =>
  FakeCluster.run(async ({ cluster, groups }) => {
    const other = ['a', 'b', 'c', 'd', 'e'].find((key) => cluster.shardOf(key) === 1)!;
    const key = ['a', 'b', 'c', 'd', 'e'].find((candidate) => cluster.shardOf(candidate) === 0)!;
    await cluster.propose(key, bytes(1));
    groups[0].leader = -1;
    const waiting = codeOf(cluster.propose(key, bytes(2)));
    const reading = codeOf(cluster.read(key, bytes(2)));
    for (const replica of [0, 1]) groups[0].breakMachine(replica, 8);
    assert.is(await waiting, 'ERR_SYNOD_MACHINE_FAILED');
    assert.is(await reading, 'ERR_SYNOD_MACHINE_FAILED');
    assert.is(await codeOf(cluster.propose(key, bytes(3))), 'ERR_SYNOD_MACHINE_FAILED');
    assert.match(cluster.status().shards[0].error!, /slot 8/);
    assert.equal(await cluster.propose(other, bytes(4)), bytes(4));
  }, 2));

test("if a quorum's logs fail, published commands have an unknown outcome, also in explicit sessions", () =>
  FakeCluster.run(async ({ cluster, groups }) => {
    const session = await cluster.session({ key: 'a' });
    await cluster.propose('a', bytes(1));
    groups[0].leader = -1;
    const why = ({ code, cause }: SynodError): string[] => [code, (cause as SynodError | undefined)?.code ?? ''];
    const waiting = [cluster.propose('a', bytes(2)), session.propose(bytes(3))].map((promise) => promise.catch(why));
    for (const replica of [0, 1]) groups[0].replicas[replica].status.setError(GROUP_ERROR_LOG, 3, -1);
    for (const told of await Promise.all(waiting))
      assert.equal(told, ['ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_LOG_FAILED']);
  }));

test('a session that expired is followed by a new one', () =>
  FakeCluster.run(async ({ cluster, groups }) => {
    await cluster.propose('a', bytes(1));
    for (const { sessions, taps } of groups[0].replicas) sessions.close(taps[0].reader.session);
    assert.is(await codeOf(cluster.propose('a', bytes(2))), 'ERR_SYNOD_SESSION_EXPIRED');
    assert.equal(await cluster.propose('a', bytes(3)), bytes(3));
  }));

test('on a full disk, commands are rejected and reads are answered, and commands resume once there is space', () =>
  FakeCluster.run(async ({ cluster, groups }) => {
    await cluster.propose('a', bytes(1, 0, 0, 0));
    const { status } = groups[0].replicas[0];
    status.setLogState(LOG_FULL);
    assert.is(await codeOf(cluster.propose('a', bytes(2, 0, 0, 0))), 'ERR_SYNOD_DISK_FULL');
    assert.is(await codeOf(cluster.tryPropose('a', bytes(2, 0, 0, 0))), 'ERR_SYNOD_DISK_FULL');
    assert.equal(await cluster.read('a', bytes(0)), bytes(1, 0, 0, 0));
    status.setLogState(LOG_HEALTHY);
    await cluster.propose('a', bytes(3, 0, 0, 0));
    assert.equal(await cluster.read('a', bytes(0)), bytes(2, 0, 0, 0));
  }));

test.run();
