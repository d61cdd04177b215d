/**
 * Creates development certificates: a CA for one cluster, and a certificate for each node or client (see
 * transport/tls/identity.ts). In production, your own CA signs certificates of the same form. A running node does not
 * use this file.
 *
 *   ca.pem          trusted by every node      ca-key.pem         keep it secret: its holder can join the cluster
 *   node-<id>.pem   a node's certificate       node-<id>-key.pem  its key, for that node only
 */
import { randomBytes, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { SynodError } from '../../base/errors.ts';
import { nodeName } from '../../transport/tls/identity.ts';

const OWNER_ONLY = 0o600;
const DAY_MS = 86_400_000;
const AUTHORITY_DAYS = 3650;
const NODE_DAYS = 365;
const NAME_BYTES = 8;

/** A certificate and its key in PEM format. */
export interface Signed {
  certificate: string;
  key: string;
}

export interface Validity {
  notBefore: Date;
  notAfter: Date;
}

export interface CertificateFiles {
  ca: string;
  /** The nodes' files, in the requested order. */
  nodes: { nodeId: number; certificate: string; key: string }[];
  /** Present if client certificates were requested. */
  clients?: { name: string; certificate: string; key: string }[];
}

export interface CertificateOptions {
  /**
   * The nodes' `cluster` setting, which becomes part of the DNS name in each node certificate. If it is '', those names
   * have no cluster part.
   */
  clusterName?: string;
  /** Puts each node's files and a copy of ca.pem into `node-<id>/`, which can be deployed as a whole. */
  hasFolders?: boolean;
  /** Host names and IP addresses that are added to each node's certificate. */
  hosts?: readonly string[];
  /** DNS names of clients. Each gets `client-<name>.pem` and `client-<name>-key.pem`. */
  clients?: readonly string[];
}

/**
 * Writes certificates into a directory. An existing CA there is reused, so nodes can be added later.
 *
 * @throws {SynodError} `ERR_SYNOD_TLS` if the directory is unusable or the package `selfsigned` is not installed.
 */
export async function makeCertificates(
  directory: string,
  nodeIds: readonly number[],
  { clusterName = '', hasFolders = false, hosts = [], clients = [] }: CertificateOptions = {},
): Promise<CertificateFiles> {
  try {
    mkdirSync(directory, { recursive: true });
    const ca = join(directory, 'ca.pem');
    const authority = await loadOrCreateAuthority(ca, join(directory, 'ca-key.pem'));
    const files: CertificateFiles = { ca, nodes: [] };
    for (const nodeId of nodeIds) {
      const folder = hasFolders ? join(directory, `node-${nodeId}`) : directory;
      if (hasFolders) {
        mkdirSync(folder, { recursive: true });
        writeFileSync(join(folder, 'ca.pem'), authority.certificate);
      }
      const certificate = join(folder, `node-${nodeId}.pem`);
      const key = join(folder, `node-${nodeId}-key.pem`);
      const signed = await signNode(authority, [nodeName(nodeId, clusterName), ...hosts], validFor(NODE_DAYS));
      writeFileSync(certificate, signed.certificate);
      writeFileSync(key, signed.key, { mode: OWNER_ONLY });
      files.nodes.push({ nodeId, certificate, key });
    }
    for (const name of clients) {
      const [certificate, key] = [join(directory, `client-${name}.pem`), join(directory, `client-${name}-key.pem`)];
      const signed = await signNode(authority, [name], validFor(NODE_DAYS), false);
      writeFileSync(certificate, signed.certificate);
      writeFileSync(key, signed.key, { mode: OWNER_ONLY });
      files.clients = [...(files.clients ?? []), { name, certificate, key }];
    }
    return files;
  } catch (cause) {
    if (cause instanceof SynodError) throw cause;
    throw new SynodError(
      'ERR_SYNOD_TLS',
      `Cannot write certificates to ${directory}: ${String(cause)}. Check the path and its permissions.`,
      {
        cause,
      },
    );
  }
}

/** Returns the cluster name in the node certificates of a directory, or undefined if there is none. */
export function clusterNameIn(directory: string): string | undefined {
  try {
    const names = readdirSync(directory).filter((name) => /^node-\d+(\.pem)?$/.test(name));
    const [path] = names.map((name) => (name.endsWith('.pem') ? name : join(name, `${name}.pem`)));
    if (path === undefined) return undefined;
    const { subjectAltName = '' } = new X509Certificate(readFileSync(join(directory, path)));
    return /DNS:synod-node-\d+\.([^,]+)/.exec(subjectAltName)?.[1];
  } catch {
    // reason: a directory that does not exist yet has no cluster name, and makeCertificates reports an unusable
    // directory later.
    return undefined;
  }
}

async function loadOrCreateAuthority(certificatePath: string, keyPath: string): Promise<Signed> {
  if (existsSync(certificatePath) && existsSync(keyPath)) {
    return { certificate: readFileSync(certificatePath, 'utf8'), key: readFileSync(keyPath, 'utf8') };
  }
  if (existsSync(certificatePath) || existsSync(keyPath)) {
    const [found, missing] = existsSync(keyPath) ? [keyPath, certificatePath] : [certificatePath, keyPath];
    throw new SynodError(
      'ERR_SYNOD_TLS',
      `${found} exists, but ${missing} is missing. Put it back to sign with this CA, or use an empty directory for a new CA.`,
    );
  }
  // OpenSSL tries only the first authority of a name, so an old and a new one could not be trusted together otherwise.
  const authority = await makeAuthority(`Synod development authority ${randomBytes(NAME_BYTES).toString('hex')}`);
  writeFileSync(certificatePath, authority.certificate);
  writeFileSync(keyPath, authority.key, { mode: OWNER_ONLY });
  return authority;
}

/** Creates a self-signed CA. */
export async function makeAuthority(name: string): Promise<Signed> {
  const { notBefore, notAfter } = validFor(AUTHORITY_DAYS);
  const generate = await loadGenerator();
  const { cert, private: key } = await generate([{ name: 'commonName', value: name }], {
    keyType: 'ec',
    algorithm: 'sha256',
    notBeforeDate: notBefore,
    notAfterDate: notAfter,
    extensions: [
      { name: 'basicConstraints', cA: true, critical: true },
      { name: 'keyUsage', keyCertSign: true, cRLSign: true, critical: true },
    ],
  });
  return asFiles(cert, key);
}

/**
 * Returns the PEM texts of a certificate and its key, each ending with a newline so that the files can be concatenated.
 */
function asFiles(certificate: string, key: string): Signed {
  return { certificate: `${certificate.trimEnd()}\n`, key: `${key.trimEnd()}\n` };
}

/** Signs a certificate for DNS names and IP addresses. Unless `isServer`, only a client can use it. */
export async function signNode(
  authority: Signed,
  names: readonly string[],
  validity: Validity,
  isServer = true,
): Promise<Signed> {
  const generate = await loadGenerator();
  const { cert, private: key } = await generate([{ name: 'commonName', value: names[0] ?? 'nobody' }], {
    keyType: 'ec',
    algorithm: 'sha256',
    notBeforeDate: validity.notBefore,
    notAfterDate: validity.notAfter,
    ca: { cert: authority.certificate, key: authority.key },
    extensions: [
      { name: 'basicConstraints', cA: false, critical: true },
      { name: 'keyUsage', digitalSignature: true, critical: true },
      { name: 'extKeyUsage', serverAuth: isServer, clientAuth: true },
      {
        name: 'subjectAltName',
        altNames: names.map((value) =>
          isIP(value) === 0 ? { type: 2 as const, value } : { type: 7 as const, ip: value },
        ),
      },
    ],
  });
  return asFiles(cert, key);
}

/** Returns a validity period that ends in `days` days. It starts a day ago, to tolerate clock skew. */
export function validFor(days: number): Validity {
  const now = Date.now();
  return { notBefore: new Date(now - DAY_MS), notAfter: new Date(now + days * DAY_MS) };
}

/** Loads the optional package `selfsigned`, which is needed only to create certificates. */
async function loadGenerator(): Promise<typeof import('selfsigned').generate> {
  try {
    return (await import('selfsigned')).generate;
  } catch (cause) {
    throw new SynodError(
      'ERR_SYNOD_TLS',
      'Creating certificates needs the package selfsigned, which is not installed. Run npm install selfsigned, ' +
        'or use your own certificate authority.',
      { cause },
    );
  }
}
