/** A client with any number of watches gets exactly their changes, and downloads no other values. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { FeedCursor } from '../../../src/store/cursor.ts';
import { textKeys } from '../../../src/store/keyspace.ts';
import { type ByteHost, KvCalls } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { OwnChanges } from '../../../src/store/own-changes.ts';
import { indexedRange, RangeIndex } from '../../../src/store/range-index.ts';
import { PAGE_HEADER_BYTES } from '../../../src/wire/kv/layout.ts';
import { effort } from '../../support/effort.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

/** A client that watches `keys`. `beforeRead` runs before each of its queries. */
function watching(cluster: KvCluster, keys: string[], beforeRead: () => unknown = () => {}) {
  const index = new RangeIndex<string>();
  const watch = (key: string) => index.add(indexedRange(textKeys('').ranges({ key })[0]), key);
  for (const key of keys) watch(key);
  const seen = { bytes: 0, queries: 0, changes: [] as string[] };
  const host: ByteHost = {
    routing: cluster.routing,
    propose: async (key, command) => cluster.apply(key, command),
    async read(key, given) {
      const query = new Uint8Array(given);
      await beforeRead();
      const reply = cluster.query(key, query);
      seen.bytes += reply.length;
      seen.queries += 1;
      return reply;
    },
    moved: async () => {},
  };
  let place: FeedCursor = { after: 0, skip: 0 };
  const own = new OwnChanges(KvCalls.of(host), 'any');
  const readAll = async () => {
    for (let hasMore = true; hasMore;) {
      const page = await own.read(place, index);
      for (const { key, value } of page.changes)
        index.find(key, (name) => seen.changes.push(`${name}=${Buffer.from(value)}`));
      ({ next: place, hasMore } = page);
    }
    return seen;
  };
  return { readAll, watch };
}

const evenKeys = (count: number): string[] => Array.from({ length: count }, (_, i) => `k${2 * i}`);

const test = suite('store/own-changes');

for (const count of [17, 1000])
  test(`${count} watches download no values of the keys between theirs`, async () => {
    const cluster = new KvCluster();
    const store = kv(cluster.process());
    const longest = 'z'.repeat(100);
    const watched = ['k0', 'k12', longest, 'k32'];
    for (let i = 0; i < 40; i++) await store.put(`k${2 * i + 1}`, 'x'.repeat(20_000));
    for (const key of watched) await store.put(key, 'own');
    const { bytes, changes } = await watching(cluster, [...evenKeys(count), longest]).readAll();
    assert.equal(
      changes,
      watched.map((key) => `${key}=own`),
    );
    assert.ok(bytes < 10_000, `${bytes}`);
  });

test('hundreds of watched keys that change at once bring no values of their neighbors', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  for (let i = 0; i < 600; i++) await store.put(`k${i}`, i % 2 === 0 ? 'own' : 'x'.repeat(5000));
  const { bytes, changes } = await watching(cluster, evenKeys(300)).readAll();
  assert.equal(
    changes,
    evenKeys(300).map((key) => `${key}=own`),
  );
  assert.ok(bytes < 40_000, `${bytes}`);
});

test('10,000 watches download the names of other busy keys only once, and need one query', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  const client = watching(cluster, evenKeys(10_000));
  const writeOthers = async (round: number): Promise<void> => {
    for (let i = 0; i < 500; i++) await store.put(`k${2 * (i % 50) + 1}/${round}/${i}`, '');
  };
  await writeOthers(0);
  const { bytes, queries } = await client.readAll();
  await writeOthers(1);
  const after = await client.readAll();
  assert.equal([after.bytes - bytes, after.queries - queries], [PAGE_HEADER_BYTES, 1]);
});

test('a key that had no watch is delivered once it has one', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  const client = watching(cluster, evenKeys(100));
  await store.put('k11', 'unwatched');
  await client.readAll();
  client.watch('k11');
  await store.put('k11', 'own');
  assert.equal((await client.readAll()).changes, ['k11=own']);
});

test('a key of the greatest length is found among many watches', async () => {
  const cluster = new KvCluster();
  const key = 'z'.repeat(1024);
  await kv(cluster.process()).put(key, 'own');
  assert.equal((await watching(cluster, [...evenKeys(100), key]).readAll()).changes, [`${key}=own`]);
});

test('no change is lost or repeated, whatever is written between the queries', async () => {
  const write = fc.record({ key: fc.nat(399), size: fc.constantFrom(0, 1, 1, 1, 1, 9000) });
  const bursts = fc.array(fc.array(write, { maxLength: 250, size: 'max' }), { minLength: 1, maxLength: 4 });
  const property = fc.property(bursts, async (given) => {
    const cluster = new KvCluster();
    const store = kv(cluster.process());
    const [left, expected, present] = [[...given], [] as string[], new Set<number>()];
    const writeNext = async (): Promise<void> => {
      const burst = store.atomic().get('k0');
      for (const { key, size } of left.shift() ?? []) {
        const value = size === 0 ? '' : `${expected.length}`.padEnd(size);
        if (key % 2 === 0 && (size > 0 || present.has(key))) expected.push(`k${key}=${value}`);
        if (size > 0) present.add(key);
        else present.delete(key);
        if (size > 0) burst.put(`k${key}`, value);
        else burst.delete(`k${key}`);
      }
      await burst.commit();
    };
    await store.put('first', '');
    const client = watching(cluster, evenKeys(200), writeNext);
    while (left.length > 0) await client.readAll();
    assert.equal((await client.readAll()).changes, expected);
  });
  await fc.assert(property, { numRuns: effort(20, 300) });
});

test.run();
