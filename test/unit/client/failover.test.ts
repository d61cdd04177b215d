/** The client over real HTTP, with nodes and proxies that misbehave. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer, type RequestListener, type ServerResponse } from 'node:http';
import { type AddressInfo, connect, createServer as createTcpServer } from 'node:net';
import { pipeline } from 'node:stream';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { ReadOptions } from '../../../src/api/options.ts';
import { keysOfShards } from '../../../src/api/routing.ts';
import { asRetryable, SynodError } from '../../../src/base/errors.ts';
import { PROTOCOL_LEVEL } from '../../../src/base/rules.ts';
import { openClient } from '../../../src/client/client.ts';
import { HttpClient } from '../../../src/client/http-client.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { KV_RUN } from '../../../src/wire/kv/layout.ts';
import { startsWithMark } from '../../../src/wire/kv/sidecar-mark.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { serve } from '../../support/kv-endpoint.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const routingOf = (routing: object): string => JSON.stringify({ ...routing, level: PROTOCOL_LEVEL });

const test = suite('client/failover');
const cleanups: (() => unknown)[] = [];
test.after.each(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

async function twoNodes() {
  const first = await serve();
  const second = await serve(first.cluster);
  const client = openClient({ url: [first.url, second.url], timeoutMs: 60_000 });
  cleanups.push(() => Promise.all([client.close(), first.endpoint.close(10), second.endpoint.close(10)]));
  const store = kv(client);
  await store.put('key', 'before');
  return { first, client, store };
}

async function proxy(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  cleanups.push(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test('concurrent writes leave a silent node and are applied once', async () => {
  const { first, store } = await twoNodes();
  first.target.propose = () => new Promise(() => {});
  assert.equal((await Promise.all([1, 2, 3].map(() => store.increment('n')))).sort(), [1, 2, 3]);
  assert.is(typeof store.shardOf('n'), 'number');
});

test('a client whose own thread was blocked opens no further connection', async () => {
  const node = await serve();
  let sockets = 0;
  const count = (): number => sockets++;
  subscribe('net.client.socket', count);
  cleanups.push(
    () => unsubscribe('net.client.socket', count),
    () => node.endpoint.close(10),
  );
  await using client = openClient({ url: node.url, timeoutMs: 60_000 });
  const answer = kv(client).get('key');
  while (sockets === 0) await setImmediate();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100);
  // The overdue timers run before this one.
  await setTimeout(1);
  assert.is(sockets, 1);
  assert.is(await answer, undefined);
});

test('calls leave a node that is closing or out of disk space', async () => {
  for (const code of ['ERR_SYNOD_CLOSED', 'ERR_SYNOD_DISK_FULL'] as const) {
    const { first, store } = await twoNodes();
    first.target.read = () => Promise.reject(new SynodError(code, 'Not here.'));
    assert.is((await store.get('key'))?.value, 'before');
  }
});

test('calls leave a node whose machine has stopped, and end after one round if it has stopped at all nodes', async () => {
  for (const options of [{}, { upgrade: false }] as const) {
    const first = await serve(undefined, options);
    const nodes = [first, await serve(first.cluster, options), await serve(first.cluster, options)];
    cleanups.push(() => Promise.all(nodes.map(({ endpoint }) => endpoint.close(10))));
    await using client = openClient({ url: nodes.map(({ url }) => url), timeoutMs: 60_000 });
    let refusals = 0;
    const stopped = async (): Promise<never> => {
      refusals += 1;
      throw asRetryable(new SynodError('ERR_SYNOD_MACHINE_FAILED', 'The machine threw.'));
    };
    first.target.read = stopped;
    assert.is(await codeOf(kv(client).get('key')), 'none');
    for (const { target } of nodes) target.read = stopped;
    refusals = 0;
    assert.equal([await codeOf(kv(client).get('key')), refusals], ['ERR_SYNOD_MACHINE_FAILED', 3]);
  }
});

test('the error from a node without routing names resharding as a cause', async () => {
  const node = await serve();
  Object.assign(node.target, { routing: new Promise(() => {}) });
  cleanups.push(() => node.endpoint.close(10));
  await using client = openClient({ url: node.url, timeoutMs: 100 });
  const put = () => kv(client).put('key', 'value');
  // On a busy host, a call can time out before the node has answered.
  let error: SynodError;
  do
    error = await put().then(
      () => assert.unreachable() as never,
      (thrown) => thrown,
    );
  while (error.code === 'ERR_SYNOD_TIMEOUT' || error.code === 'ERR_SYNOD_UNREACHABLE');
  assert.is(error.code, 'ERR_SYNOD_NO_LEADER');
  assert.match(error.message, 'or is being resharded');
});

test('close() ends a waiting watch', async () => {
  const { first, client, store } = await twoNodes();
  const { queries } = first.cluster;
  const ended = codeOf(store.watch('quiet')[Symbol.asyncIterator]().next());
  await until(() => first.cluster.queries > queries + 4);
  await client.close();
  assert.is(await ended, 'ERR_SYNOD_CLOSED');
});

test("a proxy's 5xx is a broken connection", async () => {
  const url = await proxy((_request, response) => response.writeHead(502).end('<h1>502</h1>'));
  const client = new HttpClient({ urls: [new URL(url)], timeoutMs: 60_000, tls: {} });
  assert.is(await codeOf(client.post('/propose', {}, new Uint8Array(1))), 'ERR_SYNOD_OUTCOME_UNKNOWN');
  assert.is(await codeOf(client.get('/status')), 'ERR_SYNOD_TIMEOUT');
});

test('an address that refuses the handshake does not stay the preferred one', async () => {
  const node = await serve();
  cleanups.push(() => node.endpoint.close(10));
  const denial = JSON.stringify({ error: { code: 'ERR_SYNOD_ACCESS', message: 'Unknown token.', retryable: false } });
  for (const [status, body] of [[404, ''] as const, [401, denial] as const]) {
    const stranger = await proxy((_request, response) => response.writeHead(status).end(body));
    await using client = openClient({ url: [stranger, node.url], timeoutMs: 60_000 });
    await codeOf(kv(client).get('key'));
    assert.is(await codeOf(kv(client).get('key')), 'none');
  }
});

test('the path prefix of a URL is kept, and a token is trimmed', async () => {
  const url = await proxy((request, response) => {
    const echo = `${request.url} ${request.headers.authorization}`;
    response.end(request.url === '/staging/routing' ? routingOf({ shards: 1 }) : echo);
  });
  for (const prefix of ['/staging', '/staging/']) {
    await using client = openClient({ url: url + prefix, token: 'secret\n' });
    const echo = Buffer.from(await client.read('k', new Uint8Array(1))).toString();
    assert.match(echo, /^\/staging\/encoded\/read\?key=0&.*timeout=\d+ Bearer secret$/);
  }
});

test('a proxy that rejects the Upgrade or never answers it is used over plain HTTP', async () => {
  for (const isSilent of [false, true]) {
    const url = await proxy((request, response) => {
      if (request.headers.upgrade === undefined)
        response.end(request.url === '/routing' ? routingOf({ shards: 1 }) : 'reply');
      else if (!isSilent) response.writeHead(400).end();
    });
    await using client = openClient({ url, timeoutMs: 60_000 });
    assert.is(Buffer.from(await client.read('k', new Uint8Array(1))).toString(), 'reply');
  }
});

test("a store's first call waits for the routing under its own timeout and signal", async () => {
  const url = await proxy(() => {});
  await using client = openClient({ url, timeoutMs: 0 });
  const store = kv(client);
  assert.is(await codeOf(store.get('a', { timeout: 20 })), 'ERR_SYNOD_TIMEOUT');
  assert.is(await codeOf(store.put('a', 'x', { timeout: 20 })), 'ERR_SYNOD_TIMEOUT');
  assert.is(await codeOf(store.increment('a', 1, { signal: AbortSignal.abort() })), 'ERR_SYNOD_ABORTED');
});

test('the error of a running node takes precedence over that of a node that is down', async () => {
  const { target, endpoint, url } = await serve();
  cleanups.push(() => endpoint.close(10));
  target.read = () => Promise.reject(new SynodError('ERR_SYNOD_NO_LEADER', 'No majority.'));
  const urls = [new URL(url), new URL(`http://127.0.0.1:${(await freePorts(1))[0]}`)];
  const client = new HttpClient({ urls, timeoutMs: 60_000, tls: {} });
  assert.is(await codeOf(client.query('/read', { key: 'a' }, kv.get('a'))), 'ERR_SYNOD_NO_LEADER');
});

for (const options of [{}, { upgrade: false } as const])
  test(`behind one address, calls leave a silent node for a new connection (${'upgrade' in options ? 'HTTP' : 'pipelined'})`, async () => {
    const cluster = new KvCluster(1);
    const nodes = [await serve(cluster, options), await serve(cluster, options)];
    for (const [i, { target }] of nodes.entries()) target.status = () => ({ id: i + 1, shards: [] });
    // The first new connection leads to the silent node again.
    let route = (): number => 0;
    const balancer = createTcpServer((near) => {
      const far = connect(nodes[route()].endpoint.address.port, '127.0.0.1');
      pipeline(near, far, near, () => {});
    }).listen(0, '127.0.0.1');
    await once(balancer, 'listening');
    cleanups.push(() => Promise.all([balancer.close(), ...nodes.map(({ endpoint }) => endpoint.close(10))]));
    const url = `http://127.0.0.1:${(balancer.address() as AddressInfo).port}`;
    await using client = openClient({ url, timeoutMs: 60_000 });
    await kv(client).put('n', '0');
    nodes[0].target.propose = nodes[0].target.read = () => new Promise(() => {});
    let opened = 0;
    route = () => Math.min(1, opened++);
    assert.is(await kv(client).increment('n'), 1);
    assert.is((await kv(client).get('n'))?.value, '1');
  });

test('a slow node behind one address gets each write once', async () => {
  const { target, cluster, endpoint: unused } = await serve(new KvCluster(1));
  const resp = new RespServer({ target, payloadBytesMax: 1 << 16, timeoutMs: 1000 });
  const { endpoint, url } = await serve(cluster, { upgrade: resp });
  cleanups.push(() => Promise.all([endpoint.close(10), unused.close(10)]));
  await using client = openClient({ url, timeoutMs: 60_000 });
  await kv(client).put('n', '0');
  let [copies, upgrades] = [0, 0];
  const hasCapacity = resp.hasCapacity.bind(resp);
  resp.hasCapacity = (socket) => ++upgrades > 0 && hasCapacity(socket);
  target.propose = async (key, command) => {
    copies += 1;
    await until(() => upgrades >= 3);
    return cluster.apply(key, command);
  };
  assert.equal([await kv(client).increment('n'), copies], [1, 1]);
});

test('a session read is linearizable even through one address', async () => {
  const { target, endpoint, url } = await serve();
  cleanups.push(() => endpoint.close(10));
  const [read, asked] = [target.read.bind(target), [] as unknown[]];
  target.read = (key, query, options) =>
    read(key, query).finally(() => asked.push((options as ReadOptions).consistency));
  await using client = openClient({ url });
  await kv(client).get('role', { consistency: 'session' });
  assert.equal(asked, ['linearizable']);
});

/** A node that already has a machine, and one that still runs only kv. */
async function nodesThatAddMachine() {
  const before = await serve(new KvCluster(1));
  const after = await serve(before.cluster);
  Object.assign(after.target, { routing: { ...before.cluster.routing, isKvBeside: true } });
  // A client looks for no other node while its own leads the shard.
  for (const { target } of [before, after])
    Object.assign(target, { status: () => ({ shards: [{ shard: 0, leader: 0 }] }) });
  cleanups.push(() => Promise.all([before.endpoint.close(10), after.endpoint.close(10)]));
  return { before, after };
}

