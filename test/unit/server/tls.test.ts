/** What the settings say of certificates is what is read. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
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
  const files = { ca, certificate: cert, key, revoked: '', clusterName: 'prod', nodeId: 1, isAlone: true };
  assert.equal(tlsFilesOf(validateNodeOptions({ ...NODE, tls })), files);
  await loadNodeTls(validateNodeOptions({ ...NODE, tls })).then(
    () => assert.unreachable(),
    (error: Error) => assert.match(error.message, /not synod-node-1\.prod/),
  );
  certificates.remove();
});

test('a node is alone according to the members in its directory, or else those in its settings', () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-alone-'));
  const tls = { ca: 'ca', cert: 'cert', key: 'key' };
  const isAlone = (members: string) => tlsFilesOf(validateNodeOptions({ id: 1, members, directory, tls }))?.isAlone;
  const [one, two] = [NODE.members, `${NODE.members},2@127.0.0.1:7102`];
  assert.equal([isAlone(one), isAlone(two)], [true, false]);
  for (const members of [[{ id: 1 }], [{ id: 1 }, { id: 2 }]]) {
    writeFileSync(join(directory, 'node.json'), JSON.stringify({ members: { members } }));
    assert.equal([isAlone(one), isAlone(two)], [members.length === 1, members.length === 1]);
  }
  rmSync(directory, { recursive: true });
});

test.run();
