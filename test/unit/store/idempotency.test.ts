/** An id stands for one write. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/store/open.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('store/idempotency');

test('another write under a used id is rejected by name, and changes nothing', async () => {
  const store = kv(new KvCluster().process());
  await store.put('order', 'first', { id: 'request-1' });
  const error = await store.put('order', 'second', { id: 'request-1' }).catch((thrown) => thrown);
  assert.is(error.code, 'ERR_SYNOD_ID_USED');
  assert.match(error.message, /request-1.* was already used for another write/);
  assert.is((await store.get('order'))?.value, 'first');
});

test('ids that differ only in half an emoji do not pass for a retry of each other', async () => {
  const store = kv(new KvCluster().process());
  for (let count = 0; count < 2; count++) assert.is(await store.increment('n', 1, { id: 'ab\ud83d' }), 1);
  const error = await store.increment('n', 1, { id: 'ab\ud83e' }).catch((thrown) => thrown);
  assert.is(error.code, 'ERR_SYNOD_ID_USED');
  assert.match(error.message, 'half an emoji');
});

test.run();
