/** `synod/client`, event streams and Redis clients over TLS, and what a new revocation list does to them. */
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { createConnection } from 'node:net';
import { connect } from 'node:tls';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { CLUSTER_HEADER } from '../../../src/api/cluster-identity.ts';
import type { SynodError } from '../../../src/base/errors.ts';
import { makeAuthority, signNode, validFor } from '../../../src/cli/commands/cert-authority.ts';
import { type ClientOptions, openClient } from '../../../src/client/client.ts';
import { ClientCertificates } from '../../../src/client/tls-options.ts';
import { Authorizer } from '../../../src/server/auth.ts';
import { RedisListener } from '../../../src/server/resp/listener.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { kv } from '../../../src/store/open.ts';
import { UPGRADE_PROTOCOL } from '../../../src/wire/resp-runs.ts';
import { makeIssuer, TestCertificates } from '../../support/certificates.ts';
import { duplexPair } from '../../support/duplex-pair.ts';
import { serve } from '../../support/kv-endpoint.ts';
import { until } from '../../support/until.ts';

const test = suite('server/certified-sockets');
const host = '127.0.0.1';
type Pem = { ca: string; cert: string; key: string };
let certificates: TestCertificates;
let [own, good, bad] = [] as Pem[];
let served: Awaited<ReturnType<typeof serve>>;

test.before(async () => {
  certificates = await TestCertificates.make();
  const read = (path: string): string => readFileSync(path, 'utf8');
  const files = await Promise.all([1, 2, 3].map((id) => certificates.node(id)));
  [own, good, bad] = files.map(({ ca, certificate, key }) => ({
    ca: read(ca),
    cert: read(certificate),
    key: read(key),
  }));
});
test.after(() => certificates.remove());
test.before.each(async () => {
  served = await serve(undefined, { tls: own });
});
test.after.each(() => served.endpoint.close(10));

async function failure(options: Partial<ClientOptions>): Promise<string> {
  await using client = openClient({ url: served.url, timeoutMs: 0, ...options });
  return await kv(client)
    .get('a')
    .then(
      () => 'none',
      ({ code, message }: SynodError) => `${code} ${message}`,
    );
}

test('the client upgrades a TLS connection, and its watches are pushed over it', async () => {
  await using client = openClient({ url: served.url, tls: good });
  const next = kv(client).watch('a')[Symbol.asyncIterator]().next();
  await kv(client).put('a', 'x');
  assert.is((await next).value.value, 'x');
  assert.is(client.protocol, 'resp');
});

test('a TLS failure ends the call without waiting for its deadline, and names the setting at fault', async () => {
  assert.match(await failure({ tls: { cert: good.cert, key: good.key } }), /UNREACHABLE .* check tls\.ca/);
  assert.match(await failure({ tls: { cert: good.cert } }), /CONFIG .* together/);
  assert.match(await failure({ tls: { ...good, key: bad.key } }), /CONFIG tls\.cert and tls\.key are not/);
  const secret = good.key.split('\n')[1];
  assert.not.match(await failure({ tls: { ...good, key: secret } }), secret.slice(0, 20));
});

test('a revocation list closes the streams and Redis connections of revoked certificates only', async () => {
  const resp = new RespServer({ target: served.target, payloadBytesMax: 1 << 16, timeoutMs: 1000 });
  const redis = await RedisListener.open(resp, { host, port: 0 }, own);
  const open = async (pem: Pem) => {
    const tls = { ...pem, checkServerIdentity: () => undefined };
    const [stream] = await once(get(`${served.url}/watch`, { ...tls, agent: false }), 'response');
    const socket = connect({ ...tls, host, port: redis.address.port }).on('error', () => {});
    socket.write('PING\r\n');
    await once(socket, 'data');
    return { stream: stream.on('error', () => {}), socket };
  };
  const [kept, revoked] = [await open(good), await open(bad)];
  const closed = [revoked.stream, revoked.socket].map((one) => new Promise((done) => one.resume().on('close', done)));
  const crl = readFileSync(await certificates.list([bad.cert]));
  for (const listener of [served.endpoint, redis]) listener.renewTls({ ...own, crl });
  await Promise.all(closed);
  await kv(served.target).put('a', 'later');
  let text = '';
  for await (const chunk of kept.stream) if ((text += chunk).includes('later')) break;
  assert.match(text, 'later');
  kept.socket.write('PING\r\n');
  assert.is(String((await once(kept.socket, 'data'))[0]), '+PONG\r\n');
  kept.socket.destroy();
  await redis.close(10);
});

