/** Which connections stay open if Node.js reports a peer's certificate without its intermediate authorities. */
import { X509Certificate } from 'node:crypto';
import type { SecureContextOptions, TLSSocket } from 'node:tls';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Signed, signNode, validFor } from '../../../../src/cli/commands/cert-authority.ts';
import { CertifiedConnections } from '../../../../src/transport/tls/certified-connections.ts';
import { makeIssuer, makeList, signBelow } from '../../../support/certificates.ts';
import { processWarningsOf } from '../../../support/process-warnings.ts';

const test = suite('transport/tls/certified-connections');
const MINUTE_MS = 60_000;

/** `ours` has signed the node and `near`, and `theirs` has signed `far` and `neighbor`. */
let [root, second, ours, theirs, near, far, neighbor] = [] as Signed[];
let files: { ca: string; cert: string; crl: string[] };

test.before(async () => {
  [root, second] = await Promise.all(['root', 'second'].map((name) => makeIssuer(name, undefined, validFor(1))));
  [ours, theirs] = await Promise.all(['ours', 'theirs'].map((name) => makeIssuer(name, root, validFor(1))));
  [near, far, neighbor] = await Promise.all([ours, theirs, theirs].map((one) => signNode(one, ['app'], validFor(1))));
  const { certificate: cert } = await signBelow(ours, ['synod-node-1'], validFor(1));
  files = { ca: root.certificate, cert, crl: await lists() };
});

const lists = (...revoked: Signed[]): Promise<string[]> =>
  Promise.all(
    [root, ours, theirs].map((issuer) => {
      const upper = new X509Certificate(issuer.certificate);
      const pems = revoked.map(({ certificate }) => certificate);
      return makeList(
        issuer,
        pems.filter((pem) => new X509Certificate(pem).checkIssued(upper)),
      );
    }),
  );

/** Accepts `near` and `far`, applies each change `laterMs` afterwards, and returns the names of those that stay open. */
async function survivors(before: SecureContextOptions, changes: SecureContextOptions[], laterMs = 0): Promise<string> {
  const connections = new CertifiedConnections(before);
  const sockets = Object.entries({ near, far }).map(([name, { certificate }]) => ({
    name,
    authorized: true,
    destroyed: false,
    getPeerCertificate: () => ({ raw: new X509Certificate(certificate).raw }),
    once() {},
    destroy() {
      this.destroyed = true;
    },
  }));
  for (const socket of sockets) connections.beginHandshake()(socket as unknown as TLSSocket);
  const { now } = Date;
  Date.now = () => now() + laterMs;
  try {
    for (const change of changes) connections.renew({ ...before, ...change });
  } finally {
    Date.now = now;
  }
  const open = sockets.filter(({ destroyed }) => !destroyed).map(({ name }) => name);
  connections.renew({});
  return open.join();
}

test('an unknown intermediate causes at most one warning, and a new handshake after ten minutes', async () => {
  const warnings = await processWarningsOf(async () => {
    assert.is(await survivors(files, [{}], 9 * MINUTE_MS), 'near,far');
    assert.is(await survivors(files, [{}], 11 * MINUTE_MS), 'near');
  });
  assert.equal(
    warnings.map((text) => text.includes('Add its intermediate authorities to tls.ca')),
    [true],
  );
});

test('files that withdraw nothing close no connection', async () => {
  const ca = root.certificate + second.certificate;
  const { certificate: cert } = await signNode(root, ['synod-node-1'], validFor(1));
  const added = [...files.crl, await makeList(second)];
  for (const change of [{ crl: await lists() }, { crl: await lists(neighbor) }, { ca, crl: added }, { cert }])
    assert.is(await survivors(files, [change]), 'near,far', Object.keys(change).join());
  assert.is(await survivors({ ...files, crl: [] }, [{ ca }]), 'near,far');
});

test('every withdrawal closes the connections that it may concern', async () => {
  const ended = await makeList(theirs, [], { ...validFor(1), notAfter: new Date(Date.now() - MINUTE_MS) });
  const cases: [SecureContextOptions, string][] = [
    [{ crl: await lists(far) }, 'near'],
    [{ crl: await lists(theirs) }, 'near'],
    [{ crl: await lists(near) }, ''],
    [{ crl: await lists(ours) }, ''],
    [{ crl: files.crl.slice(0, 2) }, 'near'],
    [{ crl: [...files.crl.slice(0, 2), ended] }, 'near'],
    [{ ca: second.certificate }, ''],
  ];
  for (const [index, [change, open]] of cases.entries())
    assert.is(await survivors(files, [{}, change]), open, `${index}`);
  assert.is(await survivors({ ...files, crl: [] }, [{ crl: files.crl.slice(0, 2) }]), 'near');
});

test('a list that expires closes a connection whose chain is unknown, unless it is renewed', async () => {
  const brief = await makeList(theirs, [], { ...validFor(1), notAfter: new Date(Date.now() + 5 * MINUTE_MS) });
  const before = { ...files, crl: [...files.crl.slice(0, 2), brief] };
  assert.is(await survivors(before, [{}], 6 * MINUTE_MS), 'near');
  assert.is(await survivors(before, [files], 6 * MINUTE_MS), 'near,far');
});

test.run();