test('while a machine is being added, writes work after a move to a node that lacks it', async () => {
  const { before, after } = await nodesThatAddMachine();
  await using client = openClient({ url: [after.url, before.url], timeoutMs: 60_000 });
  await kv(client).put('a', '1');
  await after.endpoint.close(10);
  for (const value of ['2', '3']) {
    await kv(client).put('a', value);
    assert.is((await kv(client).get('a'))?.value, value);
  }
});

test('after a move to a node that has gained a machine, writes are still repeated, and stay in order', async () => {
  const { before, after } = await nodesThatAddMachine();
  await using client = openClient({ url: [before.url, after.url], timeoutMs: 60_000 });
  await kv(client).put('n', '0');
  await before.endpoint.close(10);
  const propose = after.target.propose.bind(after.target);
  let second: Promise<number> | undefined;
  // The first write was encoded without the mark. The second is made while the first is being refused.
  let refusals = 3;
  after.target.propose = (key, command, options) => {
    second ??= kv(client).increment('n');
    if (!startsWithMark(command) && refusals-- > 0)
      return Promise.reject(new SynodError('ERR_SYNOD_NO_LEADER', 'Not yet.'));
    return propose(key, command, options);
  };
  assert.equal([await kv(client).increment('n'), await second], [1, 2]);
  after.target.lostAnswers = 1;
  assert.is(await kv(client).increment('n'), 3);
});

