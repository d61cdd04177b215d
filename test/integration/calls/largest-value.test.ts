/** Whatever a put accepts must fit the reply to each kind of read. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';

const test = suite('largest value');

test('the largest value that a put accepts can be read, listed and watched', async () => {
  await using cluster = await openCluster({ durability: 'memory', shards: 1, replicas: 1 });
  const store = kv(cluster);
  await using watch = store.watch('');
  let length = 2 ** 20;
  while ((await codeOf(store.put('k', 'v'.repeat(length)))) === 'ERR_SYNOD_PAYLOAD_TOO_LARGE') length -= 1;
  assert.ok(length >= 2 ** 20 - 128);
  assert.is((await store.get('k'))?.value.length, length);
  assert.is((await store.list('').toArray())[0].value.length, length);
  assert.is((await watch[Symbol.asyncIterator]().next()).value.value.length, length);
  assert.is(await store.transaction(async (tx) => (await tx.get('k'))?.value.length), length);
  assert.ok((await store.atomic().get('k').commit()).ok);
});

test.run();
