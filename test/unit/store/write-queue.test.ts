/** Writes keep their call order and their bytes, whatever they have to wait for. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { bytes } from '../../../src/api/codecs/codecs.ts';
import { kv } from '../../../src/store/open.ts';
import { lock } from '../../../src/store/recipes/lock.ts';
import type { Store } from '../../../src/store/types.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('store/write-queue');

type Bytes = Store<{ [key: string]: Uint8Array }>;

const WRITES: Record<string, (store: Bytes, value: Uint8Array) => Promise<unknown>> = {
  put: (store, value) => store.put('k', value),
  ttl: (store, value) => store.put('k', value, { ttlMs: 60_000 }),
  date: (store, value) => store.put('k', value, { expiresAt: Date.now() + 60_000 }),
  id: (store, value) => store.put('k', value, { id: `${value}` }),
  many: (store, value) => store.putMany([['k', value]]),
  atomic: (store, value) => store.atomic().get('k').put('k', value).commit(),
  delete: (store) => store.delete('k'),
  clear: (store) => store.clear(''),
};

/** A process that learns its routing only when `route` is called. */
function unrouted(cluster: KvCluster) {
  let route = (): void => {};
  const host = cluster.process();
  const routing = new Promise((resolve) => {
    route = () => resolve(Object.assign(host, { routing: cluster.routing }).routing);
  });
  return { host: Object.assign(host, { routing }), route };
}

for (const wait of ['nothing', 'the routing', 'a starting watch', 'both'])
  test(`the later of any two writes wins, with the bytes of its call, if they wait for ${wait}`, async () => {
    for (const [firstName, first] of Object.entries(WRITES))
      for (const [secondName, second] of Object.entries(WRITES)) {
        const cluster = new KvCluster(2);
        const { host, route } = unrouted(cluster);
        if (wait === 'nothing' || wait === 'a starting watch') route();
        const store = kv(host, { codec: bytes });
        await using _watch = wait === 'a starting watch' || wait === 'both' ? store.watch('') : undefined;
        const buffer = new Uint8Array(1);
        const writes = [first(store, buffer.fill(1)), second(store, buffer.fill(2))];
        buffer.fill(9);
        route();
        await Promise.all(writes);
        const expected = ['delete', 'clear'].includes(secondName) ? undefined : 2;
        assert.is((await store.get('k'))?.value[0], expected, `${firstName}, then ${secondName}`);
      }
  });

test('a write that is made as the routing arrives follows those that waited for it', async () => {
  const { host, route } = unrouted(new KvCluster());
  const store = kv(host);
  const second = host.routing.then(() => store.put('k', 'second'));
  const first = store.put('k', 'first');
  route();
  assert.equal(await Promise.all([first, second]), [1, 2]);
});

test('a write that gives up while it waits is never sent, and does not hold up the others', async () => {
  const { host, route } = unrouted(new KvCluster());
  const store = kv(host);
  const stop = new AbortController();
  const givingUp = [{ timeout: 1 }, { timeout: -1 }, { signal: stop.signal }].map((options) =>
    codeOf(store.put('gone', 'x', options)),
  );
  const patient = store.put('kept', 'x');
  stop.abort();
  assert.equal(await Promise.all(givingUp), ['ERR_SYNOD_TIMEOUT', 'ERR_SYNOD_TIMEOUT', 'ERR_SYNOD_ABORTED']);
  route();
  assert.equal([await patient, await store.count('')], [1, 1]);
});

test('a transaction copies each value when it is put', async () => {
  const store = kv(new KvCluster().process(), { codec: bytes });
  const buffer = Buffer.alloc(1);
  await store.transaction(async (tx) => {
    tx.put('one', buffer.fill(1));
    tx.put('two', buffer.fill(2));
    (await tx.get('one'))?.value.fill(9);
  });
  assert.is((await store.getMany(['one', 'two'])).map((entry) => entry?.value[0]).join(), '1,2');
});

test('callers that each start a watch and then write share one query, and each sees its write', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  await store.count('');
  const { queries } = cluster;
  const callers = Array.from({ length: 1000 }, (_, i) => ({
    watch: store.watch({ key: `${i}` }),
    put: store.put(`${i}`, 'x'),
  }));
  await Promise.all(callers.map(({ put }) => put));
  const changes = await Promise.all(callers.map(({ watch }) => watch[Symbol.asyncIterator]().next()));
  assert.ok(changes.every(({ value }, i) => value.key === `${i}`));
  assert.is(cluster.queries - queries, 2);
});

test('an id is not spent by a write whose lock was lost', async () => {
  const host = new KvCluster().process();
  const store = kv(host);
  const old = await lock(host, 'order');
  await old.release();
  for (const id of ['with a new lock', 'without a lock'])
    assert.is(await codeOf(store.put('order', id, { held: old, id })), 'ERR_SYNOD_LOST');
  await using held = await lock(host, 'order');
  const revision = await store.put('order', 'with a new lock', { held, id: 'with a new lock' });
  assert.is((await store.get('order'))?.revision, revision);
  assert.is(await store.put('order', 'with a new lock', { held: old, id: 'with a new lock' }), revision);
  await store.put('order', 'without a lock', { id: 'without a lock' });
  assert.is((await store.get('order'))?.value, 'without a lock');
});

test.run();