test('misspelled options and values of the wrong type are rejected with a typed error', async () => {
  const url = new URL(await proxy(() => {}));
  assert.throws(() => openClient({ url, timeoutMS: 5 } as never), /Did you mean timeoutMs\?/);
  assert.throws(() => openClient(undefined as never), /Invalid options/);
  assert.throws(() => openClient({ url, timeout: 5 } as never), /timeout: unknown option/);
  await using client = openClient({ url });
  const bytes = new Uint8Array(1);
  assert.is(await codeOf(client.read('k', bytes, { id: 'a' } as never)), 'ERR_SYNOD_CONFIG');
  assert.is(await codeOf(client.read('k', bytes, { consistncy: 'stale' } as never)), 'ERR_SYNOD_CONFIG');
});

test('a write with two open attempts counts as refused for its shard count only if both are', async () => {
  const refusal = new SynodError('ERR_SYNOD_CROSS_SHARD', 'The cluster now has 7 shards.');
  for (const last of [refusal, new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'The connection broke.')]) {
    const urls = [1, 2].map((port) => new URL(`http://127.0.0.1:${port}`));
    const { pool } = new HttpClient({ urls, timeoutMs: 60_000, tls: {} });
    const open: ((error: SynodError) => void)[] = [];
    const send = () => new Promise((_, fail) => (open.length < 2 ? open.push(fail) : fail(refusal)));
    const code = codeOf(pool.run({ kind: 'idempotent', timeoutMs: 60_000, send }));
    await until(() => open.length === 2);
    open[0](refusal);
    open[1](last);
    assert.is(await code, last.code);
  }
});

