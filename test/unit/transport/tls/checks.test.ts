/** Certificate files that could not work are refused with what to do; those that can are taken, whatever their form. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { generate } from 'selfsigned';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import { makeAuthority, type Signed, signNode, validFor } from '../../../../src/cli/commands/cert-authority.ts';
import type { TlsFiles } from '../../../../src/transport/tls/checks.ts';
import { checkForms, checkNode } from '../../../../src/transport/tls/checks.ts';
import { TestCertificates } from '../../../support/certificates.ts';

const test = suite('transport/tls/checks');
let certificates: TestCertificates;
test.before(async () => {
  certificates = await TestCertificates.make();
});
test.after(() => certificates.remove());

function check(files: TlsFiles, nodeId = 1): void {
  const [ca, certificate, key] = [files.ca, files.certificate, files.key].map((path) => readFileSync(path));
  const contents = { ca, certificate, key } as { ca: Buffer; certificate: Buffer; key: Buffer };
  checkForms(files, contents);
  checkNode(files, contents, nodeId);
}

function refuses(files: TlsFiles, pattern: RegExp, nodeId = 1): void {
  try {
    check(files, nodeId);
  } catch (error) {
    assert.is((error as SynodError).code, 'ERR_SYNOD_TLS');
    assert.match((error as Error).message, pattern);
    return;
  }
  assert.unreachable(`taken, though ${pattern}`);
}

/** The files of node 1, with one of them changed. */
async function changed(
  file: 'ca' | 'certificate' | 'key',
  change: (pem: string) => string | Buffer,
): Promise<TlsFiles> {
  const files = await certificates.node(1);
  writeFileSync(files[file], change(readFileSync(files[file], 'latin1')));
  return files;
}

const der = (pem: string): Buffer => new X509Certificate(pem).raw;
const utf16 = (pem: string): Buffer => Buffer.from(`\ufeff${pem}`, 'utf16le');
const windows = (pem: string): Buffer => Buffer.from(`\ufeffa note\r\n${pem.replaceAll('\n', '\r\n')}`);

test('CRLF line endings, a byte order mark, leading text and several authorities are accepted', async () => {
  check(await certificates.node(1));
  for (const file of ['ca', 'certificate', 'key'] as const) check(await changed(file, windows));
  const other = await makeAuthority('another');
  check(await changed('ca', (pem) => `${other.certificate}\n${pem}\n`));
});

test('a certificate of another node, or of none', async () => {
  const files = await certificates.node(2);
  refuses(files, /names DNS:synod-node-2, not synod-node-1: give node 1 its own/);
  check(files, 2);
  const named = { ...(await certificates.node(1)), clusterName: 'prod' };
  refuses(named, /not synod-node-1\.prod/);
});

test('an authority file without an authority, or with those of others only', async () => {
  refuses(await changed('ca', () => ''), /ca\.pem holds no certificate: give the authority/);
  const other = await makeAuthority('another');
  refuses(await changed('ca', () => other.certificate), /ca\.pem holds no authority that signed .*certificate\.pem/);
});

test('a chain leads to the authority', async () => {
  const middle = await signed(['middle'], [{ name: 'basicConstraints', cA: true, critical: true }]);
  const node = await signNode(middle, ['synod-node-1'], validFor(1));
  refuses(certificates.files(node), /holds no authority that signed/);
  check(certificates.files({ ...node, certificate: `${node.certificate}\n${middle.certificate}` }));
});

test('a certificate for one end of a connection', async () => {
  const server = await signed(['synod-node-1'], [{ name: 'extKeyUsage', serverAuth: true }]);
  refuses(certificates.files(server), /may not be used for clientAuth: .*serverAuth, clientAuth/);
  const client = await signed(['synod-node-1'], [{ name: 'extKeyUsage', clientAuth: true }]);
  refuses(certificates.files(client), /may not be used for serverAuth/);
  check(certificates.files(await signed(['synod-node-1'], [])));
});

test('keys with a passphrase, DER, UTF-16, and files in each other’s place', async () => {
  const encrypt = (pem: string): string =>
    createPrivateKey(pem)
      .export({ type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' })
      .toString();
  refuses(await changed('key', encrypt), /key\.pem is protected by a passphrase.*openssl pkey -in/);
  refuses(await changed('certificate', der), /is DER, not PEM: openssl x509 -inform der -in/);
  refuses(await changed('ca', utf16), /ca\.pem is UTF-16: save it as UTF-8/);
  const { certificate, key, ...rest } = await certificates.node(1);
  refuses({ ...rest, certificate: key, key: certificate }, /holds no private key/);
  refuses({ ...rest, certificate: key, key }, /holds no certificate: give the node's certificate/);
});

/** A pair of the test's authority with these extensions beside the names. */
async function signed(names: string[], extensions: object[]): Promise<Signed> {
  const { notBefore, notAfter } = validFor(1);
  const { authority } = certificates;
  const { cert, private: key } = await generate([{ name: 'commonName', value: names[0] as string }], {
    keyType: 'ec',
    notBeforeDate: notBefore,
    notAfterDate: notAfter,
    ca: { cert: authority.certificate, key: authority.key },
    extensions: [...extensions, { name: 'subjectAltName', altNames: names.map((value) => ({ type: 2, value })) }],
  } as Parameters<typeof generate>[1]);
  return { certificate: cert, key };
}

test.run();