async function signClient(validity = validFor(1), authority = certificates.authority): Promise<Pem> {
  const { certificate: cert, key } = await signNode(authority, ['app'], validity, false);
  return { ca: own.ca, cert, key };
}

const past = { ...validFor(1), notAfter: new Date(Date.now() - 60_000) };

test('a refused client learns the reason without waiting for a deadline, on every port', async () => {
  const tls = { ...own, crl: readFileSync(await certificates.list([bad.cert])) };
  served.endpoint.renewTls(tls);
  const resp = new RespServer({ target: served.target, payloadBytesMax: 1 << 16, timeoutMs: 1000 });
  const redis = await RedisListener.open(resp, { host, port: 0 }, tls);
  const access = new Authorizer([], '');
  const guarded = await serve(undefined, { tls, access });
  const guardedResp = new RespServer({ target: served.target, payloadBytesMax: 1 << 16, timeoutMs: 1000, access });
  const guardedRedis = await RedisListener.open(guardedResp, { host, port: 0 }, tls);
  const cases: [Partial<Pem>, RegExp][] = [
    [await signClient(past), /has expired \(CERT_HAS_EXPIRED\)\. Check tls\.cert/],
    [bad, /is revoked \(CERT_REVOKED\)/],
    [await signClient(validFor(1), await makeAuthority('foreign')), /tls\.ca.* Check tls\.cert/],
    [{ ca: own.ca }, /requires a valid client certificate|Authentication required/],
  ];
  for (const [pem, reason] of cases) {
    const [plain, byRules] = [await failure({ tls: pem }), await failure({ tls: pem, url: guarded.url })];
    assert.equal([plain.split(' ')[0], byRules.split(' ')[0]], ['ERR_SYNOD_UNREACHABLE', 'ERR_SYNOD_ACCESS']);
    const options = { ...pem, checkServerIdentity: () => undefined };
    const [response] = await once(get(`${served.url}/healthz`, { ...options, agent: false }), 'response');
    assert.is(response.statusCode, 401);
    const replies: string[] = [];
    for (const { address } of [redis, guardedRedis]) {
      const socket = connect({ ...options, host, port: address.port });
      const requests = [['HELLO'], ['AUTH', 'any'], ['SET', 'a', 'x'], ['GET', 'a']];
      socket.end(
        requests
          .map((words) => `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`)
          .join(''),
      );
      // Redis libraries ignore the errors of their first commands, so each command needs its own reply.
      const [hello, auth, set, read, ...rest] = String(Buffer.concat(await socket.toArray())).split('\r\n');
      assert.equal(rest, ['']);
      assert.match(auth, /^-/);
      for (const reply of [hello, set, read]) assert.match(reply, /^-NOAUTH /);
      replies.push(hello, set, read);
    }
    for (const text of [plain, byRules, ...replies, String(Buffer.concat(await response.toArray()))])
      assert.match(text, reason);
  }
  assert.is(await kv(served.target).get('a'), undefined);
  await Promise.all([redis.close(10), guardedRedis.close(10), guarded.endpoint.close(10)]);
});

