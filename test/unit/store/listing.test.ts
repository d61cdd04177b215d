/** Tests list, count and clear across shards and pages. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/store/open.ts';
import { RangePage } from '../../../src/wire/kv/decode.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const COUNT = 400;
const name = (n: number): string => `k/${String(n).padStart(4, '0')}`;
const all = Array.from({ length: COUNT }, (_, n) => name(n));

async function filled(shards: number) {
  const store = kv(new KvCluster(shards).process());
  await Promise.all(all.map((key) => store.put(key, 'v'.repeat(1500))));
  await store.put('other', 'x');
  return store;
}

const test = suite('store/listing');

test('list merges the pages of all shards in key order, in both directions', async () => {
  for (const shards of [1, 4]) {
    const store = await filled(shards);
    const keys = async (options: object): Promise<string[]> =>
      (await store.list('k/', options).toArray()).map(({ key }) => key);
    assert.equal(await keys({}), all);
    assert.equal(await keys({ reverse: true }), [...all].reverse());
    assert.equal(await keys({ limit: 3 }), all.slice(0, 3));
    assert.equal(await keys({ limit: 3, after: name(7) }), all.slice(8, 11));
    assert.equal(await keys({ limit: 2, after: name(7), reverse: true }), [name(6), name(5)]);
  }
});

test('a listing with a limit copies less than twice as many values, also if one shard has all its keys', async () => {
  const host = new KvCluster(4).process();
  const store = kv(host);
  const value = 'v'.repeat(1000);
  await store.putMany(all.flatMap((key) => [key, `{one}${key}`].map((one): [string, string] => [one, value])));
  const read = host.read.bind(host);
  let copied = 0;
  host.read = async (...query) => {
    const reply = await read(...query);
    copied += Math.floor(reply.length / value.length);
    return reply;
  };
  for (const [prefix, copiedMax] of [
    ['', 84],
    ['{one}', 21 + 52],
  ] as const) {
    copied = 0;
    const entries = await store.list({ from: prefix + name(9), to: `${prefix}l` }, { limit: 50 }).toArray();
    assert.equal(
      entries.map(({ key }) => key),
      all.slice(9, 59).map((key) => prefix + key),
    );
    assert.ok(copied <= copiedMax, `${copied} values`);
  }
});

test('a loop over a long list begins with small pages, and one over a short list asks each shard once', async () => {
  const cases = [1, 4].flatMap((shards) =>
    [false, true].flatMap((reverse) => [600, 1500].map((each) => ({ shards, reverse, each }))),
  );
  for (const { shards, reverse, each } of cases) {
    const keys = Array.from({ length: shards * each }, (_, n) => name(n));
    const host = new KvCluster(shards).process();
    const store = kv(host);
    await store.putMany(keys.map((key) => [key, 'x'.repeat(100)]));
    const read = host.read.bind(host);
    const replies: number[] = [];
    host.read = async (...query) => {
      const reply = await read(...query);
      replies.push(reply.length);
      return reply;
    };
    const listed: string[] = [];
    for await (const { key } of store.list('k/', { reverse })) listed.push(key);
    assert.equal(listed, reverse ? keys.toReversed() : keys);
    const sizes = replies.map((bytes) => (bytes < 5000 ? 'small' : 'large'));
    assert.equal(
      sizes,
      (each === 600 ? ['large'] : ['small', 'large', 'large']).flatMap((size) => Array(shards).fill(size)),
    );
  }
});

test('a loop reads a list that fits one page in one query, also if its first values are the largest', async () => {
  for (const reverse of [false, true]) {
    const host = new KvCluster(1).process();
    const store = kv(host);
    const ascending = Array.from({ length: 300 }, (_, n) => name(n));
    const keys = reverse ? ascending.toReversed() : ascending;
    await store.putMany(keys.map((key, n) => [key, 'x'.repeat(n < 40 ? 1000 : 1)]));
    const read = host.read.bind(host);
    let queries = 0;
    host.read = (...query) => {
      queries += 1;
      return read(...query);
    };
    const listed: string[] = [];
    for await (const { key } of store.list('k/', { reverse })) listed.push(key);
    assert.equal(listed, keys);
    assert.equal(queries, 1);
  }
});

test('a list that fits one page sees each shard at one moment', async () => {
  const host = new KvCluster(4).process();
  const store = kv(host);
  await store.putMany(Array.from({ length: 1000 }, (_, at) => [`a/{t}/${at}`, '1']));
  const read = host.read.bind(host);
  host.read = async (...query) => {
    const reply = await read(...query);
    await store.atomic().increment('a/{t}/0', -1).increment('a/{t}/999', 1).commit();
    return reply;
  };
  for (const keys of ['a/', { from: 'a/{t}/', to: 'a/{t}0' }])
    for (const options of [{ limit: 1000 }, { limit: 1200, reverse: true }, {}, { reverse: true }])
      for (const entries of [store.list(keys, options), await store.list(keys, options).toArray()]) {
        let total = 0;
        for await (const { value } of entries) total += Number(value);
        assert.is(total, 1000);
      }
});

test('an invalid limit is rejected', () => {
  const store = kv(new KvCluster().process());
  for (const limit of [-1, Number.NaN]) assert.throws(() => store.list('', { limit }), /Invalid limit/);
});

test('a loop that ends early fetches no more pages', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  for (const key of all) await store.put(key, 'v'.repeat(1500));
  await store.count('');
  const before = cluster.queries;
  for await (const { key } of store.list('')) if (key === name(5)) break;
  assert.is(cluster.queries, before + 1);
});

test('count and clear take prefixes, keys and ranges, in all shards', async () => {
  const store = await filled(4);
  assert.is(await store.count('k/'), COUNT);
  assert.is(await store.count({ from: name(10), to: name(20) }), 10);
  assert.is(await store.clear({ from: name(10), to: name(20) }), 10);
  assert.is(await store.clear({ key: name(20) }), 1);
  assert.is(await store.clear('k/'), COUNT - 11);
  assert.equal(
    (await store.list('').toArray()).map(({ key }) => key),
    ['other'],
  );
});

test('byte keys of any content are listed, including keys of the maximum length', async () => {
  const store = kv(new KvCluster(4).process(), { keys: 'bytes' });
  const keys = [Uint8Array.of(0), Uint8Array.of(0, 0), Uint8Array.of(128, 255), new Uint8Array(1024).fill(255)];
  for (const key of keys) await store.put(key, Uint8Array.of(1));
  assert.equal(
    (await store.list(new Uint8Array()).toArray()).map(({ key }) => key),
    keys,
  );
  assert.is(await store.count({ key: keys[3] as Uint8Array }), 1);
  assert.is(await store.clear(new Uint8Array()), 4);
});

test('a listing of many shards is in byte order, at a logarithmic number of comparisons per key', async () => {
  const store = kv(new KvCluster(37).process());
  const keys = Array.from(
    { length: 1000 },
    (_, i) => `${['', 'é', '\uffff', '😀', 'long/'][i % 5]}${i % 200}${'\0'.repeat(i / 200)}`,
  );
  await store.putMany(keys.map((key) => [key, '']));
  keys.sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
  const { compare } = RangePage.prototype;
  let comparisons = 0;
  RangePage.prototype.compare = function (other) {
    comparisons += 1;
    return compare.call(this, other);
  };
  try {
    assert.equal(
      (await store.list('').toArray()).map(({ key }) => key),
      keys,
    );
  } finally {
    RangePage.prototype.compare = compare;
  }
  assert.ok(comparisons <= 7 * keys.length);
  assert.equal(
    (await store.list('', { reverse: true }).toArray()).map(({ key }) => key),
    keys.reverse(),
  );
});

test('a limit of null is no limit', async () => {
  const store = kv(new KvCluster().process());
  await store.put('a', 'x');
  assert.is((await store.list('', { limit: null as never }).toArray()).length, 1);
});

test.run();
