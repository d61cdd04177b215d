/** The client over real connections applies each write once, even if replies are lost or nodes fail. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs/codecs.ts';
import type { ReadOptions } from '../../../src/api/options.ts';
import { type ErrorCode, SynodError } from '../../../src/base/errors.ts';
import { openClient } from '../../../src/client/client.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import type { ByteHost } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { lock } from '../../../src/store/recipes/lock.ts';
import { extend } from '../../../src/wire/typed-protocol.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { serve } from '../../support/kv-endpoint.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('client/client');

test('a command whose answer was lost is sent again, and counted once', async () => {
  const { cluster, target, endpoint, url } = await serve();
  const other = await serve(cluster);
  try {
    await using client = openClient({ url: `${url},${other.url}` });
    const store = kv<number>(client, { codec: json });
    assert.is(await store.increment('n'), 1);
    for (let n = 2; n < 6; n++) {
      for (const node of [target, other.target]) node.lostAnswers = 1;
      assert.is(await store.increment('n'), n);
      assert.equal([target.lostAnswers, other.target.lostAnswers], [0, 0]);
    }
    await endpoint.close(10);
    assert.is(await store.increment('n'), 6, 'the other node answers');
  } finally {
    await endpoint.close(10);
    await other.endpoint.close(10);
  }
});

test('a run whose reply was evicted is sent again, whether it had been applied or had expired', async () => {
  const { cluster, target, endpoint, url } = await serve(new KvCluster(1));
  try {
    await using client = openClient({ url, timeoutMs: 60_000 });
    const store = kv(client);
    await store.increment('n');
    const propose = target.propose.bind(target);
    const evictNext = (): void => {
      target.propose = async (...call) => {
        target.propose = propose;
        await propose(...call);
        throw new SynodError('ERR_SYNOD_REPLY_EVICTED', 'The reply is no longer stored.');
      };
    };
    evictNext();
    assert.is(await store.increment('n'), 2);
    cluster.advance(3_600_000);
    evictNext();
    assert.is(await codeOf(store.increment('n')), 'ERR_SYNOD_OUTCOME_UNKNOWN');
    assert.is((await store.get('n'))?.value, '2');
  } finally {
    await endpoint.close(10);
  }
});

test('reads whose answers exceed the reply budget are not all repeated in each round', async () => {
  const cluster = new KvCluster(1);
  const target = Object.assign(cluster.process(), { status: () => ({ shards: [] }) });
  const limits = { connectionBytesMax: 1 << 18 };
  const upgrade = new RespServer({ target, payloadBytesMax: 1 << 16, timeoutMs: 60_000, limits });
  const { endpoint, url } = await serve(cluster, { upgrade });
  try {
    await using client = openClient({ url, timeoutMs: 60_000 });
    const store = kv(client);
    await store.put('large', 'x'.repeat(30_000));
    const read = target.read.bind(target);
    let reads = 0;
    target.read = (...call) => {
      reads += 1;
      return read(...call);
    };
    const entries = await Promise.all(Array.from({ length: 256 }, () => store.get('large')));
    assert.ok(entries.every((entry) => entry?.value.length === 30_000));
    assert.ok(reads < 6 * 256, `${reads} reads`);
  } finally {
    await endpoint.close(10);
  }
});

test('the bytes for a machine gain their key', async () => {
  const run = async (protocol: 'resp' | 'http'): Promise<void> => {
    const cluster = new KvCluster(1, true, true);
    const machine = { kind: 'plain', codec: 'json' };
    const echo = {
      status: () => ({ shards: [], machine }) as never,
      read: async (_: string, bytes: Uint8Array) => bytes,
    };
    const node = await serve(cluster, protocol === 'resp' ? {} : { upgrade: false });
    Object.assign(node.target, echo);
    try {
      await using client = openClient({ url: node.url, timeoutMs: 60_000 });
      const query = Buffer.from('"query"');
      assert.ok(Buffer.from(extend('k', query)).equals(await client.read('k', query)));
      assert.is(client.protocol, protocol);
    } finally {
      await node.endpoint.close(10);
    }
  };
  await Promise.all([run('resp'), run('http')]);
});

test('the store and calls with bytes work over HTTP if /status is refused', async () => {
  const { target, endpoint, url } = await serve(new KvCluster(1, true, true), { upgrade: false });
  let asked = 0;
  target.status = () => {
    asked += 1;
    throw new SynodError('ERR_SYNOD_CONFIG', 'The proxy hides this path.');
  };
  try {
    await using client = openClient({ url, timeoutMs: 60_000 });
    const store = kv(client);
    await store.put('a', 'x');
    assert.is(asked, 0);
    const bytes = Buffer.alloc(8, 'a');
    await Promise.all([client.propose('k', bytes), store.put('a', 'y'), client.propose('k', bytes)]);
    assert.is((await store.get('a'))?.value, 'y');
  } finally {
    await endpoint.close(10);
  }
});

test('a node that accepts connections but never answers does not block calls to the others', async () => {
  const { endpoint, url } = await serve();
  const sockets = new Set<Socket>();
  const silent = createServer((socket) => sockets.add(socket)).listen(0, '127.0.0.1');
  await once(silent, 'listening');
  try {
    await using client = openClient({
      url: `http://127.0.0.1:${(silent.address() as AddressInfo).port},${url}`,
      timeoutMs: 4000,
    });
    await kv(client).put('a', 'x');
    assert.is((await kv(client).get('a'))?.value, 'x');
    const connections = sockets.size;
    for (let n = 0; n < 5; n++) await kv(client).put('a', 'y');
    assert.is(sockets.size, connections, 'it is not asked first any more');
  } finally {
    for (const socket of sockets) socket.destroy();
    silent.close();
    await endpoint.close(10);
  }
});

test('stores, watches and locks work through a client', async () => {
  const { endpoint, url } = await serve();
  try {
    await using client = openClient({ url });
    const store = kv(client);
    const changes = store.watch('a');
    await store.put('a', 'x', { if: 'absent', ttlMs: 60_000 });
    for await (const { type, key } of changes) {
      assert.equal([type, key], ['put', 'a']);
      break;
    }
    await using held = await lock(client, 'a');
    assert.ok(await store.put('a', 'y', { held }));
    assert.is(await store.count(''), 1);
  } finally {
    await endpoint.close(10);
  }
});

test("commands for a user's machine are sent unchanged", async () => {
  const { cluster, endpoint, url } = await serve(new KvCluster(1, true, true));
  try {
    await using client = openClient({ url });
    await client.propose('a', Uint8Array.of(1, 2, 3));
    assert.equal(cluster.lastCommand, Uint8Array.of(1, 2, 3));
    await kv(client).put('a', 'x');
    assert.is((await kv(client).get('a'))?.value, 'x');
  } finally {
    await endpoint.close(10);
  }
});

test("an unknown outcome is not replaced by a later node's definite rejection", async () => {
  const { cluster, target, endpoint, url } = await serve();
  try {
    await using client = openClient({ url });
    const store = kv<number>(client, { codec: json });
    await store.increment('n');
    target.lostAnswers = 1;
    target.propose = refusing(target.propose.bind(target), 'ERR_SYNOD_NO_LEADER');
    assert.is(await codeOf(store.increment('n', 1, { timeout: 1500 })), 'ERR_SYNOD_OUTCOME_UNKNOWN');
    assert.is((await kv<number>(cluster.process(), { codec: json }).get('n'))?.value, 2, 'it was done');
    assert.is(await codeOf(store.increment('n', 1, { timeout: 1500 })), 'ERR_SYNOD_NO_LEADER', 'nothing was done');
  } finally {
    await endpoint.close(10);
  }
});

/** Accepts one more command and rejects all later ones with `code`. */
function refusing(propose: ByteHost['propose'], code: ErrorCode): ByteHost['propose'] {
  let left = 1;
  return (...call) => (left-- > 0 ? propose(...call) : Promise.reject(new SynodError(code, 'Nobody leads.')));
}

