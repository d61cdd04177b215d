/** The client behind a gateway that forgets its connections. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/client.ts';
import { kv } from '../../../src/store/open.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { serve } from '../../support/kv-endpoint.ts';

const test = suite('client: lost connections');

/** After `forget`, the next bytes of each present connection vanish or cause a reset. New connections work. */
async function openGateway() {
  const node = await serve(new KvCluster(1));
  const pairs: { near: Socket; far: Socket; loss?: 'drop' | 'reset' }[] = [];
  const server = createServer((near) => {
    const pair: (typeof pairs)[number] = { near, far: connect(node.endpoint.address.port, '127.0.0.1') };
    pairs.push(pair);
    near.on('data', (chunk) => (pair.loss === 'reset' ? near.resetAndDestroy() : pair.loss || pair.far.write(chunk)));
    pair.far.on('data', (chunk) => pair.loss || near.write(chunk));
    for (const socket of [near, pair.far]) socket.on('error', () => {});
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    ...node,
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    forget(loss: 'drop' | 'reset'): void {
      for (const pair of pairs) pair.loss ??= loss;
    },
    async [Symbol.asyncDispose](): Promise<void> {
      for (const { near, far } of pairs) for (const socket of [near, far]) socket.destroy();
      server.close();
      await node.endpoint.close(10);
    },
  };
}

/** As on a suspended host, the wall clock advances and `performance.now()` does not. */
function suspend(ms: number): Disposable {
  const { now } = Date;
  Date.now = () => now() + ms;
  return { [Symbol.dispose]: () => void Object.assign(Date, { now }) };
}

test('a read and a write succeed after all connections were silently forgotten', async () => {
  await using first = await openGateway();
  await using second = await openGateway();
  await using third = await openGateway();
  const gateways = [first, second, third];
  for (const { target } of gateways) Object.assign(target, { propose: first.target.propose.bind(first.target) });
  await using client = openClient({ url: gateways.map(({ url }) => url), timeoutMs: 25_000 });
  const store = kv(client);
  await store.increment('n');
  // A read that the first two nodes leave unanswered opens a connection to each node.
  for (const { target } of [first, second]) target.read = () => new Promise(() => {});
  await store.get('n');
  for (const { target } of gateways) target.read = async (key, query) => first.cluster.query(key, query);
  await store.put('key', 'value');
  for (const gateway of gateways) gateway.forget('drop');
  const [entry, count] = await Promise.all([store.get('key'), store.increment('n')]);
  assert.equal([entry?.value, count], ['value', 2]);
});

test('the first write after a suspension succeeds, although its connection was reset', async () => {
  await using gateway = await openGateway();
  await using client = openClient({ url: gateway.url, timeoutMs: 60_000 });
  await kv(client).increment('n');
  using _suspension = suspend(100_000);
  gateway.cluster.advance(100_000);
  gateway.forget('reset');
  assert.is(await kv(client).increment('n'), 2);
});

test('after a suspension, a command without an id is not sent into a dead connection', async () => {
  for (const loss of ['drop', 'reset'] as const) {
    await using gateway = await openGateway();
    let commands = 0;
    const machine = { name: 'counter', version: 1 };
    Object.assign(gateway.target, {
      status: () => ({ shards: [], machine }),
      propose: async () => Uint8Array.of(++commands),
    });
    Object.assign(gateway.target.routing, { isKvBeside: true });
    await using client = openClient({ url: gateway.url, timeoutMs: 60_000 });
    await client.propose('ann', Uint8Array.of(1));
    using _suspension = suspend(100_000);
    gateway.forget(loss);
    assert.equal([...(await client.propose('ann', Uint8Array.of(1)))], [2], loss);
  }
});

test.run();