test("a session's command with two open attempts reports the session as expired if both do", async () => {
  const expired = new SynodError('ERR_SYNOD_SESSION_EXPIRED', 'The session has expired.');
  const urls = [1, 2].map((port) => new URL(`http://127.0.0.1:${port}`));
  const { pool } = new HttpClient({ urls, timeoutMs: 60_000, tls: {} });
  const open: ((error: SynodError) => void)[] = [];
  const send = () => new Promise((_, fail) => open.push(fail));
  const code = codeOf(pool.run({ kind: 'idempotent', timeoutMs: 60_000, send }));
  await until(() => open.length === 2);
  for (const fail of open) fail(expired);
  assert.is(await code, expired.code);
});

test('a repeatable command is routed again if all its attempts were refused for their shard count', async () => {
  for (const isLost of [false, true]) {
    const routing = { shards: 2, byTag: true };
    const held: ServerResponse[] = [];
    const url = await proxy((request, response) => {
      if (request.method !== 'POST') response.end(routingOf(routing));
      else if (request.url?.includes('shards=3')) response.end('done');
      else held.push(response);
    });
    await using client = openClient({ url, timeoutMs: 60_000 });
    const code = codeOf(client.propose('key', Uint8Array.of(KV_RUN)));
    await until(() => held.length === 3);
    routing.shards = 3;
    const refusal = JSON.stringify({ error: { code: 'ERR_SYNOD_CROSS_SHARD', message: 'There are 3 shards.' } });
    for (const [i, response] of held.entries()) {
      if (isLost && i === 1) response.destroy();
      else response.writeHead(400).end(refusal);
    }
    assert.is(await code, isLost ? 'ERR_SYNOD_OUTCOME_UNKNOWN' : 'none');
  }
});

