/** Tests the isolation of a recipe's keys, and the validation of names and times to live. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../../src/store/open.ts';
import { aborted, recipeStore, TTL_MS_DEFAULT, ttlOf } from '../../../../src/store/recipes/namespace.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';

const test = suite('store/recipes/namespace');

test('a recipe sees only its own keys, and a store sees none of them', async () => {
  const host = new KvCluster(4).process();
  const [one, other] = [recipeStore<number>(host, 'queue', 'a'), recipeStore<number>(host, 'queue', 'b')];
  await one.store.put('x', 1);
  await other.store.put('x', 2);
  assert.equal(
    (await one.store.list('').toArray()).map(({ key, value }) => [key, value]),
    [['x', 1]],
  );
  assert.is(await kv(host).count(''), 0);
  assert.is(await kv(host).clear(''), 0);
  assert.is(await kv(host, { keys: 'bytes' }).clear(new Uint8Array()), 0);
  assert.is((await other.store.get('x'))?.value, 2);
});

test('invalid names and times to live are rejected', () => {
  const host = new KvCluster().process();
  for (const name of ['', 'a\0b', 'x'.repeat(201), 5 as never])
    assert.throws(() => recipeStore(host, 'lock', name), /A name has 1 to 200 characters/);
  assert.is(ttlOf({}), TTL_MS_DEFAULT);
  for (const ttlMs of [0, 99, 1000.5, Number.POSITIVE_INFINITY]) assert.throws(() => ttlOf({ ttlMs }), /at least 100/);
  assert.is(aborted(AbortSignal.abort('why')).cause, 'why');
});

test.run();
