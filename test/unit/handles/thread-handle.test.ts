/** A handle made of a port: the calls of any handle, and an end that comes from either side. */
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openPort } from '../../../src/handles/thread-handle.ts';
import { GROUP_ERROR_MACHINE, WORKER_READY_WORD } from '../../../src/rings/layout.ts';
import { codeOf } from '../../support/error-codes.ts';
import { FakeCluster } from './fake-cluster.ts';

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);

const test = suite('handles/thread-handle');

test('a thread handle uses its own lanes, and its sessions outlive it', () =>
  FakeCluster.run(async ({ cluster, groups }) => {
    const handle = await openPort(cluster.port());
    assert.equal(await handle.propose('a', bytes(1, 2, 3, 4)), bytes(1, 2, 3, 4));
    assert.equal(await cluster.propose('a', bytes(2, 2, 3, 4)), bytes(2, 2, 3, 4));
    assert.equal(await handle.read('a', bytes(0)), bytes(2, 0, 0, 0));
    const { token } = await handle.session({ key: 'a' });
    await handle.close();
    assert.is(await codeOf(handle.propose('a', bytes(1))), 'ERR_SYNOD_CLOSED');
    const again = await cluster.session({ token });
    assert.equal(await again.propose(bytes(9, 9, 9, 9)), bytes(9, 9, 9, 9));
    assert.is(groups[0].replicas[0].machine.applied.size, 3);
  }));

test('closing the engine closes a thread handle after its calls in flight', () =>
  FakeCluster.run(async ({ cluster }) => {
    const handle = await openPort(cluster.port());
    const reply = handle.propose('a', bytes(7));
    const unopened = cluster.port();
    const closing = cluster.close();
    // As on a busy machine: what the handle announced is heard of after the timers.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
    await closing;
    assert.equal(await reply, bytes(7));
    assert.is(await codeOf(handle.read('a', bytes(1))), 'ERR_SYNOD_CLOSED');
    assert.is(await codeOf(openPort(unopened)), 'ERR_SYNOD_CLOSED');
  }));

test('a thread handle follows worker restarts', () =>
  FakeCluster.run(async ({ cluster, groups, slots, until }) => {
    const handle = await openPort(cluster.port());
    await handle.propose('a', bytes(1));
    slots[0].words[WORKER_READY_WORD] = 0;
    groups[0].elect(1);
    assert.equal(await handle.propose('a', bytes(2)), bytes(2));
    for (const replica of [1, 2]) groups[0].replicas[replica].status.setError(GROUP_ERROR_MACHINE, 8, -1);
    await until(() => handle['calls'].failureOf(0) !== undefined);
    groups[0].replicas[1].status.clear();
    slots[1].restarts = 1;
    cluster.coordinator.onWorkerUp(slots[1]);
    await until(() => handle['calls'].failureOf(0) === undefined);
  }));

test('an invalid or used port is rejected', async () => {
  assert.is(await codeOf(openPort({} as MessagePort)), 'ERR_SYNOD_CONFIG');
  const { port1, port2 } = new MessageChannel();
  const config = { shards: 1, machine: 'kv', native: 'off', closeTimeoutMs: 1 };
  const topology = { logs: 1, workers: 1, nodeIds: [1], hosted: [0] };
  const laneCounts = new SharedArrayBuffer(8);
  const routing = { shards: 1, byTag: false };
  port1.postMessage({
    kind: 'birth',
    config,
    topology,
    routing,
    status: [[]],
    blocks: [],
    laneCounts,
  });
  const handle = await openPort(port2);
  assert.is(await codeOf(openPort(port2)), 'ERR_SYNOD_CONFIG');
  await handle.close();
});

test.run();
