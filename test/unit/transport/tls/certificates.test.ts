/** Certificates of a node: usable or refused with what to do; read again when a file changes. */
import { copyFileSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { makeAuthority, type Signed, signNode, validFor } from '../../../../src/cli/commands/cert-authority.ts';
import { TlsCertificates } from '../../../../src/transport/tls/certificates.ts';
import type { TlsFiles } from '../../../../src/transport/tls/checks.ts';
import { makeIssuer, makeList, signBelow, TestCertificates } from '../../../support/certificates.ts';
import { until } from '../../../support/until.ts';

const test = suite('transport/tls/certificates');
let certificates: TestCertificates;
test.before(async () => {
  certificates = await TestCertificates.make();
});
test.after(() => certificates.remove());

async function failure(promise: Promise<unknown>): Promise<SynodError> {
  try {
    await promise;
  } catch (error) {
    assert.instance(error, SynodError);
    return error as SynodError;
  }
  return assert.unreachable('it was to fail') as never;
}

test('the minimum version is TLS 1.3', async () => {
  const { options } = await TlsCertificates.load(await certificates.node(1));
  assert.is(options.minVersion, 'TLSv1.3');
  assert.ok(options.ca !== undefined && options.cert !== undefined && options.key !== undefined);
});

test('a missing file is named', async () => {
  const error = await failure(TlsCertificates.load({ ...(await certificates.node(1)), key: '/nowhere/key.pem' }));
  assert.is(error.code, 'ERR_SYNOD_TLS');
  assert.match(error.message, /\/nowhere\/key\.pem cannot be read/);
});

test('a key of another certificate is refused', async () => {
  const [one, other] = [await certificates.node(1), await certificates.node(2)];
  const error = await failure(TlsCertificates.load({ ...one, key: other.key }));
  assert.match(error.message, /do not match/);
});

test('a further instance starts with the working contents, and takes the files that are usable', async () => {
  const [files, other] = [await certificates.node(1), await certificates.node(1)];
  const first = await TlsCertificates.load(files);
  renameSync(other.certificate, files.certificate);
  const second = await TlsCertificates.load(structuredClone(first.files));
  assert.equal([second.options.cert, second.status.unusableFiles], [first.options.cert, [files.certificate]]);
  assert.match(String(second.warning), 'previous ones stay in effect');
  renameSync(other.key, files.key);
  const third = await TlsCertificates.load(first.files);
  assert.equal([third.options.cert, third.warning], [readFileSync(files.certificate), undefined]);
});

test('an instance adopts a renewal that it has missed and that the files no longer hold', async () => {
  const [files, other] = [await certificates.node(1), await certificates.node(1)];
  const [owner, transport] = [await TlsCertificates.load(files), await TlsCertificates.load(files)];
  renameSync(other.certificate, files.certificate);
  renameSync(other.key, files.key);
  await transport.reload();
  writeFileSync(files.key, '');
  const adoption = owner.adopt(structuredClone(transport.files.working));
  assert.equal(owner.files.working, transport.files.working, 'a transport may start at once');
  await adoption;
  assert.equal([owner.options.key, owner.status.unusableFiles], [transport.options.key, [files.key]]);
});

test('a replaced file is noticed, and unusable files leave the previous certificates in use', async () => {
  const [files, other] = [await certificates.node(1), await certificates.node(1)];
  const material = await TlsCertificates.load(files);
  const before = material.options;
  assert.not.ok(await material.hasChanged());
  renameSync(other.certificate, files.certificate);
  assert.ok(await material.hasChanged());
  await failure(material.reload());
  assert.is(material.options, before, 'half of a rotation is no rotation');
  assert.equal(material.status.unusableFiles, [files.certificate]);
  renameSync(other.key, files.key);
  assert.ok(await material.hasChanged());
  await material.reload();
  assert.is.not(material.options, before);
  assert.equal([material.status.unusableFiles, material.warning], [[], undefined]);
});

test('a file that vanishes is a change', async () => {
  const files = await certificates.node(1);
  const material = await TlsCertificates.load(files);
  renameSync(files.ca, `${files.ca}.away`);
  assert.ok(await material.hasChanged());
  writeFileSync(files.ca, certificates.authority.certificate);
  await material.reload();
});

const NODE = ['synod-node-1'];
const DAY_MS = 86_400_000;

function filesOf(signed: Signed, ca: string, lists?: string): TlsFiles {
  const files = { ...certificates.files(signed, ca), nodeId: 1 };
  if (lists === undefined) return files;
  writeFileSync(`${files.ca}.revoked`, lists);
  return { ...files, revoked: `${files.ca}.revoked` };
}

function install(files: TlsFiles, { certificate, key }: Signed): void {
  writeFileSync(files.certificate, certificate);
  writeFileSync(files.key, key);
}

test('an intermediate authority needs its own list and that of the root, in any order', async () => {
  const root = certificates.authority;
  const issuer = await makeIssuer('issuing', root, validFor(1));
  const node = await signBelow(issuer, NODE, validFor(1));
  const lists = [await makeList(issuer), await makeList(root)];
  for (const text of [lists.join(''), lists[1] + lists[0]])
    assert.is((await TlsCertificates.load(filesOf(node, root.certificate, text))).warning, undefined);
  const { message } = await failure(TlsCertificates.load(filesOf(node, root.certificate, lists[0])));
  assert.match(message, /\.revoked fails in a handshake .*UNABLE_TO_GET_CRL.*including the root/);
  const rootless = await failure(TlsCertificates.load(filesOf(node, issuer.certificate)));
  assert.match(rootless.message, /ca\.pem fails in a handshake .*up to the root/);
});

test('a node without other members starts with a warning if it fails a handshake with itself, and can renew', async () => {
  const issuer = await makeIssuer('issuing', certificates.authority, validFor(1));
  const files = { ...filesOf(await signBelow(issuer, NODE, validFor(1)), issuer.certificate), isAlone: true };
  const material = await TlsCertificates.load(files);
  assert.match(String(material.warning), /up to the root\. Until then, no other node can join/);
  assert.equal(material.status.unusableFiles, []);
  const renewed = await signBelow(issuer, NODE, validFor(1));
  install(files, renewed);
  await material.reload();
  assert.is(String(material.options.cert), renewed.certificate);
});

test('a file of lists that is empty, cut short or damaged is refused', async () => {
  const { authority } = certificates;
  const [node, list] = [await signNode(authority, NODE, validFor(1)), await makeList(authority)];
  const refusal = async (lists: string) =>
    (await failure(TlsCertificates.load(filesOf(node, authority.certificate, lists)))).message;
  assert.match(await refusal(''), 'holds no revocation list');
  assert.match(await refusal(list + list.slice(0, 90)), 'holds an incomplete list');
  assert.match(await refusal(list + list.replace(/\n.*\n/, '\n')), 'holds a list that cannot be read');
});

test('a certificate that OpenSSL would reject does not replace a working one', async () => {
  const [old, namesake] = [await makeAuthority('same'), await makeAuthority('same')];
  const files = filesOf(await signNode(old, NODE, validFor(1)), old.certificate + namesake.certificate);
  const material = await TlsCertificates.load(files);
  const before = material.options;
  install(files, await signNode(namesake, NODE, validFor(1)));
  assert.match((await failure(material.reload())).message, /CERT_SIGNATURE_FAILURE.*a name of its own/);
  install(files, await signNode(old, NODE, { ...validFor(1), notAfter: new Date(Date.now() - 60_000) }));
  assert.match((await failure(material.reload())).message, /certificate\.pem fails .*CERT_HAS_EXPIRED/);
  assert.is(material.options, before);
  assert.equal(material.status.unusableFiles, [files.certificate, files.key]);
});

test('refused files are tried again although they have not changed', async () => {
  const files = await certificates.node(1);
  const material = await TlsCertificates.load(files);
  const before = material.options;
  const renewed = await signNode(certificates.authority, NODE, {
    ...validFor(1),
    notBefore: new Date(Date.now() + 1500),
  });
  install(files, renewed);
  await until(() => material.refresh().then(() => material.options !== before));
  assert.equal([String(material.options.cert), material.status.unusableFiles], [renewed.certificate, []]);
});

test('a list is used even if it revokes the node itself, and the status says so', async () => {
  const { authority } = certificates;
  const node = await signNode(authority, NODE, validFor(1));
  const files = filesOf(node, authority.certificate, await makeList(authority));
  const material = await TlsCertificates.load(files);
  const list = await makeList(authority, [node.certificate]);
  writeFileSync(files.revoked, list);
  await material.reload();
  assert.equal([material.options.crl, material.status.unusableFiles], [[list.trim()], [files.certificate]]);
  assert.match(String(material.warning), 'CERT_REVOKED');
});

test('a node whose certificate has expired starts with a warning, and still takes a new authority', async () => {
  const { authority } = certificates;
  const expired = await signNode(authority, NODE, { ...validFor(1), notAfter: new Date(Date.now() - 60_000) });
  const files = filesOf(expired, authority.certificate);
  const material = await TlsCertificates.load(files);
  assert.match(String(material.warning), 'CERT_HAS_EXPIRED');
  writeFileSync(files.ca, authority.certificate + (await makeAuthority('next')).certificate);
  await material.reload();
  assert.equal(material.options.ca, readFileSync(files.ca));
});

test('the status has the earliest end of everything in use, and ignores a refused renewal', async () => {
  const parts = ['certificate', 'authority', 'authority', 'authority', 'revocation list'];
  for (const [first, part] of parts.entries()) {
    const [ofNode, ofIssuer, ofRoot, ofOther, ofList] = parts.map((_, index) => validFor(index === first ? 3 : 100));
    const [root, other] = [await makeIssuer('root', undefined, ofRoot), await makeIssuer('other', undefined, ofOther)];
    const issuer = await makeIssuer('issuing', root, ofIssuer);
    const lists = (await makeList(root, [], validFor(100))) + (await makeList(issuer, [], ofList));
    const files = filesOf(await signBelow(issuer, NODE, ofNode), root.certificate + other.certificate, lists);
    const material = await TlsCertificates.load(files);
    if (first === 0)
      copyFileSync(certificates.files(await signBelow(issuer, NODE, validFor(100))).certificate, files.certificate);
    await material.refresh();
    const { expiry } = material.status;
    assert.equal([expiry?.part, Math.round(((expiry?.at ?? 0) - Date.now()) / DAY_MS)], [part, 3]);
  }
});

test.run();