test("a client names the remedy if the node's own certificate has expired", async () => {
  const { certificate: cert, key } = await signNode(certificates.authority, ['synod-node-1'], past);
  served.endpoint.renewTls({ ca: own.ca, cert, key });
  assert.match(await failure({ tls: good }), /UNREACHABLE .*CERT_HAS_EXPIRED.* Renew the node's certificate/);
});

test('a client that one node refuses tries the next, with or without access rules', async () => {
  const tls = { ...own, crl: readFileSync(await certificates.list([bad.cert])) };
  for (const access of [undefined, new Authorizer([], '')]) {
    const strict = await serve(served.cluster, { tls, access });
    assert.is(await failure({ url: [strict.url, served.url], tls: bad }), 'none');
    await strict.endpoint.close(10);
  }
});

test('a client of Synod is told that it may try another node', async () => {
  for (const upgrade of [{}, { connection: 'upgrade', upgrade: UPGRADE_PROTOCOL }]) {
    const options = { ca: own.ca, checkServerIdentity: () => undefined, headers: { [CLUSTER_HEADER]: '', ...upgrade } };
    const [response] = await once(get(`${served.url}/routing`, { ...options, agent: false }), 'response');
    const { code, retryable } = JSON.parse(String(Buffer.concat(await response.toArray()))).error;
    assert.equal([response.statusCode, code, retryable], [401, 'ERR_SYNOD_UNREACHABLE', true]);
  }
});

test('removing an intermediate authority from tls.ca closes the connections that relied on it', async () => {
  const issuer = await makeIssuer('issuing', certificates.authority, validFor(1));
  served.endpoint.renewTls({ ...own, ca: own.ca + issuer.certificate });
  const options = { ...(await signClient(validFor(1), issuer)), checkServerIdentity: () => undefined, agent: false };
  const [stream] = await once(get(`${served.url}/watch`, options), 'response');
  stream.on('error', () => {}).resume();
  assert.is(stream.statusCode, 200);
  served.endpoint.renewTls(own);
  await until(() => stream.closed);
});

test('a client reads its renewed files, and keeps the previous ones while they do not match', async () => {
  const { cert, key } = await signClient(past);
  const files = certificates.files({ certificate: cert, key });
  await using client = openClient({
    url: served.url,
    timeoutMs: 0,
    tls: { ca: files.ca, cert: files.certificate, key: files.key },
  });
  const put = () =>
    kv(client)
      .put('a', 'x')
      .then(() => 'done', String);
  assert.match(await put(), 'CERT_HAS_EXPIRED');
  writeFileSync(files.certificate, good.cert);
  assert.match(await put(), 'CERT_HAS_EXPIRED');
  writeFileSync(files.key, good.key);
  assert.is(await put(), 'done');
});

test('a client keeps its authority while that file is empty', async () => {
  const { ca, certificate: cert, key } = certificates.files({ certificate: good.cert, key: good.key });
  const agent = new ClientCertificates({ ca, cert, key }).makeAgent({});
  writeFileSync(ca, '');
  const [response] = await once(get(`${served.url}/healthz`, { agent }), 'response');
  assert.is(response.resume().statusCode, 200);
});

test('a watch outlasts a refused certificate at a node with access rules, and continues after the renewal', async () => {
  const access = new Authorizer([{ name: 'app', role: 'read', certificate: 'app' }], '');
  let refusals = 0;
  const guarded = await serve(undefined, { tls: own, access, warn: () => refusals++ });
  const [first, second] = [await signClient(), await signClient()];
  const { ca, certificate: cert, key } = certificates.files({ certificate: first.cert, key: first.key });
  await using client = openClient({ url: guarded.url, timeoutMs: 0, tls: { ca, cert, key } });
  const events = kv(client).watch('', { initial: true })[Symbol.asyncIterator]();
  while ((await events.next()).value.type !== 'ready');
  const next = events.next().then(({ value }) => value.type, String);
  guarded.endpoint.renewTls({ ...own, crl: readFileSync(await certificates.list([first.cert])) });
  await until(() => refusals > 0);
  assert.match(await kv(client).get('a').then(String, String), 'CERT_REVOKED');
  writeFileSync(cert, second.cert);
  writeFileSync(key, second.key);
  await kv(guarded.target).put('a', 'x');
  assert.is(await next, 'put');
  await guarded.endpoint.close(10);
});

test('a handshake that began before a revocation is judged by the new list', async () => {
  const resp = new RespServer({ target: served.target, payloadBytesMax: 1 << 16, timeoutMs: 1000 });
  const redis = await RedisListener.open(resp, { host, port: 0 }, own);
  const crl = readFileSync(await certificates.list([bad.cert]));
  const [near, far] = duplexPair();
  const raw = createConnection(redis.address.port, host).on('error', () => {});
  // The client cannot send its certificate before it has the server's first reply.
  raw
    .once('data', () => redis.renewTls({ ...own, crl }))
    .pipe(far)
    .pipe(raw);
  const socket = connect({ ...bad, socket: near, checkServerIdentity: () => undefined }).on('error', () => {});
  socket.resume().write('PING\r\n');
  await until(() => raw.destroyed || resp.requests > 0);
  assert.is(resp.requests, 0);
  socket.destroy();
  await redis.close(10);
});

test.run();
