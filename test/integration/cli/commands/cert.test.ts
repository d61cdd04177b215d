/** Tests that `synod cert` writes certificates with which nodes and clients can connect. */
import { X509Certificate } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeEndpoint } from '../../../../src/api/net/endpoints.ts';
import { validateNodeOptions } from '../../../../src/config/index.ts';
import { openNodeEndpoint } from '../../../../src/server/open.ts';
import { runCli } from '../../../support/run-cli.ts';
import { FakeTarget } from '../../../unit/handles/fake-target.ts';

const test = suite('cli/commands/cert');

let home = '';
test.before(async () => {
  home = mkdtempSync(join(tmpdir(), 'synod-cert-'));
  const { code, stdout, stderr } = await runCli(['cert', 'certs', '--nodes', '1,2'], { directory: home });
  assert.is(code, 0, stderr);
  assert.equal(
    stdout
      .trim()
      .split('\n')
      .map((path) => path.replace('certs/', '')),
    ['ca.pem', 'node-1.pem', 'node-1-key.pem', 'node-2.pem', 'node-2-key.pem'],
  );
});
test.after(() => rmSync(home, { recursive: true, force: true }));

const path = (name: string): string => join(home, 'certs', name);

test('keys are readable only by their owner, and a second run reuses the CA', async () => {
  assert.is(statSync(path('ca-key.pem')).mode & 0o777, 0o600);
  assert.is(statSync(path('node-1-key.pem')).mode & 0o777, 0o600);
  const before = statSync(path('ca.pem')).mtimeMs;
  const { stdout } = await runCli(['cert', 'certs', '--nodes', '7', '--json'], { directory: home });
  assert.equal(JSON.parse(stdout).nodes[0], {
    nodeId: 7,
    certificate: 'certs/node-7.pem',
    key: 'certs/node-7-key.pem',
  });
  assert.is(statSync(path('ca.pem')).mtimeMs, before);
  assert.ok(existsSync(path('node-7.pem')));
});

test('invalid and duplicate ids are rejected', async () => {
  for (const nodes of ['0', '1,1', 'a', '1048576', ',']) {
    assert.is((await runCli(['cert', join(home, 'other'), '--nodes', nodes])).code, 2, nodes);
  }
  assert.not(existsSync(join(home, 'other')));
});

test('a directory that only a shell would expand is refused', async () => {
  const { code, stderr } = await runCli(['cert', '~/certs'], { directory: home });
  assert.equal([code, existsSync(join(home, '~'))], [2, false]);
  assert.match(stderr, 'write the full path');
});

/** An endpoint beyond loopback with the certificates of node 1. */
function openEndpoint(): Promise<NodeEndpoint | undefined> {
  const tls = { ca: path('ca.pem'), cert: path('node-1.pem'), key: path('node-1-key.pem') };
  const options = {
    id: 1,
    members: '1@127.0.0.1:7101',
    durability: 'memory',
    tls,
    client: { listen: '0.0.0.0:0' },
  } as const;
  return openNodeEndpoint(new FakeTarget(), validateNodeOptions(options), () => {});
}

const CLIENT = ['--tls-ca', 'certs/ca.pem', '--tls-cert', 'certs/node-2.pem', '--tls-key', 'certs/node-2-key.pem'];

test('--hosts names hosts and addresses, and --client makes only a client certificate, which connects', async () => {
  await runCli(['cert', path(''), '--nodes', '1', '--hosts', 'synod-client,127.0.0.1,::1']);
  const node = new X509Certificate(readFileSync(path('node-1.pem')));
  assert.ok(node.checkHost('synod-client') && node.checkIP('127.0.0.1') && node.checkIP('::1'));
  const made = JSON.parse((await runCli(['cert', path(''), '--client', 'billing', '--json'])).stdout);
  assert.equal(made.nodes, []);
  const [{ certificate, key }] = made.clients;
  assert.is(statSync(key).mode & 0o777, 0o600);
  assert.equal(new X509Certificate(readFileSync(certificate)).keyUsage, ['1.3.6.1.5.5.7.3.2']);
  const endpoint = (await openEndpoint()) as NodeEndpoint;
  const url = String(endpoint.url).replace('0.0.0.0', '127.0.0.1');
  const tls = ['--tls-ca', path('ca.pem'), '--tls-cert', certificate, '--tls-key', key];
  const { code, stderr } = await runCli(['status', '--json', '--url', url, ...tls]);
  await endpoint.close(100);
  assert.is(code, 0, stderr);
});

test('invalid and reserved names are rejected', async () => {
  for (const flag of ['--client=../x', '--client=Synod-Node-1.synod', '--hosts=synod-node-2', '--hosts=a,,b'])
    assert.is((await runCli(['cert', join(home, 'other'), flag])).code, 2, flag);
  assert.not(existsSync(join(home, 'other')));
});

test('the command line connects to a TLS endpoint with the CA and a certificate that it signed', async () => {
  const endpoint = (await openEndpoint()) as NodeEndpoint;
  const url = endpoint.url.replace('0.0.0.0', '127.0.0.1');
  assert.match(url, /^https:/);
  const good = await runCli(['status', '--json', '--url', url, ...CLIENT], { directory: home });
  assert.is(good.code, 0, good.stderr);
  const stranger = await runCli(['status', '--url', url, '--tls-ca', path('ca.pem')]);
  assert.is(stranger.code, 3);
  assert.match(stranger.stderr, /ERR_SYNOD_UNREACHABLE.*CERTIFICATE/);
  const trusting = await runCli(['status', '--url', url]);
  assert.is(trusting.code, 3);
  const plain = await runCli(['status', '--url', url.replace('https', 'http')]);
  assert.is(plain.code, 3);
  await endpoint.reloadTls();
  assert.is((await runCli(['status', '--json', '--url', url, ...CLIENT], { directory: home })).code, 0);
  await endpoint.close(100);
});

test('a later run keeps the cluster name, and never replaces a CA whose key is missing', async () => {
  const cert = (...flags: string[]) => runCli(['cert', join(home, 'orders'), ...flags]);
  const read = (name: string) => readFileSync(join(home, 'orders', name), 'utf8');
  await cert('--nodes', '1', '--cluster', 'orders');
  await cert('--nodes', '2');
  assert.is(new X509Certificate(read('node-2.pem')).subjectAltName, 'DNS:synod-node-2.orders');
  const authority = read('ca.pem');
  rmSync(join(home, 'orders', 'ca-key.pem'));
  const { code, stderr } = await cert('--nodes', '3');
  assert.is.not(code, 0);
  assert.match(stderr, 'ca-key.pem is missing');
  assert.is(read('ca.pem'), authority);
});

test.run();
