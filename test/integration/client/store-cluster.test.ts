/** Leases, ids, locks and watches on a real cluster, whose shards reach the latest kv version on first use. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { lock } from '../../../src/client/recipes/index.ts';
import { type Cluster, kv, openCluster } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { until } from '../../support/until.ts';

let cluster: Cluster;
const test = suite('integration: store on a cluster');
test.before(async () => {
  cluster = await openCluster({ durability: 'memory', replicas: 1, shards: 2, spinUs: 0 });
});
test.after(() => cluster.close());

/** A second handle on the cluster, as another process would have. It counts the bytes that it reads. */
function otherProcess() {
  const counts = { commands: 0, bytesRead: 0 };
  const host = {
    routing: cluster.routing,
    propose(...call: Parameters<Cluster['propose']>) {
      counts.commands += 1;
      return cluster.propose(...call);
    },
    async read(...call: Parameters<Cluster['read']>) {
      const reply = await cluster.read(...call);
      counts.bytesRead += reply.length;
      return reply;
    },
  };
  return { host, counts };
}

test('a key belongs to its lease whoever updates it, until it is put without the lease', async () => {
  const [store, other] = [cluster, otherProcess().host].map((host) => kv(host, { prefix: 'lease/' }));
  const lease = await store.lease({ ttlMs: 600_000 });
  await Promise.all(Array.from({ length: 3000 }, (_, i) => store.put(`${i}`, '1', { lease })));
  await other.update('0', () => '5');
  await other.increment('1');
  await other.put('2', 'kept');
  assert.is(await store.count(''), 3000);
  await lease.release();
  assert.equal(
    (await store.list('').toArray()).map(({ value }) => value),
    ['kept'],
  );
});

test('an id is rejected for another write, and an answer that was not kept is a typed error', async () => {
  const store = kv(cluster, { prefix: '{ids}' });
  const [revision] = await Promise.all([store.put('k', 'first', { id: 'a' }), store.put('order', 'x')]);
  assert.ok(revision < ((await store.get('order'))?.revision as number), 'the version check does not reorder writes');
  assert.is(await store.put('k', 'first', { id: 'a' }), revision);
  assert.is(await codeOf(store.put('k', 'second', { id: 'a' })), 'ERR_SYNOD_ID_USED');
  assert.is(await codeOf(store.delete('k', { id: 'a' })), 'ERR_SYNOD_ID_USED');
  assert.is((await store.get('k'))?.value, 'first');
  for (const key of ['a', 'b']) await store.put(key, 'x'.repeat(40_000));
  const large = () => store.atomic().get('a').get('b').increment('n').commit({ id: 'b' });
  await large();
  assert.is(await codeOf(large()), 'ERR_SYNOD_REPLY_EVICTED');
  assert.is((await store.get('n'))?.value, '1');
});

test('expiresAt takes a date or Unix milliseconds, and increment keeps it', async () => {
  const store = kv(cluster, { prefix: 'dated/' });
  const tomorrow = Date.now() + 86_400_000;
  await store.put('kept', '1', { expiresAt: new Date(tomorrow) });
  await store.put('touched', '1');
  assert.ok(await store.touch('touched', { expiresAt: Date.now() + 50 }));
  await store.put('updated', '1', { expiresAt: Date.now() + 50 });
  await store.increment('updated', 1, { if: 'present' });
  await until(async () => (await store.count('')) === 1);
  assert.ok(await store.get('kept'));
  for (const options of [
    { expiresAt: Math.floor(tomorrow / 1000) },
    { expiresAt: new Date(Number.NaN) },
    { expiresAt: tomorrow, ttlMs: 5 },
  ])
    assert.is(await codeOf(store.put('kept', '2', options)), 'ERR_SYNOD_CONFIG');
});

test('an id is forgotten after idsKeptMs', async () => {
  const store = kv(cluster, { idsKeptMs: 20 });
  await until(async () => (await store.increment('visits', 1, { id: 'a' })) === 2);
});

test('a try-lock is one command, whether it succeeds or not', async () => {
  await using _reader = await lock(cluster, 'catalog', { mode: 'shared', ttlMs: 600_000 });
  const { host, counts } = otherProcess();
  await lock(host, 'catalog', { ifAvailable: true });
  const before = { ...counts };
  assert.is(await lock(host, 'catalog', { ifAvailable: true }), undefined);
  await using second = await lock(host, 'catalog', { mode: 'shared', ifAvailable: true, ttlMs: 600_000 });
  assert.ok(second);
  assert.equal(counts, { ...before, commands: before.commands + 2 });
});

test('a watch does not download other keys, and its cursor resumes within a command', async () => {
  const { host, counts } = otherProcess();
  const store = kv(cluster, { prefix: '{watch}' });
  const after = await store.put('start', '');
  for (let i = 0; i < 30; i++) await store.put('other', 'x'.repeat(30_000));
  await store.atomic().put('x', '').put('flag/1', '').put('y', '').put('flag/2', '').commit();
  let cursor: string | number = after;
  for (const key of ['flag/1', 'flag/2']) {
    await using changes = kv(host, { prefix: '{watch}' }).watch('flag/', { after: cursor as string });
    assert.is((await changes[Symbol.asyncIterator]().next()).value.key, key);
    cursor = changes.cursor as string;
  }
  assert.ok(counts.bytesRead < 10_000);
});

test('a write wakes a watch, and closing the cluster ends it', async () => {
  const own = await openCluster({ durability: 'memory', replicas: 1, shards: 1, spinUs: 0 });
  const changes = kv(own).watch('flag')[Symbol.asyncIterator]();
  const first = changes.next();
  await kv(own).put('flag', 'on');
  assert.is((await first).value.value, 'on');
  const ended = codeOf(changes.next());
  await own.close();
  assert.is(await ended, 'ERR_SYNOD_CLOSED');
});

test('a watch of many shards reads an idle shard no more after it has started', async () => {
  await using own = await openCluster({ durability: 'memory', replicas: 1, shards: 16, spinUs: 0 });
  const busy = kv(own).shardOf('flag');
  let idleReads = 0;
  const host = {
    routing: own.routing,
    applySignals: own.applySignals,
    propose: own.propose.bind(own),
    read(...call: Parameters<Cluster['read']>) {
      if (kv(own).shardOf(call[0]) !== busy) idleReads += 1;
      return own.read(...call);
    },
  };
  await using watch = kv(host).watch('flag');
  const changes = watch[Symbol.asyncIterator]();
  // Polling would read the idle shards during any 100 ms. The first rounds may see the reads of the start.
  await until(async () => {
    const before = idleReads;
    for (const end = performance.now() + 100; performance.now() < end; await changes.next())
      await kv(host).put('flag', 'on');
    return idleReads === before;
  });
});

test.run();
