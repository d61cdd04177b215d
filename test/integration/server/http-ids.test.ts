/** `POST /propose` applies a command once per `Idempotency-Key`, for every kind of machine. */

import { once } from 'node:events';
import { request } from 'node:http';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, kv } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { openEndpoint } from '../../support/http-endpoint.ts';
import { MachineModules } from '../../support/machine-modules.ts';

const test = suite('integration/server/http-ids');

/** Adds another default to each command, as a schema that generates an id or a time does. */
const SCHEMA = `command: { '~standard': { validate: (value) => ({ value: { ...value, nonce: Math.random() } }) } }`;
const MACHINES = {
  'store-backed': `${SCHEMA}, state: 'store', query: () => 0,
    apply(state, { amount }) { state.put('paid', (state.get('paid') ?? 0) + amount); return state.get('paid'); }`,
  'plain-state': `${SCHEMA}, init: () => ({}), query: () => 0,
    apply: (state, { amount }, { key }) => (state[key] = (state[key] ?? 0) + amount)`,
};

type Post = (body: string | Uint8Array, id?: string) => Promise<[number, Uint8Array]>;

async function withServer(cluster: object, check: (post: Post) => Promise<void>): Promise<void> {
  const { inBytes: target = cluster as Cluster } = cluster as { inBytes?: Cluster };
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await openEndpoint({ target, listen, payloadBytesMax: 1 << 16, timeoutMs: 60_000 });
  try {
    await check(async (body, id) => {
      const headers = { 'content-type': 'application/octet-stream', ...(id && { 'idempotency-key': id }) };
      const response = await fetch(`${server.url}/propose?key=ann`, { method: 'POST', body, headers });
      return [response.status, new Uint8Array(await response.arrayBuffer())];
    });
  } finally {
    await server.close(10);
  }
}

for (const [kind, fields] of Object.entries(MACHINES)) {
  test(`a payment to a ${kind} machine is made once, also if propose repeats it`, async () => {
    using modules = new MachineModules();
    await using cluster = await modules.open(modules.define(fields), { durability: 'memory' });
    await withServer(cluster, async (post) => {
      const paid = (total: number) => [200, new TextEncoder().encode(`\0${total}`)];
      for (let i = 0; i < 2; i++) assert.equal(await post('{"amount":30}', 'payment-81'), paid(30));
      assert.is(await cluster.propose('ann', { amount: 30 }, { id: 'payment-81' }), 30);
      assert.is((await post('{"amount":31}', 'payment-81'))[0], 422);
      assert.equal([await post('{"amount":1}'), await post('{"amount":1}')], [paid(31), paid(32)]);
      assert.is(await cluster.propose('ann', { amount: 0 }), 32);
    });
  });
}

test('a kv command is applied once', async () => {
  using modules = new MachineModules();
  await using cluster = await modules.open('kv', { durability: 'memory' });
  await withServer(cluster, async (post) => {
    const counts: unknown[] = [];
    for (const id of ['a', 'a', 'b']) counts.push(kv.decodeReply((await post(kv.increment('ann'), id))[1]).number);
    assert.equal(counts, [1, 1, 2]);
    assert.is((await post(kv.increment('ann', 5), 'a'))[0], 422);
  });
});

test('an id is ASCII, and equal headers count as one', async () => {
  await using cluster = await openTestCluster({ shards: 1, timeoutMs: 60_000 });
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await openEndpoint({ target: cluster as never, listen, payloadBytesMax: 1 << 16, timeoutMs: 60_000 });
  await using _ = { [Symbol.asyncDispose]: () => server.close(10) };
  for (const [method, path, body] of [
    ['POST', '/propose?key=n', kv.put('n', 'x')],
    ['PUT', '/kv/a', 'x'],
  ] as const) {
    async function send(...ids: string[]): Promise<unknown[]> {
      const headers = { 'content-type': 'application/octet-stream', 'idempotency-key': ids };
      const [response] = await once(request(server.url + path, { method, headers }).end(Buffer.from(body)), 'response');
      return [response.statusCode, response.headers.etag, Buffer.concat(await response.toArray()).toString('latin1')];
    }
    const id = '"order, 1~"';
    const first = await send(id);
    assert.equal([first[0], await send(id, id), await send('', id)], [200, first, first]);
    assert.not.equal(await send(''), await send(''));
    assert.match(String(await send(id, 'other')), /^400,.*two different/);
    for (const bytes of ['m\xfcller', 'm\xc3\xbcller']) assert.match(String(await send(bytes)), /^400,.*not ASCII/);
  }
});

test.run();
