/** What the settings say of certificates is what is read. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateNodeOptions } from '../../../src/config/index.ts';
import { loadNodeTls, tlsFilesOf } from '../../../src/server/tls.ts';
import { TestCertificates } from '../../support/certificates.ts';

const test = suite('server/tls');

const NODE = { id: 1, members: '1@127.0.0.1:7101', durability: 'memory', cluster: 'prod' } as const;

test('a node without tls has no files and needs none', async () => {
  const config = validateNodeOptions(NODE);
  assert.is(tlsFilesOf(config), undefined);
  assert.is(await loadNodeTls(config), undefined);
});

test('the certificate must name the node and its cluster', async () => {
  const certificates = await TestCertificates.make();
  const { ca, certificate: cert, key } = await certificates.node(1);
  const tls = { ca, cert, key };
  const files = { ca, certificate: cert, key, revoked: '', clusterName: 'prod', nodeId: 1 };
  assert.equal(tlsFilesOf(validateNodeOptions({ ...NODE, tls })), files);
  await loadNodeTls(validateNodeOptions({ ...NODE, tls })).then(
    () => assert.unreachable(),
    (error: Error) => assert.match(error.message, /not synod-node-1\.prod/),
  );
  certificates.remove();
});

test.run();
