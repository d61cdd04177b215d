/** Watches share one read of the changes, but not the buffers that they deliver. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { bytes } from '../../../src/api/codecs/codecs.ts';
import { kv } from '../../../src/store/open.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('store/watch-buffers');

test('overwriting the value of one watch does not change that of another', async () => {
  const store = kv(new KvCluster().process(), { codec: bytes });
  await using one = store.watch('key');
  await using other = store.watch('k');
  const events = Promise.all([one, other].map((watch) => watch[Symbol.asyncIterator]().next()));
  await store.put('key', Uint8Array.of(1, 2));
  const [first, second] = await events;
  first.value.value.fill(0);
  assert.equal([...second.value.value], [1, 2]);
});

test.run();
