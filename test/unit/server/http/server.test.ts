/** The endpoint over real sockets and a target that only echoes: routes, limits, hostile clients. */

import { once } from 'node:events';
import { request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { IDLE_CONNECTIONS_MAX } from '../../../../src/server/http/connections.ts';
import type { HttpServer } from '../../../../src/server/http/server.ts';
import { keyOfKvCommand, kv } from '../../../../src/wire/kv/single-key.ts';
import { openEndpoint } from '../../../support/http-endpoint.ts';
import { FakeTarget } from '../../handles/fake-target.ts';

const test = suite('server/http/server');

const BYTES_MAX = 1000;
const LOOPBACK = { host: '127.0.0.1', port: 0 };
let target = new FakeTarget();
let endpoint: HttpServer;

test.before.each(async () => {
  target = new FakeTarget();
  endpoint = await openEndpoint({ target, listen: LOOPBACK, payloadBytesMax: BYTES_MAX, timeoutMs: 777 });
});
test.after.each(() => endpoint.close());

function post(path: string, body: string | Uint8Array = '', headers: Record<string, string> = {}): Promise<Response> {
  const type = { 'content-type': 'application/octet-stream' };
  return fetch(endpoint.url + path, { method: 'POST', body, headers: { ...type, ...headers } });
}

interface Failure {
  error: { code: string; message: string; retryable: boolean };
}

test('commands and queries go through as bytes, with key, deadline and consistency', async () => {
  const bytes = Uint8Array.from([0, 255, 10, 13]);
  const proposed = await post('/propose?key=a%20b%26c&timeout=50', bytes);
  assert.is(proposed.status, 200);
  assert.equal(new Uint8Array(await proposed.arrayBuffer()), bytes);
  assert.is((await post('/read?key=k', bytes)).status, 200);
  assert.is((await post('/read?key=k&consistency=stale', '')).status, 200);
  assert.equal(target.calls, ['propose a b&c 4 50', 'read k 4 777 linearizable', 'read k 0 777 stale']);
});

test('an error response has a code, a message and a retryable flag', async () => {
  for (const [code, status, retryable] of [
    ['ERR_SYNOD_NO_LEADER', 503, true],
    ['ERR_SYNOD_OUTCOME_UNKNOWN', 504, false],
    ['ERR_SYNOD_KEY', 400, false],
    ['ERR_SYNOD_MACHINE_FAILED', 500, false],
    ['ERR_SYNOD_CLOSED', 503, false],
  ] as const) {
    target.answer = () => Promise.reject(new SynodError(code, 'Told so.'));
    const response = await post('/propose?key=k');
    assert.is(response.status, status, code);
    assert.equal(await response.json(), { error: { code, message: 'Told so.', retryable } });
  }
});

test('an unanswered query is reported as retryable, never as an unknown outcome', async () => {
  target.answer = () => Promise.reject(new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'Sent.'));
  const response = await post('/read?key=k');
  assert.is(response.status, 503);
  assert.is(((await response.json()) as Failure).error.code, 'ERR_SYNOD_TIMEOUT');
});

test("the status, readiness, health and metrics routes report the target's state", async () => {
  const get = (path: string): Promise<Response> => fetch(endpoint.url + path);
  assert.equal(await (await get('/status')).json(), { shards: [{ shard: 0, leader: 2 }] });
  assert.is((await get('/readyz')).status, 200);
  target.state = { shards: [{ shard: 4, leader: -1, error: undefined }] };
  const unready = await get('/readyz');
  assert.is(unready.status, 503);
  assert.equal(await unready.json(), { ready: false, withoutLeader: [4], withoutSpace: [] });
  assert.is((await get('/healthz')).status, 200);
  const metrics = await (await get('/metrics')).text();
  assert.match(metrics, /^synod_fake 1\n/);
  assert.match(metrics, /^synod_endpoint_requests_total\{path="\/readyz",status="503"\} 1$/m);
  target.state = { id: 3, shards: [{ shard: 4, leader: 1, error: undefined }], withoutVote: [4] };
  const rejoining = await get('/readyz');
  assert.is(rejoining.status, 503);
  assert.equal(await rejoining.json(), { ready: false, withoutLeader: [], withoutSpace: [], withoutVote: [4] });
});

test('/transfer and /snapshot pass their requests to the target', async () => {
  assert.is((await post('/transfer?shard=3&to=2')).status, 202);
  target.state = { shards: [0, 1].map((shard) => ({ shard, leader: 0, error: undefined })) };
  assert.is((await post('/snapshot')).status, 202);
  assert.is((await post('/snapshot?shard=1')).status, 202);
  assert.equal(target.calls, ['transfer 3 2', 'snapshot 0', 'snapshot 1', 'snapshot 1']);
});