test('an abort ends a call immediately, even if the node never answers', async () => {
  const { target, endpoint, url } = await serve();
  try {
    await using client = openClient({ url, timeoutMs: 60_000 });
    await kv(client).put('a', 'x');
    const arrived = new Set<string>();
    for (const method of ['propose', 'read'] as const) target[method] = () => new Promise(() => arrived.add(method));
    const controller = new AbortController();
    const { signal } = controller;
    const calls = [client.propose('a', kv.put('a', 'x'), { signal }), client.read('a', kv.get('a'), { signal })];
    const codes = Promise.all(calls.map(codeOf));
    await until(() => arrived.size === 2);
    controller.abort();
    assert.equal(await codes, ['ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_ABORTED']);
    assert.is(await codeOf(client.propose('a', kv.put('a', 'x'), { signal })), 'ERR_SYNOD_ABORTED');
  } finally {
    await endpoint.close(10);
  }
});

test("a session read sees the client's own write after a failover to a lagging node", async () => {
  const { cluster, endpoint, url } = await serve();
  const other = await serve(new KvCluster(2));
  const [behind, current] = [other.target.read.bind(other.target), cluster.process()];
  other.target.read = (key, query, options?: ReadOptions) =>
    options?.consistency === 'session' ? behind(key, query, options) : current.read(key, query, options);
  try {
    await using client = openClient({ url: [url, other.url] });
    await kv(client).put('a', 'x');
    await endpoint.close(10);
    assert.is((await kv(client).get('a', { consistency: 'session' }))?.value, 'x');
  } finally {
    await endpoint.close(10);
    await other.endpoint.close(10);
  }
});

test('very long and infinite timeouts are accepted', async () => {
  const { endpoint, url } = await serve();
  try {
    await using client = openClient({ url, timeoutMs: Number.POSITIVE_INFINITY });
    await kv(client).put('a', 'x', { timeout: 2 ** 40 });
    assert.is((await kv(client).get('a', { timeout: Number.POSITIVE_INFINITY }))?.value, 'x');
  } finally {
    await endpoint.close(10);
  }
});

test('an unreachable node, a closed client and an invalid URL each get their own error', async () => {
  await using client = openClient({ url: `http://127.0.0.1:${(await freePorts(1))[0]}` });
  // On a busy machine a short timeout may end before the connection is refused.
  const get = (timeout: number) => codeOf(kv(client).get('a', { timeout }));
  let code = await get(100);
  for (let timeout = 400; code === 'ERR_SYNOD_TIMEOUT' && timeout < 10_000; timeout *= 4) code = await get(timeout);
  assert.is(code, 'ERR_SYNOD_UNREACHABLE');
  await client.close();
  assert.is(await codeOf(kv(client).get('a')), 'ERR_SYNOD_CLOSED');
  assert.throws(() => openClient({ url: 'localhost' }), /Invalid url/);
  assert.throws(() => openClient({ url: [] }), /url: /);
});

test.run();
