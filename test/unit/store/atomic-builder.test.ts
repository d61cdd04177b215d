/** Tests `store.atomic()`, which sends several operations as one command. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs/codecs.ts';
import { SynodError } from '../../../src/base/errors.ts';
import { kv } from '../../../src/store/open.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const open = () => kv<number>(new KvCluster(8).process(), { prefix: '{t}', codec: json });

const test = suite('store/atomic-builder');

test('the results of get and increment are returned in call order', async () => {
  const store = open();
  await store.put('a', 1);
  const done = await store.atomic().get('a').put('b', 5).increment('a', 2).get('c').commit();
  assert.equal(done, { ok: true, revision: 2, results: [{ value: 1, revision: 1 }, 3, undefined] });
});

test('if a check fails, the else branch runs and the result names the failed keys', async () => {
  const store = open();
  const refused = await store
    .atomic()
    .check('a', 'absent')
    .check('b', 'present')
    .check('c', 5)
    .put('a', 1)
    .else((instead) => instead.increment('d', 7))
    .commit();
  assert.equal(refused, { ok: false, failed: ['b', 'c'], results: [7] });
  assert.is(await store.get('a'), undefined);
});

test('an invalid command is rejected before anything is written', async () => {
  const store = kv(new KvCluster(64).process());
  assert.is(await codeOf(store.atomic().put('a', 'x').put('b', 'x').commit()), 'ERR_SYNOD_CROSS_SHARD');
  assert.is(await codeOf(store.atomic().commit()), 'ERR_SYNOD_CONFIG');
  assert.throws(() => store.atomic().put('a', 'x').increment('a'), /Cannot increment 'a' after writing/);
  await store.put('a', 'text');
  assert.is(await codeOf(store.atomic().increment('a').commit()), 'ERR_SYNOD_VALUE');
  assert.is(await store.count(''), 1);
});

test('a value that cannot be decoded rejects the command only if nothing was written', async () => {
  const host = new KvCluster().process();
  await kv(host).put('note', 'not JSON');
  const store = kv(host, { codec: json });
  assert.is(await codeOf(store.atomic().get('note').commit()), 'ERR_SYNOD_VALUE');
  const { ok, results } = await store.atomic().increment('sold').get('note').commit();
  assert.equal([ok, results[0], results[1]?.revision], [true, 1, 1]);
  assert.throws(() => results[1]?.value, /Cannot decode the value of 'note'/);
});

test('increments of one key that overflow together change nothing', async () => {
  const store = kv<number>(new KvCluster().process(), { codec: json });
  const twice = (by: number) => store.atomic().put('other', by).increment('n', by).increment('n', by).commit();
  assert.is(await codeOf(twice(2 ** 52)), 'ERR_SYNOD_VALUE');
  assert.equal((await twice(2 ** 51)).results, [2 ** 51, 2 ** 52]);
  assert.is(await codeOf(twice(2 ** 51 + 1)), 'ERR_SYNOD_VALUE');
  assert.equal(
    (await store.getMany(['n', 'other'])).map((entry) => entry?.value),
    [2 ** 52, 2 ** 51],
  );
});

test('a client that may not write runs a command that only reads as a query', async () => {
  const cluster = new KvCluster();
  await kv(cluster.process()).put('a', 'x');
  const host = cluster.process();
  host.propose = () => Promise.reject(new SynodError('ERR_SYNOD_ACCESS', 'The role read may not write.'));
  const { results } = await kv(host).atomic().check('a', 'present').get('a').get('b').commit();
  assert.equal(results, [{ value: 'x', revision: 1 }, undefined]);
  assert.is(await codeOf(kv(host).atomic().get('a').delete('a').commit()), 'ERR_SYNOD_ACCESS');
});

test.run();
