/** How the HTTP client classifies the outcome of a request. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { HttpClient } from '../../../src/client/http-client.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { TestCertificates } from '../../support/certificates.ts';
import { FakeTarget } from '../handles/fake-target.ts';

const test = suite('client/http-client');

let target: FakeTarget;
let endpoint: HttpServer;
test.before.each(async () => {
  target = new FakeTarget();
  const listen = { host: '127.0.0.1', port: 0 };
  endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
});
test.after.each(() => endpoint.close());

const clientOf = (...urls: string[]): HttpClient =>
  new HttpClient({ urls: urls.map((url) => new URL(url)), timeoutMs: 10_000, tls: {} });

async function codeOf(call: Promise<unknown>): Promise<string> {
  try {
    await call;
  } catch (error) {
    assert.instance(error, SynodError);
    return (error as SynodError).code;
  }
  throw new Error('the call succeeded');
}

const BYTES = Uint8Array.of(1, 2, 3);

test('request and response bodies are passed unchanged', async () => {
  const client = clientOf(endpoint.url);
  assert.equal(new Uint8Array(await client.post('/propose', { key: 'a/b c', timeout: 5 }, BYTES)), BYTES);
  assert.equal(new Uint8Array(await client.query('/read', { key: 'k', timeout: undefined }, BYTES)), BYTES);
  assert.equal(target.calls, ['propose a/b c 3 5', 'read k 3 1000 linearizable']);
  assert.equal(JSON.parse(Buffer.from(await client.get('/healthz')).toString()), { ok: true });
});

test("a node's error keeps its code and message", async () => {
  target.answer = () => Promise.reject(new SynodError('ERR_SYNOD_SESSION_EXPIRED', 'Over.'));
  await clientOf(endpoint.url)
    .post('/propose', { key: 'k' }, BYTES)
    .then(
      () => assert.unreachable(),
      (error: SynodError) => assert.is(`${error.code} ${error.message}`, 'ERR_SYNOD_SESSION_EXPIRED Over.'),
    );
});

test('a refused connection counts as not executed, and the next URL is tried', async () => {
  const nobody = createServer();
  nobody.listen(0, '127.0.0.1');
  await once(nobody, 'listening');
  const { port } = nobody.address() as { port: number };
  nobody.close();
  await once(nobody, 'close');
  const dead = `http://127.0.0.1:${port}`;
  assert.is(await codeOf(clientOf(dead).post('/propose', { key: 'k' }, BYTES)), 'ERR_SYNOD_UNREACHABLE');
  assert.is((await clientOf(dead, endpoint.url).post('/propose', { key: 'k' }, BYTES)).length, 3);
});

test('a request moves to the next node if the first has no leader', async () => {
  let asked = 0;
  target.answer = async (bytes) => {
    asked += 1;
    if (asked === 1) throw new SynodError('ERR_SYNOD_NO_LEADER', 'None.');
    return bytes;
  };
  assert.is((await clientOf(endpoint.url, endpoint.url).post('/propose', { key: 'k' }, BYTES)).length, 3);
});

/** Runs `run` against a server that replies with `answer`, or stays silent if it is undefined. */
async function withServer(answer: string | undefined, run: (url: string) => Promise<void>): Promise<void> {
  const server: Server = createServer((socket) => {
    socket.on('error', () => {});
    socket.once('data', () => {
      if (answer !== undefined) socket.end(answer);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  try {
    await run(`http://127.0.0.1:${(server.address() as { port: number }).port}`);
  } finally {
    server.close();
  }
}

test('an unanswered command has an unknown outcome and is not resent, but a query is', async () => {
  for (const answer of ['', 'HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nx']) {
    await withServer(answer, async (url) => {
      const client = clientOf(url, endpoint.url);
      assert.is(await codeOf(client.post('/propose', { key: 'k' }, BYTES)), 'ERR_SYNOD_OUTCOME_UNKNOWN');
      assert.is((await client.query('/read', { key: 'k' }, BYTES)).length, 3);
    });
  }
  assert.equal(target.calls, ['read k 3 1000 linearizable', 'read k 3 1000 linearizable']);
});

test('a corrupt TLS response to a command means an unknown outcome', async () => {
  const certificates = await TestCertificates.make();
  const { ca, certificate, key } = await certificates.node(1);
  const raws: Socket[] = [];
  const server = createTlsServer({ cert: readFileSync(certificate), key: readFileSync(key) }, (socket) => {
    socket.on('error', () => {});
    socket.once('data', () => raws[0]?.write('no record of TLS'));
  });
  server.on('connection', (raw: Socket) => raws.push(raw));
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as { port: number };
  const urls = ['first', 'second'].map((prefix) => new URL(`https://127.0.0.1:${port}/${prefix}`));
  const client = new HttpClient({ urls, timeoutMs: 1000, tls: { ca } });
  assert.is(await codeOf(client.post('/propose', { key: 'k' }, BYTES)), 'ERR_SYNOD_OUTCOME_UNKNOWN');
  assert.is(raws.length, 1);
  raws[0]?.destroy();
  server.close();
  certificates.remove();
});

test('a server that is not a Synod node causes a configuration error', async () => {
  await withServer('HTTP/1.1 404 Not Found\r\ncontent-length: 4\r\n\r\nnope', async (url) => {
    assert.is(await codeOf(clientOf(url).get('/status')), 'ERR_SYNOD_CONFIG');
  });
});

test('an unreadable certificate file is reported before anything is sent', async () => {
  const client = new HttpClient({
    urls: [new URL('https://127.0.0.1:1')],
    timeoutMs: 100,
    tls: { ca: '/nowhere/ca.pem' },
  });
  assert.is(await codeOf(client.get('/status')), 'ERR_SYNOD_CONFIG');
});

test('an http:// URL of a TLS port gets the advice to write https://', async () => {
  const server = createTlsServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as { port: number };
  const failure = await clientOf(`http://127.0.0.1:${port}`).get('/status').catch(String);
  server.close();
  assert.match(String(failure), 'if the port uses TLS, write https://');
});

test('a large upload is announced as a quiet time, and each part of a response as progress', async () => {
  const client = clientOf(endpoint.url);
  const reports: number[] = [];
  const signal = Object.assign(new AbortController().signal, { onProgress: (ms = 0) => void reports.push(ms) });
  const post = (body: Uint8Array, timeoutMs: number): Promise<unknown> => {
    const request = { method: 'POST', kind: 'read', path: '/read?key=a', body, timeoutMs } as const;
    return client.attempt(client.pool.nodes[0], request, signal).catch(() => {});
  };
  await post(BYTES, 9000);
  await post(new Uint8Array(32_000), 9000);
  await post(new Uint8Array(32_000), 1500);
  // The pool adds its 400 ms to each quiet time, so a call with a short timeout must get none.
  await post(new Uint8Array(32_000), 500);
  assert.equal(reports, [0, 600, 100]);
});

test('settings for TLS are refused with an address that would not use them', () => {
  const urls = [new URL('https://127.0.0.1:1'), new URL('http://127.0.0.1:2')];
  for (const name of ['ca', 'cert', 'key'])
    assert.throws(
      () => new HttpClient({ urls, timeoutMs: 1, tls: { [name]: 'file.pem' } }),
      ({ code, message }: SynodError) => code === 'ERR_SYNOD_CONFIG' && message.includes('Write https://127.0.0.1:2'),
    );
  new HttpClient({ urls, timeoutMs: 1, tls: { ca: undefined } }).close();
});

test.run();
