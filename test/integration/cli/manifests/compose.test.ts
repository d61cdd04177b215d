import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { parse } from 'yaml';
import { composeFile } from '../../../../src/cli/manifests/compose.ts';
import { loadNodeConfig } from '../../../../src/config/index.ts';
import { TlsCertificates } from '../../../../src/transport/tls/certificates.ts';
import { runCli } from '../../../support/run-cli.ts';

const test = suite('cli/manifests/compose');

test('each node has a service, a volume and valid settings', async () => {
  const file = composeFile({ name: 'orders', nodes: 3, shards: 8, image: 'synod:1', storage: '5Gi' });
  const { services, volumes } = parse(file);
  assert.equal(Object.keys(services), ['node-1', 'node-2', 'node-3']);
  assert.equal(Object.keys(volumes), Object.keys(services));
  const { config } = await loadNodeConfig({ options: { id: 2 }, environment: services['node-2'].environment });
  assert.equal(
    config.members.map(({ host }) => host),
    Object.keys(services),
  );
  assert.is(config.shards, 8);
});

test('a node counts as healthy only once it is ready', () => {
  const { services } = parse(composeFile({ name: 'orders', nodes: 1, shards: 8, image: 'synod:1', storage: '5Gi' }));
  assert.match(services['node-1'].healthcheck.test.at(-1), '/readyz');
});

test('after the setup command, a node sees only its own three certificate files, and a second run renews them', async () => {
  const file = composeFile({ name: 'orders', nodes: 3, shards: 8, image: 'synod:1', storage: '5Gi' });
  const words = /^# +synod (cert .*)/m.exec(file)?.[1].split(' ') ?? [];
  const { volumes, environment } = parse(file).services['node-2'];
  const [, { source, target }] = volumes;
  const directory = mkdtempSync(join(tmpdir(), 'synod-compose-'));
  try {
    const mounted = join(directory, source);
    assert.is((await runCli(words, { directory })).code, 0);
    assert.equal(readdirSync(mounted).sort(), ['ca.pem', 'node-2-key.pem', 'node-2.pem']);
    const [ca, certificate, key] = ['CA', 'CERT', 'KEY'].map((name) =>
      environment[`SYNOD_TLS_${name}`].replace(target, mounted),
    );
    const material = await TlsCertificates.load({
      ca,
      certificate,
      key,
      revoked: '',
      clusterName: 'orders',
      nodeId: 2,
    });
    const before = material.options;
    assert.is((await runCli(words, { directory })).code, 0);
    await material.reload();
    assert.is(String(material.options.ca), String(before.ca));
    assert.is.not(String(material.options.cert), String(before.cert));
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
