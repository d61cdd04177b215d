/** `kv` builds commands as ever, and opens stores whose types the compiler knows. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { bytes, json } from '../../../../src/api/codecs.ts';
import { kv } from '../../../../src/client/store/open.ts';
import { kv as commands } from '../../../../src/machine/kv/protocol/single-key.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';

interface Cart {
  items: string[];
}

const test = suite('client/store/open');

test('commands are those of before', () => {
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

test('one codec types all values, and keys may be bytes', async () => {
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

test.run();
