/** Valid and invalid certificates for tests. They are created once per process, and written to the test's directory. */
import { createPrivateKey, webcrypto } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { generate } from 'selfsigned';
import {
  makeAuthority,
  type Signed,
  signNode,
  type Validity,
  validFor,
} from '../../src/cli/commands/cert-authority.ts';
import type { TlsFiles } from '../../src/transport/tls/checks.ts';
import { nodeName } from '../../src/transport/tls/identity.ts';

export class TestCertificates {
  readonly directory: string;
  readonly authority: Signed;
  #count = 0;

  private constructor(directory: string, authority: Signed) {
    this.directory = directory;
    this.authority = authority;
  }

  static async make(): Promise<TestCertificates> {
    return new TestCertificates(mkdtempSync(join(tmpdir(), 'synod-tls-')), await makeAuthority('the test cluster'));
  }

  /** Returns the files of a valid certificate for `nodeId`. */
  async node(nodeId: number): Promise<TlsFiles> {
    return this.files(await signNode(this.authority, [nodeName(nodeId, '')], validFor(1)));
  }

  /** Returns the files of any certificate and key, with `ca` as the trusted CA. */
  files(signed: Signed, ca: string = this.authority.certificate): TlsFiles {
    this.#count += 1;
    const path = (name: string): string => join(this.directory, `${this.#count}-${name}.pem`);
    const files = { ca: path('ca'), certificate: path('certificate'), key: path('key'), revoked: '', clusterName: '' };
    writeFileSync(files.ca, ca);
    writeFileSync(files.certificate, signed.certificate);
    writeFileSync(files.key, signed.key);
    return files;
  }

  /** Writes a revocation list from the CA, and returns its path. */
  async list(revoked: string[]): Promise<string> {
    this.#count += 1;
    const path = join(this.directory, `${this.#count}-revoked.pem`);
    writeFileSync(path, await makeList(this.authority, revoked));
    return path;
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/**
 * The library registers its algorithms in the global container of tsyringe, where they would mix with those of the older
 * copy that selfsigned has loaded. It therefore gets its own instance of tsyringe.
 */
function importX509(): Promise<typeof import('@peculiar/x509')> {
  const require = createRequire(import.meta.resolve('@peculiar/x509'));
  for (const file of Object.keys(require.cache)) if (file.includes('tsyringe')) delete require.cache[file];
  require('tsyringe');
  return import('@peculiar/x509');
}

/** Returns a revocation list. It always has an entry, because the standard forbids an empty list. */
export async function makeList(
  authority: Signed,
  revoked: string[] = [],
  { notBefore, notAfter } = validFor(1),
): Promise<string> {
  const { X509Certificate, X509CrlGenerator } = await importX509();
  const signingAlgorithm = { name: 'ECDSA', hash: 'SHA-256', namedCurve: 'P-256' };
  const der = createPrivateKey(authority.key).export({ type: 'pkcs8', format: 'der' });
  const list = await X509CrlGenerator.create({
    issuer: new X509Certificate(authority.certificate).subject,
    thisUpdate: notBefore,
    nextUpdate: notAfter,
    entries: [
      { serialNumber: '01', revocationDate: notBefore },
      // Without a leading zero byte, the generator writes a serial number with its top bit set as a negative number.
      ...revoked.map((pem) => ({
        serialNumber: new X509Certificate(pem).serialNumber.replace(/^(?=[89a-f])/i, '00'),
        revocationDate: notBefore,
      })),
    ],
    signingAlgorithm,
    signingKey: await webcrypto.subtle.importKey('pkcs8', der, signingAlgorithm, false, ['sign']),
  });
  // OpenSSL expects a different PEM label.
  return `${list.toString('pem').replaceAll(/(BEGIN|END) CRL/g, '$1 X509 CRL')}\n`;
}

/** Creates an intermediate authority that `parent` signs, or a root if there is no parent. */
export async function makeIssuer(name: string, parent: Signed | undefined, validity: Validity): Promise<Signed> {
  const { cert, private: key } = await generate([{ name: 'commonName', value: name }], {
    keyType: 'ec',
    algorithm: 'sha256',
    notBeforeDate: validity.notBefore,
    notAfterDate: validity.notAfter,
    ...(parent && { ca: { cert: parent.certificate, key: parent.key } }),
    extensions: [{ name: 'basicConstraints', cA: true, critical: true }],
  });
  return { certificate: `${cert}\n`, key };
}

/** Signs a certificate, and appends that of its intermediate authority. */
export async function signBelow(issuer: Signed, names: string[], validity: Validity): Promise<Signed> {
  const { certificate, key } = await signNode(issuer, names, validity);
  return { certificate: certificate + issuer.certificate, key };
}
