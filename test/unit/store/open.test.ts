/** Tests `kv`, which builds raw commands and opens typed stores. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { bytes, json } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { kv } from '../../../src/store/open.ts';
import { kv as commands } from '../../../src/wire/kv/single-key.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

interface Cart {
  items: string[];
}

const test = suite('store/open');

test('kv still exposes the raw command builders', () => {
  assert.equal(kv.put('a', 'x'), commands.put('a', 'x'));
  assert.is(kv.decodeReply, commands.decodeReply);
});

test('each prefix has its codec and its type', async () => {
  const host = new KvCluster(2).process();
  const shop = kv(host, { codec: { 'cart/': json.of<Cart>(), 'visits/': json.of<number>(), 'raw/': bytes } });
  const [cart, visits] = ['cart/1', 'visits/1'] as const;
  await shop.put(cart, { items: ['book'] });
  await shop.increment(visits);
  const found: Cart | undefined = (await shop.get(cart))?.value;
  const count: number | undefined = (await shop.get(visits))?.value;
  assert.equal([found, count], [{ items: ['book'] }, 1]);
  for await (const { value } of shop.list('cart/')) assert.equal(value.items, ['book']);
  // @ts-expect-error reason: a cart is no number
  assert.is(await codeOf(shop.put('cart/2', 5)), 'none');
  // @ts-expect-error reason: nothing is said of such keys
  assert.is(await codeOf(shop.get('other')), 'ERR_SYNOD_KEY');
});

test('a single codec types all values, and keys can be bytes', async () => {
  const host = new KvCluster().process();
  const carts = kv<Cart>(host, { prefix: 'c/', codec: json });
  await carts.put('1', { items: [] });
  const items: string[] | undefined = (await carts.get('1'))?.value.items;
  assert.equal(items, []);
  const raw = kv(host, { keys: 'bytes' });
  await raw.put(Uint8Array.of(0, 255), Uint8Array.of(1));
  const value: Uint8Array | undefined = (await raw.get(Uint8Array.of(0, 255)))?.value;
  assert.equal(value, Uint8Array.of(1));
});

test('a store with the codec structured reads stored counters, but refuses to write one', async () => {
  const host = new KvCluster().process();
  const store = kv<number>(host, { codec: structured });
  await Promise.all([kv(host).increment('a', 12), kv(host).increment('b', -3), store.put('c', 5)]);
  assert.is(await codeOf(store.increment('a', -12)), 'ERR_SYNOD_CONFIG');
  assert.throws(() => store.atomic().increment('a', -12), /codec json for counters/);
  assert.equal(
    (await store.list('').toArray()).map(({ value }) => value),
    [12, -3, 5],
  );
});

test('a command on byte keys that a non-ASCII tag leaves in two shards is rejected with the remedy', async () => {
  const host = new KvCluster(8).process();
  const write = (tag: string) =>
    kv(host, { prefix: `{${tag}}:`, keys: 'bytes' })
      .atomic()
      .put(Uint8Array.of(1), Uint8Array.of(1))
      .put(Uint8Array.of(255), Uint8Array.of(1))
      .commit();
  assert.match(await write('müller').then(String, String), /need an ASCII hash tag/);
  assert.ok((await write(encodeURIComponent('müller'))).ok);
});

test.run();
