/** Tests `store.atomic()`, which sends several operations as one command. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../../src/api/codecs.ts';
import { kv } from '../../../../src/client/store/open.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';

const open = () => kv<number>(new KvCluster(8).process(), { prefix: '{t}', codec: json });

const test = suite('client/store/atomic-builder');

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

test.run();
