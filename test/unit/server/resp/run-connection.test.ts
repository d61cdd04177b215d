/** The protocol of `synod/client`, spoken by hand through the HTTP Upgrade. */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import type { Socket } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { shardOf } from '../../../../src/api/routing.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { RespLink } from '../../../../src/client/link.ts';
import { Authorizer, digestOf } from '../../../../src/server/auth.ts';
import { RequestParser } from '../../../../src/server/resp/parser.ts';
import { RespServer } from '../../../../src/server/resp/server.ts';
import { kv } from '../../../../src/store/open.ts';
import {
  encodeHello,
  encodeRunRequest,
  encodeWatch,
  PushReader,
  readError,
  readRunReplies,
  UPGRADE_PROTOCOL,
} from '../../../../src/wire/resp-runs.ts';
import { serve } from '../../../support/kv-endpoint.ts';
import { until } from '../../../support/until.ts';

const test = suite('server/resp/run-connection');

async function upgrade(url: string, headers: Record<string, string> = {}) {
  const sent = request(`${url}/routing`, {
    agent: false,
    headers: { connection: 'upgrade', upgrade: UPGRADE_PROTOCOL, ...headers },
  }).end();
  const [response, socket] = (await Promise.race([once(sent, 'upgrade'), once(sent, 'response')])) as [
    IncomingMessage,
    Socket,
  ];
  response.resume();
  const pushes = new Map<number, { kind: string; body: Buffer }>();
  const reader = new PushReader((kind, tag, body) => pushes.set(tag, { kind, body }));
  socket?.on('data', (chunk: Buffer) => reader.read(chunk));
  const push = async (tag: number) => {
    await until(() => pushes.has(tag));
    return pushes.get(tag)!;
  };
  return { status: response.statusCode, socket, pushes, push };
}

test('runs are answered record by record, and a watch fires after a write', async () => {
  const { endpoint, url, target } = await serve();
  const { socket, push } = await upgrade(url);
  const shard = shardOf('a', target.routing);
  socket.write(encodeHello(1));
  assert.is(JSON.parse((await push(1)).body.toString()).routing.shards, 2);
  socket.write(encodeWatch(2, shard, 0));
  socket.write(
    Buffer.concat(encodeRunRequest(3, shard, 'write', 0, [kv.put('a', '1'), kv.put('a', 'x'.repeat(5000))])),
  );
  const revisions = readRunReplies((await push(3)).body).map((reply) => kv.decodeReply(reply as Uint8Array).revision);
  assert.equal(revisions, [1, 2]);
  assert.is((await push(2)).kind, 'moved');
  socket.write(Buffer.concat(encodeRunRequest(4, shard, 'linearizable', 0, [kv.get('a')])));
  assert.is(kv.decodeReply(readRunReplies((await push(4)).body)[0] as Uint8Array).value?.length, 5000);
  socket.write(Buffer.concat(encodeRunRequest(5, 2, 'write', 0, [kv.get('a')])));
  assert.is(readError((await push(5)).body).code, 'ERR_SYNOD_CONFIG');
  target.lostAnswers = 1;
  socket.write(Buffer.concat(encodeRunRequest(6, shard, 'write', 0, [kv.put('a', '2')])));
  assert.is((readRunReplies((await push(6)).body)[0] as SynodError).code, 'ERR_SYNOD_OUTCOME_UNKNOWN');
  await endpoint.close();
  assert.is((await push(0)).kind, 'closing');
});

test('a write that crosses the announcement of a shutdown fails with a definite error', async () => {
  const { endpoint, url } = await serve();
  const { socket } = await upgrade(url);
  const link = new RespLink(socket, url, async () => false);
  await link.hello();
  socket.pause();
  const closed = endpoint.close();
  await until(() => socket.readableLength > 0);
  const write = link.run(0, 'write', 'write', 0, [kv.put('a', '1')], new AbortController().signal);
  socket.resume();
  assert.is(await write.then(String, ({ code }: SynodError) => code), 'ERR_SYNOD_UNREACHABLE');
  await closed;
});

test('an Origin header is refused, and an offer of h2c is served as an ordinary request', async () => {
  const { endpoint, url } = await serve();
  assert.is((await upgrade(url, { origin: 'http://localhost' })).status, 403);
  assert.is((await upgrade(url, { upgrade: 'h2c' })).status, 200);
  await endpoint.close();
});

test('roles apply to runs, and revoking a token closes its connection', async () => {
  const { endpoint, url } = await serve();
  endpoint.renewAccess(new Authorizer([{ name: 'reader', role: 'read', token: digestOf('secret') }], 'test'));
  assert.is((await upgrade(url)).status, 401);
  const { socket, push } = await upgrade(url, { authorization: 'Bearer secret' });
  socket.write(Buffer.concat(encodeRunRequest(1, 0, 'write', 0, [kv.put('a', '1')])));
  assert.is(readError((await push(1)).body).code, 'ERR_SYNOD_ACCESS');
  const ended = once(socket, 'end');
  endpoint.renewAccess(new Authorizer([], 'test'));
  assert.is(readError((await push(0)).body).code, 'ERR_SYNOD_ACCESS');
  await ended;
  socket.destroy();
  await endpoint.close();
});

test('a cached answer to SYNOD.HELLO does not outlive its shard count', async () => {
  const target = { routing: { shards: 2, byTag: true } as unknown, status: () => ({ id: 1, shards: [] }) };
  const server = new RespServer({ target: target as never, payloadBytesMax: 1024, timeoutMs: 1000 });
  const counts = [target.routing, new Promise(() => {}), { shards: 2 }, { shards: 5 }].map((routing) => {
    target.routing = routing;
    return server.hello().routing?.shards;
  });
  assert.equal(counts, [2, undefined, 2, 5]);
});

test('a request that assumes another shard count is told so, even if its key seems to be in the wrong shard', async () => {
  const { endpoint, target } = await serve();
  const { routing } = target;
  const headers = { 'content-type': 'application/octet-stream' };
  const other = ['b', 'c', 'd', 'e'].find((key) => shardOf(key, routing) !== shardOf('a', routing)) as string;
  for (const [path, body] of [
    ['propose', kv.put(other, 'v')],
    ['read', kv.get(other)],
  ] as const) {
    const response = await fetch(`${endpoint.url}/${path}?key=a&shards=1`, { method: 'POST', headers, body });
    assert.is(JSON.parse(await response.text()).error.code, 'ERR_SYNOD_CROSS_SHARD');
  }
  await endpoint.close();
});

test('a request carries its long payloads uncopied, between the short ones', () => {
  const payloads = [3, 5000, 0, 4096, 70_000, 4097].map((length, i) => Buffer.alloc(length, i));
  const pieces = encodeRunRequest(1, 0, 'write', 0, payloads);
  assert.equal(
    payloads.map((payload) => pieces.includes(payload)),
    [false, true, false, false, true, true],
  );
  const parser = new RequestParser();
  parser.push(Buffer.concat(pieces));
  assert.ok(parser.next(1 << 20));
  const records = payloads.flatMap((payload) => [new Uint8Array(Uint32Array.of(payload.length).buffer), payload]);
  assert.ok(parser.argument(5).equals(Buffer.concat(records)));
});

test.run();