test('missing or invalid parameters, unknown paths and wrong methods are rejected', async () => {
  for (const [path, pattern] of [
    ['/propose', /^Missing parameter key/],
    ['/propose?key=k&timeout=0', /^Invalid timeout: expected an integer from 1 to \d+, got "0"/],
    ['/read?key=k&consistency=eventual', /^Invalid consistency: .*lease, session, stale, got "eventual"/],
    ['/transfer?shard=x&to=1', /^Invalid shard: expected an integer from 0 to 16383, got "x"/],
    ['/transfer?shard=1', /^Invalid to: .* got null/],
    ['/read?key=k&consistncy=stale', /Did you mean consistency\?/],
  ] as const) {
    const response = await post(path);
    assert.is(response.status, 400);
    assert.match(((await response.json()) as Failure).error.message, pattern);
  }
  assert.is((await post('/proposal?key=k')).status, 404);
  const misused = await fetch(`${endpoint.url}/propose?key=k`);
  assert.is(misused.status, 405);
  assert.is(misused.headers.get('allow'), 'POST');
  assert.is((await post('/status')).status, 405);
  assert.is((await fetch(`${endpoint.url}/status`, { method: 'HEAD' })).status, 200);
  assert.equal(target.calls, []);
});

test('requests from web pages are rejected by their content type or Host header', async () => {
  for (const type of ['text/plain', 'application/x-www-form-urlencoded', 'application/json']) {
    assert.is((await post('/propose?key=k', 'x', { 'content-type': type })).status, 415);
  }
  for (const [host, expected] of [
    ['evil.example.org', 403],
    ['127.0.0.1.example.org', 403],
    ['localhost:1', 200],
    ['LocalHost', 200],
    ['[::1]:1', 200],
  ] as const) {
    const { hostname, port } = new URL(endpoint.url);
    const sent = request({ hostname, port, path: '/status', headers: { host } }).end();
    const [response] = await once(sent, 'response');
    response.resume();
    assert.is(response.statusCode, expected, host);
  }
  assert.equal(target.calls, []);
});

