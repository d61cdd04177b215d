/** The memory budget on real workers: what is refused, what lifts the refusal, and what the operator sees. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { lock } from '../../../src/client/recipes/index.ts';
import { kv, type Machine, openCluster, openNode, openPort, type SynodError } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const MIB = 2 ** 20;
const FULL = 'ERR_SYNOD_STATE_FULL';
const VALUE = 'v'.repeat(30_000);
/** A budget that leaves the state 10 MiB on disk. */
const SMALL = { memoryBytesMax: 96 * MIB, shards: 1 };

function scratch() {
  const path = mkdtempSync(join(tmpdir(), 'synod-memory-'));
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

function listen() {
  const lines: string[] = [];
  const note = (_: object, text: string) => void lines.push(text);
  return { lines, logger: { debug() {}, info() {}, warn: note, error: note } };
}

/** Calls `write` until it is refused, eight calls at a time. Returns the error. */
async function fill(write: (index: number) => Promise<unknown>): Promise<SynodError> {
  for (let next = 0; next < 4000;) {
    const results = await Promise.allSettled(Array.from({ length: 8 }, () => write(next++)));
    const refused = results.find((result) => result.status === 'rejected');
    if (refused !== undefined) return refused.reason;
  }
  throw new Error('no write was refused');
}

const test = suite('memory budget');

test('a full store serves reads and deletes in every thread, and deletes lift the refusal at once', async () => {
  using directory = scratch();
  const { lines, logger } = listen();
  await using cluster = await openCluster({ ...SMALL, directory: directory.path, replicas: 1, logger });
  await using other = await openPort(cluster.port());
  const store = kv(cluster);
  const error = await fill((index) => store.put(`key-${index}`, VALUE));
  assert.is(error.code, FULL);
  assert.match(error.message, /uses 1\d(\.\d)? MiB of the 10 MiB .* memoryBytesMax \(96 MiB\) .* Delete data/);
  const { memory, shards } = cluster.status();
  assert.equal([memory.isFull, memory.limitBytes, memory.budgetBytes], [true, 10 * MIB, 96 * MIB]);
  assert.is(shards[0].replicas[0].keys, await store.count(''));
  assert.ok(shards[0].replicas[0].stateBytes >= memory.usedBytes && memory.usedBytes >= memory.limitBytes);
  assert.match(cluster.metrics(), /^synod_memory_full 1$/m);
  assert.is(await codeOf(kv(other).put('more', 'x')), FULL);
  assert.is((await store.get('key-0'))?.value, VALUE);
  assert.is(lines.filter((line) => line.includes('Commands that may grow the state are rejected')).length, 1);
  await kv(other).clear('key-');
  assert.is(await codeOf(store.put('more', VALUE)), 'none');
  assert.ok(cluster.status().memory.usedBytes < MIB, 'nothing counts that deletes cannot free');
});

test('memory that one shard has freed is not promised to another before a restart', async () => {
  using directory = scratch();
  const options = { ...SMALL, directory: directory.path, replicas: 1, shards: 2 };
  const { lines, logger } = listen();
  await using cluster = await openCluster({ ...options, logger });
  assert.match(lines[0], /budget \(memoryBytesMax\) of 96 MiB is too small/);
  const other = [...'bcdefgh'].find((tag) => cluster.shardOf(`{${tag}}`) !== cluster.shardOf('{a}'));
  await fill((index) => kv(cluster).put(`{a}${index}`, VALUE));
  await kv(cluster).clear('{a}');
  assert.not(cluster.status().memory.isFull);
  assert.match(
    (await fill((index) => kv(cluster).put(`{${other}}${index}`, VALUE))).message,
    /other shards still hold/,
  );
  assert.ok(cluster.status().memory.usedBytes < 2 * MIB);
  assert.ok(cluster.status().memory.isFull);
  assert.match(cluster.metrics(), /^synod_memory_full 1$/m);
  assert.is(await codeOf(kv(cluster).put('{a}', VALUE)), 'none');
  // These keys make the hash table grow, which says nothing about the free blocks.
  await Promise.all(Array.from({ length: 5000 }, (_, index) => kv(cluster).put(`{a}${index}`, 'x')));
  assert.is(await codeOf(kv(cluster).put('{a}', VALUE)), 'none');
  await cluster.close();
  await using reopened = await openCluster(options);
  assert.is(await codeOf(kv(reopened).put(`{${other}}`, VALUE)), 'none');
});

test('an empty store accepts writes in every shard, whatever memory the shards have kept', async () => {
  using directory = scratch();
  await using cluster = await openCluster({ ...SMALL, directory: directory.path, replicas: 1, shards: 3 });
  const tags = [0, 1, 2].map((shard) => [...'abcdefghijklmnop'].find((tag) => cluster.shardOf(`{${tag}}`) === shard));
  for (const tag of tags.slice(0, 2)) {
    await fill((index) => kv(cluster).put(`{${tag}}${index}`, VALUE));
    await kv(cluster).clear('');
  }
  assert.not(cluster.status().memory.isFull);
  for (const tag of tags) assert.is(await codeOf(kv(cluster).put(`{${tag}}`, 'x')), 'none');
});

test('the smallest member sets the limit, and a full node stays ready and answers Redis clients with OOM', async () => {
  using directory = scratch();
  const members = (await freePorts(2)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const open = (id: number, memoryBytesMax: number) =>
    openNode({
      ...{ id, members, directory: join(directory.path, `${id}`), bootstrap: true, shards: 1, memoryBytesMax },
      ...{ client: { listen: '127.0.0.1:0' }, resp: { listen: '127.0.0.1:0' } },
    });
  await using large = await open(1, 0);
  await using _small = await open(2, SMALL.memoryBytesMax);
  await large.ready();
  await until(() => large.status().memory.limitBytes === 10 * MIB);
  const error = await fill((index) => kv(large).put(`key-${index}`, VALUE));
  assert.match(error.message, /memoryBytesMax of node 2/);
  assert.is((await fetch(`${large.clientUrl}/readyz`)).status, 200);
  const { Redis } = await import('ioredis');
  const redis = new Redis(large.respUrl as string);
  try {
    assert.match(await redis.set('more', 'x').catch(String), /OOM The state uses/);
    assert.is(await redis.del('key-0'), 1);
  } finally {
    redis.disconnect();
  }
});

test('beside a store-backed machine, kv deletes, lock releases and commands that cannot grow get through', async () => {
  using directory = scratch();
  const machine = join(directory.path, 'notes.mjs');
  writeFileSync(
    machine,
    `import { defineMachine } from '${new URL('../../../src/index.js', import.meta.url)}';
     export default defineMachine({
       state: 'store',
       mayGrow: (text) => text !== null,
       apply: (state, text) => void (text === null ? state.delete('note') : state.put('note', text)),
       query: (state) => state.get('note') !== undefined,
     });`,
  );
  const options = { ...SMALL, directory: join(directory.path, 'data'), replicas: 1, machine };
  await using cluster = await openCluster<Machine<string | null, null, boolean>>(options);
  await kv(cluster).put('key', 'x');
  const held = await lock(cluster, 'job');
  assert.is((await fill((index) => cluster.propose(`user-${index}`, VALUE))).code, FULL);
  assert.is(await codeOf(kv(cluster).put('more', 'x')), FULL);
  assert.is(await codeOf(kv(cluster).delete('key')), 'none');
  await held.release();
  assert.ok(await cluster.read('user-0', null));
  await Promise.all(Array.from({ length: 20 }, (_, index) => cluster.propose(`user-${index}`, null)));
  assert.not(await cluster.read('user-0', null));
  assert.is(await codeOf(lock(cluster, 'job').then((again) => again.release())), 'none');
});

test('a store that has shrunk restarts from a snapshot of what is left', async () => {
  using directory = scratch();
  const options = { directory: directory.path, replicas: 1, shards: 1 };
  const cluster = await openCluster(options);
  await Promise.all(Array.from({ length: 400 }, (_, index) => kv(cluster).put(`key-${index}`, VALUE)));
  const written = cluster.status().shards[0].replicas[0].appliedWatermark;
  await kv(cluster).clear('key-');
  await cluster.close();
  await using reopened = await openCluster(options);
  const { snapshot } = reopened.status().shards[0].replicas[0];
  // The snapshot still holds the history of changes.
  assert.ok(snapshot.watermark > written && snapshot.bytes < 5 * MIB, JSON.stringify(snapshot));
});

test('the crash of a worker is logged with its cause', async () => {
  const { lines, logger } = listen();
  await using cluster = await openCluster({ durability: 'memory', replicas: 1, shards: 1, logger });
  cluster.terminateWorker(0, 0);
  await until(() => lines.some((line) => /^Worker 0 of replica 0 crashed: .*exit/.test(line)));
});

test('calls that were queued before the state filled up are refused too', async () => {
  using directory = scratch();
  await using cluster = await openCluster({ ...SMALL, directory: directory.path, replicas: 1 });
  const puts = Array.from({ length: 800 }, (_, index) => codeOf(kv(cluster).put(`key-${index}`, VALUE)));
  assert.is(await codeOf(kv(cluster).delete('key-0')), 'none');
  const codes = await Promise.all(puts);
  assert.equal([...new Set(codes)], ['none', FULL]);
  assert.is(await kv(cluster).count(''), codes.indexOf(FULL) - 1);
  assert.ok(cluster.status().memory.usedBytes < 15 * MIB, 'at most one lane of commands passes the limit');
});

for (const native of effort(['auto'] as const, ['auto', 'off'] as const)) {
  test(`scattered free blocks and the buffers of many shards count against the limit (native: ${native})`, async () => {
    const options = { ...SMALL, durability: 'memory', memoryBytesMax: 200 * MIB, replicas: 1, native } as const;
    await using one = await openCluster(options);
    const small = (index: number) => kv(one).put(`small-${index}`, VALUE.slice(0, 10_000));
    await fill(small);
    const count = await kv(one).count('');
    await Promise.all(Array.from({ length: count >> 1 }, (_, index) => kv(one).delete(`small-${2 * index}`)));
    assert.match((await fill((index) => kv(one).put(`large-${index}`, VALUE))).message, /cannot reuse its own/);
    await kv(one).clear('small-');
    assert.is(await codeOf(kv(one).put('more', VALUE)), 'none');

    await using many = await openCluster({ ...options, shards: 32 });
    assert.match((await fill((index) => kv(many).put(`key-${index % 64}`, VALUE))).message, /buffers of busy shards/);
    await kv(many).clear('');
    assert.is(await codeOf(Promise.all([...'abcdefgh'].map((key) => kv(many).put(key, 'x')))), 'none');
  });
}

test.run();
