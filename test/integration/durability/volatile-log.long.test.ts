/**
 * With durability `memory`, a cluster can write more than its log holds, and loses no acknowledged write while the
 * process lives (S4).
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { QUIESCE_TICKS, TICK_MS } from '../../../src/base/limits.ts';
import { type Cluster, kv, openCluster } from '../../../src/index.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/durability/volatile-log');

const MEMORY_LOG_BYTES = 1 << 25;
const VALUE_BYTES = 1 << 15;
const KEYS = 40;
const IN_FLIGHT = 64;

const keyOf = (n: number): string => `key-${n % KEYS}`;

async function put(cluster: Cluster, from: number, to: number): Promise<void> {
  const value = new Uint8Array(VALUE_BYTES);
  for (let n = from; n < to; n += IN_FLIGHT) {
    const numbers = Array.from({ length: Math.min(IN_FLIGHT, to - n) }, (_, i) => n + i);
    const commands = numbers.map((number) => {
      new DataView(value.buffer).setInt32(0, number);
      return cluster.propose('shard', kv.put(keyOf(number), value));
    });
    await Promise.all(commands);
  }
}

function restartOf(cluster: Cluster, wanted: number): Promise<void> {
  return new Promise((resolve) => {
    cluster.on('restart', ({ replica }) => {
      if (replica === wanted) resolve();
    });
  });
}

async function numbersIn(cluster: Cluster): Promise<number[]> {
  const numbers: number[] = [];
  for (let n = 0; n < KEYS; n++) {
    const { value = new Uint8Array(4) } = kv.decodeReply(await cluster.read('shard', kv.get(keyOf(n))));
    assert.is(value.length, VALUE_BYTES);
    numbers.push(new DataView(value.buffer, value.byteOffset).getInt32(0));
  }
  return numbers;
}

test('an in-memory log that has wrapped around loses nothing when all workers die at once', async () => {
  const cluster = await openCluster({ durability: 'memory', memoryLogBytes: MEMORY_LOG_BYTES, shards: 1 });
  try {
    const count = (2 * MEMORY_LOG_BYTES) / VALUE_BYTES;
    await put(cluster, 0, count / 2);
    cluster.terminateWorker(cluster.status().shards[0]?.leader ?? 0, 0);
    await put(cluster, count / 2, count);
    const expected = Array.from({ length: KEYS }, (_, key) => key + KEYS * Math.floor((count - 1 - key) / KEYS));
    assert.equal(await numbersIn(cluster), expected);
    const taken = cluster.status().shards[0]?.replicas.map(({ snapshot }) => snapshot.taken) ?? [];
    // The restarted replica may have received its snapshot from another one.
    assert.ok(taken.length === 3 && taken.filter((times) => times > 0).length >= 2, `images: ${taken}`);
    const allBack = Promise.all(taken.map((_, replica) => restartOf(cluster, replica)));
    for (let replica = 0; replica < 3; replica++) cluster.terminateWorker(replica, 0);
    await allBack;
    assert.equal(await numbersIn(cluster), expected);
    await put(cluster, count, count + KEYS);
    const next = Array.from({ length: KEYS }, (_, i) => count + i).sort((a, b) => (a % KEYS) - (b % KEYS));
    assert.equal(await numbersIn(cluster), next);
  } finally {
    await cluster.close();
  }
});

test('idle shards do not prevent truncating the log that they share with a busy shard', async () => {
  const cluster = await openCluster({
    durability: 'memory',
    memoryLogBytes: 4 * MEMORY_LOG_BYTES,
    shards: 300,
    workers: 1,
  });
  try {
    const keys = Array.from({ length: 4 }, (_, n) => `resting-${n}`);
    await Promise.all(keys.map((key) => cluster.propose(key, kv.put(key, key))));
    // A key that expires by log time shows when the shards have quiesced.
    await cluster.propose('shard', kv.put('timer', '', 2 * QUIESCE_TICKS * TICK_MS));
    await until(async () => kv.decodeReply(await cluster.read('shard', kv.get('timer'))).status !== 'ok');
    await put(cluster, 0, (5 * MEMORY_LOG_BYTES) / VALUE_BYTES);
    for (const key of keys)
      assert.is(new TextDecoder().decode(kv.decodeReply(await cluster.read(key, kv.get(key))).value), key);
  } finally {
    await cluster.close();
  }
});

test.run();
