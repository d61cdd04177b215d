/** Tests exclusive and shared locks, fencing in the store, and holders that are killed, paused or cut off. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../../src/store/open.ts';
import { lock } from '../../../../src/store/recipes/lock.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const test = suite('store/recipes/lock');

test('a lock has one holder at a time, tokens rise, and acquiring and releasing take one command each', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  await kv(host).put('warm', 'x');
  const before = cluster.commands;
  const first = await lock(host, 'job');
  assert.is(cluster.commands - before, 1);
  assert.is(await lock(cluster.process(), 'job', { ifAvailable: true }), undefined);
  const taken = cluster.commands;
  const next = lock(host, 'job');
  await first.release();
  const second = await next;
  assert.ok(second.token > first.token);
  await second.release();
  assert.is(cluster.commands - taken, 3);
});

test('a killed holder loses the lock after ttlMs', async () => {
  const cluster = new KvCluster();
  const killed = cluster.process();
  const first = await lock(killed, 'job', { ttlMs: 500 });
  killed.isCut = true;
  const second = await lock(cluster.process(), 'job');
  assert.ok(second.token > first.token);
  await until(() => first.signal.aborted);
  await second.release();
});

test('the store rejects a write from a holder that was paused for longer than ttlMs', async () => {
  const cluster = new KvCluster();
  const paused = cluster.process();
  const first = await lock(paused, 'job', { ttlMs: 10_000 });
  await kv(paused).put('job', 'by the first', { held: first });
  cluster.advance(10_000);
  const second = await lock(cluster.process(), 'job');
  await kv(cluster.process()).put('job', 'by the second', { held: second });
  assert.not(first.signal.aborted, 'it does not know yet');
  assert.is(await codeOf(kv(paused).put('job', 'late', { held: first })), 'ERR_SYNOD_LOST');
  assert.is(await codeOf(kv(paused).delete('job', { held: first })), 'ERR_SYNOD_LOST');
  assert.is((await kv(paused).get('job'))?.value, 'by the second');
  await first.release();
  assert.is(await lock(cluster.process(), 'job', { ifAvailable: true }), undefined, 'the second one has it still');
  await second.release();
});

test('a holder that is cut off sees its signal aborted, and its release does not affect the next holder', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const first = await lock(host, 'job', { ttlMs: 200 });
  host.isCut = true;
  await until(() => first.signal.aborted);
  assert.is(first.signal.reason.code, 'ERR_SYNOD_LOST');
  const second = await lock(cluster.process(), 'job', { ttlMs: 100_000 });
  host.isCut = false;
  await first.release();
  assert.is(await lock(host, 'job', { ifAvailable: true }), undefined);
  await second.release();
});

test('a shared lock admits many readers or one writer, in the order of arrival', async () => {
  const cluster = new KvCluster();
  const take = (mode: 'shared' | 'exclusive') => lock(cluster.process(), 'book', { mode });
  const tryToRead = () => lock(cluster.process(), 'book', { ifAvailable: true, mode: 'shared' });
  const readers = [await take('shared'), await take('shared')];
  const writer = take('exclusive');
  await until(async () => {
    const reader = await tryToRead();
    await reader?.release();
    return reader === undefined;
  });
  for (const reader of readers) await reader.release();
  const written = await writer;
  assert.is(await tryToRead(), undefined);
  await written.release();
  await (await take('shared')).release();
});

test('an unknown mode is rejected', async () => {
  assert.is(await codeOf(lock(new KvCluster().process(), 'book', { mode: 'write' as never })), 'ERR_SYNOD_CONFIG');
});

test('a lock guards keys of its own shard only', async () => {
  const host = new KvCluster(64).process();
  await using held = await lock(host, 'job');
  assert.is(await codeOf(kv(host).put('other', 'x', { held })), 'ERR_SYNOD_CROSS_SHARD');
  assert.ok(await kv(host).put('{job}other', 'x', { held }));
});

test('null counts as no options', async () => {
  await using held = await lock(new KvCluster().process(), 'job', null as never);
  assert.is(held.name, 'job');
});

test('a write that is repeated with its id gets its first result although its lock or lease is lost', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  const held = await lock(cluster.process(), 'book', { ttlMs: 1500 });
  const lease = await store.lease({ ttlMs: 60_000 });
  const write = (id: string) => [store.put('a', id, { held, id }), store.put('b', id, { lease, id })];
  const first = await Promise.all(write('first'));
  await lease.release();
  cluster.advance(2000);
  await until(() => held.signal.aborted);
  assert.equal(await Promise.all(write('first')), first);
  assert.equal(await Promise.all(write('second').map(codeOf)), ['ERR_SYNOD_LOST', 'ERR_SYNOD_LOST']);
  assert.equal([(await store.get('a'))?.value, await store.get('b')], ['first', undefined]);
  assert.ok(await store.put('a', 'second', { id: 'second' }));
});

test('a time to live that the shard would not take is rejected as an option', async () => {
  assert.is(await codeOf(lock(new KvCluster().process(), 'book', { ttlMs: 2 ** 52 + 1 })), 'ERR_SYNOD_CONFIG');
});

test.run();
