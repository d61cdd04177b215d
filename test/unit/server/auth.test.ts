/** Access control over real connections, with tokens, certificates and resumed TLS sessions. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { connect } from 'node:tls';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { signNode, validFor } from '../../../src/cli/commands/cert-authority.ts';
import type { AccessEntry } from '../../../src/config/index.ts';
import { Authorizer, digestOf } from '../../../src/server/auth.ts';
import type { HttpServer } from '../../../src/server/http/server.ts';
import { nodeName } from '../../../src/transport/tls/identity.ts';
import { TestCertificates } from '../../support/certificates.ts';
import { openEndpoint } from '../../support/http-endpoint.ts';
import { FakeTarget } from '../handles/fake-target.ts';

const test = suite('server/auth');

const ENTRIES: AccessEntry[] = [
  { name: 'reader', role: 'read', token: digestOf('r') },
  { name: 'writer', role: 'write', token: digestOf('w') },
  { name: 'operator', role: 'operate', token: digestOf('o') },
  { name: 'app', role: 'write', certificate: 'app.example.org' },
];
const LISTEN = { host: '127.0.0.1', port: 0 };
const LIMITS = { payloadBytesMax: 100, timeoutMs: 1000 };
const access = new Authorizer(ENTRIES, 'prod');

let said: string[] = [];
test.before.each(() => {
  said = [];
});

const open = (more: object = {}): Promise<HttpServer> =>
  openEndpoint({
    ...{ target: new FakeTarget(), listen: LISTEN, access, warn: (text) => said.push(text) },
    ...LIMITS,
    ...more,
  });

const REQUESTS = [
  ['GET', '/healthz'],
  ['GET', '/status'],
  ['POST', '/read?key=k'],
  ['POST', '/propose?key=k'],
  ['POST', '/transfer?shard=0&to=1'],
] as const;

test('each role includes the lower ones, and probes need no role', async () => {
  const endpoint = await open();
  const statuses = async (token: string | undefined): Promise<number[]> => {
    const found: number[] = [];
    for (const [method, path] of REQUESTS) {
      const headers = {
        'content-type': 'application/octet-stream',
        ...(token && { authorization: `Bearer ${token}` }),
      };
      found.push((await fetch(endpoint.url + path, { method, headers })).status);
    }
    return found;
  };
  assert.equal(await statuses(undefined), [200, 401, 401, 401, 401]);
  assert.equal(await statuses('x'), [200, 401, 401, 401, 401]);
  assert.equal(await statuses('r'), [200, 200, 200, 403, 403]);
  assert.equal(await statuses('w'), [200, 200, 200, 200, 403]);
  assert.equal(await statuses('o'), [200, 200, 200, 200, 202]);
  assert.match(
    endpoint.metrics(),
    /^synod_endpoint_refusals_total\{reason="nobody"\} 4\n.*"token"\} 4\n.*"certificate"\} 0\n.*"role"\} 3$/m,
  );
  endpoint.renewAccess(new Authorizer([], 'prod'));
  assert.equal(await statuses('o'), [200, 401, 401, 401, 401]);
  await endpoint.close(0);
});

test('a rejection names the required role, and the log contains neither the token nor the key', async () => {
  const endpoint = await open();
  const response = await fetch(`${endpoint.url}/kv/secret`, { method: 'PUT', headers: { authorization: 'Bearer r' } });
  assert.equal(await response.json(), {
    error: {
      code: 'ERR_SYNOD_ACCESS',
      message: 'The client "reader" has the role read, but this requires the role write.',
      retryable: false,
    },
  });
  const unknown = await fetch(`${endpoint.url}/kv/secret`, { headers: { authorization: 'Bearer hidden' } });
  assert.is(unknown.headers.get('www-authenticate'), 'Bearer');
  assert.is(said.length, 2);
  assert.match(said[0] ?? '', /rejected PUT \/kv\/ from 127.0.0.1: The client "reader" has the role read/);
  for (const line of said) assert.not.match(line, /secret|hidden/);
  await endpoint.close(0);
});

test("a certificate gets the role of its name, a node's gets all roles, and an unknown or missing one gets none", async () => {
  const certificates = await TestCertificates.make();
  const { authority } = certificates;
  const sign = async (...names: string[]) => signNode(authority, names, validFor(1));
  const server = await sign(nodeName(1, 'prod'));
  const tls = { ca: authority.certificate, cert: server.certificate, key: server.key, minVersion: 'TLSv1.3' } as const;
  const endpoint = await open({ tls });
  const { hostname, port } = new URL(endpoint.url);
  const base = { hostname, port, host: hostname, ca: authority.certificate, checkServerIdentity: () => undefined };
  const ask = async (path: string, proof: object): Promise<number | undefined> => {
    const method = path === '/status' ? 'GET' : 'POST';
    const headers = {
      'content-type': 'application/octet-stream',
      ...('headers' in proof ? (proof.headers as object) : {}),
    };
    const sent = request({ ...base, agent: false, method, path, ...proof, headers }).end();
    const [response] = await once(sent, 'response');
    response.resume();
    return response.statusCode;
  };
  const proofOf = async (...names: string[]) => {
    const { certificate: cert, key } = await sign(...names);
    return { cert, key };
  };
  const app = await proofOf('other', 'App.example.org');
  assert.equal([await ask('/propose?key=k', app), await ask('/snapshot', app)], [200, 403]);
  assert.is(await ask('/snapshot', await proofOf(nodeName(2, 'prod'))), 202);
  assert.is(await ask('/status', await proofOf(nodeName(2, 'test'))), 401);
  assert.is(await ask('/status', {}), 401);
  assert.is(await ask('/status', { headers: { authorization: 'Bearer r' } }), 200);
  const stranger = await TestCertificates.make();
  const forged = await stranger.files(await signNode(stranger.authority, ['app.example.org'], validFor(1)));
  const [cert, key] = [readFileSync(forged.certificate), readFileSync(forged.key)];
  assert.is(await ask('/status', { cert, key }), 401);

  // The second connection offers the TLS session of the first, which had no certificate.
  const first = connect({ ...base, port: Number(port) });
  const [session] = await once(first, 'session');
  first.destroy();
  const second = connect({ ...base, port: Number(port), session });
  await once(second, 'secureConnect');
  assert.not(second.isSessionReused(), 'every connection is judged in a full handshake');
  second.write(`GET /status HTTP/1.1\r\nhost: ${hostname}\r\n\r\n`);
  const [answer] = await once(second, 'data');
  assert.match(String(answer), /^HTTP\/1.1 401 /);
  second.destroy();
  await endpoint.close(0);
  for (const made of [certificates, stranger]) made.remove();
});

test.run();
