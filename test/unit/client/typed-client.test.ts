/** A typed client encodes commands and decodes replies as the machine's definition says. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openClient } from '../../../src/client/index.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { extensionBytes, TYPED_OK } from '../../../src/wire/typed-protocol.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { serve } from '../../support/kv-endpoint.ts';

const test = suite('client/typed-client');

const machine = defineMachine({
  init: () => ({}),
  apply: (_state, { amount }: { amount: number }) => 2 * amount,
  query: (_state, { amount }: { amount: number }) => 2 * amount,
});

test('propose and read use values, and the store works on the same client', async () => {
  const { target, endpoint, url } = await serve(new KvCluster(1, true, true));
  try {
    await using client = openClient({ url, machine });
    await kv(client).put('a', 'x');
    assert.is((await kv(client).get('a'))?.value, 'x');
    const commandOf = (bytes: Uint8Array) =>
      JSON.parse(Buffer.from(bytes.subarray(extensionBytes(bytes, 0, bytes.length, false))).toString());
    const double = async (_key: string, bytes: Uint8Array) =>
      Buffer.from(`${String.fromCharCode(TYPED_OK)}${2 * commandOf(bytes).amount}`);
    Object.assign(target, { propose: double, read: double });
    const replies: number[] = [await client.propose('a', { amount: 2 }), await client.read('a', { amount: 3 })];
    assert.equal(replies, [4, 6]);
  } finally {
    await endpoint.close(10);
  }
});

test.run();