test('a command that waits for the new shard count is not sent if its key has left its shard', async () => {
  const next = { shards: 4, byTag: true };
  const [route, key] = keysOfShards(next);
  const posted: string[] = [];
  let code: Promise<unknown> | undefined;
  const url = await proxy((request, response) => {
    if (request.method === 'POST') {
      posted.push(request.url?.split('?')[0] as string);
      const error = { code: 'ERR_SYNOD_CROSS_SHARD', message: 'The cluster now has 4 shards.' };
      response.writeHead(400, { 'content-type': 'application/json' }).end(JSON.stringify({ error }));
      return;
    }
    if (posted.length > 0) code ??= codeOf(KvCalls.of(client).propose(route, kv.put(key, 'v')));
    response.end(routingOf(posted.length > 0 ? next : { ...next, shards: 1 }));
  });
  await using client = openClient({ url, timeoutMs: 60_000 });
  await codeOf(kv(client).get('a'));
  assert.equal([await code, posted], ['ERR_SYNOD_CROSS_SHARD', ['/encoded/read', '/encoded/read']]);
});

test('a write that was refused under another shard count is sent again after the count has returned', async () => {
  const routing = { shards: 2, byTag: true };
  const [refusedKey, slowKey] = keysOfShards(routing);
  const held: (() => void)[] = [];
  let refusals = 0;
  const url = await proxy((request, response) => {
    const { pathname, searchParams } = new URL(request.url as string, 'http://127.0.0.1');
    const error = { code: 'ERR_SYNOD_CROSS_SHARD', message: `The cluster now has ${routing.shards} shards.` };
    if (request.method !== 'POST') response.end(routingOf(routing));
    else if (Number(searchParams.get('shards')) !== routing.shards) {
      refusals += 1;
      response.writeHead(400, { 'content-type': 'application/json' }).end(JSON.stringify({ error }));
    } else if (pathname === '/encoded/propose' && searchParams.get('key') === slowKey) held.push(() => response.end());
    else response.end('done');
  });
  await using client = openClient({ url, timeoutMs: 60_000 });
  const write = (key: string) => client.propose(key, Uint8Array.of(KV_RUN));
  const slow = codeOf(write(slowKey));
  await until(() => held.length > 0);
  routing.shards = 3;
  const refused = write(refusedKey).then((reply) => Buffer.from(reply).toString(), String);
  await until(() => refusals > 0);
  for (const shards of [3, 2]) {
    routing.shards = shards;
    await client.read('a', kv.get('a'));
    assert.is((await client.routing).shards, shards);
  }
  for (const answer of held) answer();
  assert.is(await refused, 'done');
  await slow;
});

test.run();