test('a body above payloadBytesMax is rejected, with or without a declared length', async () => {
  assert.is((await post('/propose?key=k', new Uint8Array(BYTES_MAX))).status, 200);
  const declared = await post('/propose?key=k', new Uint8Array(BYTES_MAX + 1));
  assert.is(declared.status, 413);
  assert.is(((await declared.json()) as Failure).error.code, 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
  const socket = await dial();
  socket.write(`POST /propose?key=k HTTP/1.1\r\nhost: localhost\r\n${OCTETS}transfer-encoding: chunked\r\n\r\n`);
  socket.write(`7d0\r\n${'x'.repeat(2000)}\r\n`);
  assert.match(await firstLine(socket), /^HTTP\/1.1 413 /);
  assert.is(target.calls.length, 1);
});

test('an oversized chunked body is rejected while it is still being sent', async () => {
  const socket = await dial();
  socket.write(`POST /propose?key=k HTTP/1.1\r\nhost: localhost\r\n${OCTETS}transfer-encoding: chunked\r\n\r\n`);
  const chunk = `10000\r\n${'x'.repeat(0x10000)}\r\n`;
  for (let sent = 0; sent < 64; sent++) if (!socket.write(chunk)) await once(socket, 'drain');
  socket.write('0\r\n\r\n');
  let answer = '';
  for await (const part of socket as AsyncIterable<Buffer>) answer += part.toString();
  assert.match(answer, /^HTTP\/1.1 413 .*connection: close.*ERR_SYNOD_PAYLOAD_TOO_LARGE/s);
  assert.equal(target.calls, []);
});

test('a kv command whose key belongs to another shard is rejected', async () => {
  await endpoint.close();
  const options = { target, listen: LOOPBACK, payloadBytesMax: BYTES_MAX, timeoutMs: 777 };
  endpoint = await openEndpoint({ ...options, keyOfCommand: keyOfKvCommand });
  for (const path of ['/propose', '/read']) {
    const refused = await post(`${path}?key=k`, kv.get('other'));
    assert.is(refused.status, 400);
    const { error } = (await refused.json()) as Failure;
    assert.is(error.code, 'ERR_SYNOD_KEY');
    assert.match(error.message, /names the key "other".*"k"/);
    assert.is((await post(`${path}?key=k`, kv.get('j'))).status, 200, 'the same shard');
    assert.is((await post(`${path}?key=k`, 'no command')).status, 200, "the machine's matter");
  }
});

test('silent connections do not lock out a probe, because the oldest one is closed', async () => {
  const silent: Socket[] = [];
  for (let count = 0; count < IDLE_CONNECTIONS_MAX; count++) silent.push(await dial());
  const evicted = once(silent[0].resume(), 'close');
  assert.is((await fetch(`${endpoint.url}/healthz`)).status, 200);
  await evicted;
  for (const socket of silent) socket.destroy();
});

test('a call is aborted when its client disconnects', async () => {
  const started = new Promise<void>((resolve) => {
    target.answer = () => {
      resolve();
      return new Promise(() => {});
    };
  });
  const socket = await dial();
  socket.write(`POST /propose?key=k HTTP/1.1\r\nhost: localhost\r\n${OCTETS}content-length: 1\r\n\r\nx`);
  await started;
  const [signal] = target.signals as [AbortSignal];
  assert.is(signal.aborted, false);
  const aborted = once(signal, 'abort');
  socket.destroy();
  await aborted;
});

test('input that is not HTTP gets an error, closes the connection and is counted', async () => {
  const noise = await dial();
  noise.write('\x16\x03\x01 hello\r\n\r\n');
  assert.match(await firstLine(noise), /^HTTP\/1.1 400 /);
  const long = await dial();
  long.write(`GET /status HTTP/1.1\r\nhost: localhost\r\nx: ${'y'.repeat(20_000)}\r\n\r\n`);
  assert.match(await firstLine(long), /^HTTP\/1.1 431 /);
  const metrics = await (await fetch(`${endpoint.url}/metrics`)).text();
  assert.match(metrics, /^synod_endpoint_malformed_requests_total 2$/m);
});

test('an answered request gets no second response if the rest of it is malformed', async () => {
  const socket = await dial();
  let text = '';
  socket.on('data', (chunk: Buffer) => {
    text += chunk.toString();
  });
  socket.write(`POST /nowhere HTTP/1.1\r\nhost: localhost\r\n${OCTETS}transfer-encoding: chunked\r\n\r\n`);
  await once(socket, 'data');
  socket.write('no length of a chunk\r\n');
  await once(socket, 'end');
  assert.is(text.match(/HTTP\/1\.1 /g)?.length, 1, text);
});

test('an address beyond loopback requires tls or insecure', async () => {
  const open = { target, listen: { host: '0.0.0.0', port: 0 }, payloadBytesMax: 1, timeoutMs: 1 };
  await openEndpoint(open).then(
    () => assert.unreachable(),
    (error: SynodError) => {
      assert.is(error.code, 'ERR_SYNOD_CONFIG');
      assert.match(error.message, /^client.listen: 0.0.0.0:0 is reachable from other machines/);
    },
  );
  await (await openEndpoint({ ...open, insecure: true })).close();
});

test('an address that is in use is reported', async () => {
  await openEndpoint({ target, listen: endpoint.address, payloadBytesMax: 1, timeoutMs: 1 }).then(
    () => assert.unreachable(),
    (error: Error) => assert.match(error.message, /cannot listen on .* \(EADDRINUSE\)/),
  );
});

test('close lets open requests finish, accepts no new ones, and can be called twice', async () => {
  let finish: (reply: Uint8Array) => void = () => {};
  const started = new Promise<void>((resolve) => {
    target.answer = () => {
      resolve();
      return new Promise((settle) => {
        finish = settle;
      });
    };
  });
  const { url } = endpoint;
  const answer = post('/propose?key=k');
  await started;
  const closed = endpoint.close();
  finish(Uint8Array.of(1));
  assert.is((await answer).status, 200);
  await closed;
  await endpoint.close();
  await fetch(`${url}/status`).then(
    () => assert.unreachable(),
    () => {},
  );
});

const OCTETS = 'content-type: application/octet-stream\r\n';

async function dial(): Promise<Socket> {
  const { port } = endpoint.address;
  const socket = connect({ host: '127.0.0.1', port });
  socket.on('error', () => {});
  await once(socket, 'connect');
  return socket;
}

async function firstLine(socket: Socket): Promise<string> {
  const [chunk] = (await once(socket, 'data')) as [Buffer];
  socket.destroy();
  return chunk.toString().split('\r\n')[0] as string;
}

test('only the health routes accept an HTTP/1.0 request without a Host header', async () => {
  for (const [head, status] of [
    ['/healthz HTTP/1.0', / 200 /],
    ['/readyz HTTP/1.0', / (200|503) /],
    ['/status HTTP/1.0', / 403 /],
    ['/readyz HTTP/1.0\r\nhost: other.example.org', / 403 /],
  ] as const) {
    const socket = await dial();
    socket.write(`GET ${head}\r\n\r\n`);
    assert.match(await firstLine(socket), status, head);
  }
});

test.run();
