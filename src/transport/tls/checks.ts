/**
 * Finds mistakes in a node's certificate files at startup. Otherwise their only symptom would be a cluster without a
 * leader. Each error names the file and the fix. Validity dates are not checked, because a date mismatch may be caused
 * by a wrong system clock rather than by the certificate.
 */
import { X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { SynodError } from '../../base/errors.ts';
import { hasDnsName, nodeName } from './identity.ts';
import { parseList, splitLists } from './revocation-list.ts';

export interface TlsContents {
  ca: Uint8Array;
  certificate: Uint8Array;
  key: Uint8Array;
  revoked?: Uint8Array;
}

const CERTIFICATE = /-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----.*?-----END (?:TRUSTED |X509 )?CERTIFICATE-----/gs;
const PRIVATE_KEY = /-----BEGIN [A-Z ]*PRIVATE KEY-----/;
/** Matches a key that needs a passphrase, in PKCS#8 or the traditional format. */
const ENCRYPTED = /-----BEGIN ENCRYPTED PRIVATE KEY-----|Proc-Type: 4,ENCRYPTED/;
const SERVER_USE = '1.3.6.1.5.5.7.3.1';
const CLIENT_USE = '1.3.6.1.5.5.7.3.2';
/** A DER file starts with the ASN.1 tag of a sequence. */
const DER_BYTE = 0x30;
export const CHAIN_LENGTH_MAX = 16;

/** Throws ERR_SYNOD_TLS if a file has the wrong format or lacks the expected contents. */
export function checkForms(files: TlsFiles, contents: TlsContents): void {
  const key = textOf(files.key, contents.key, 'pkey');
  if (ENCRYPTED.test(key)) {
    fail(files.key, 'is protected by a passphrase, which is not supported', `openssl pkey -in ${files.key} -out …`);
  }
  if (!PRIVATE_KEY.test(key)) fail(files.key, 'holds no private key', 'give the key (PEM) as tls.key');
  if (certificatesOf(files.certificate, contents.certificate).length === 0) {
    fail(files.certificate, 'holds no certificate', "give the node's certificate (PEM) as tls.cert");
  }
  if (certificatesOf(files.ca, contents.ca).length === 0) {
    fail(files.ca, 'holds no certificate', 'give the authority that signs the nodes (PEM) as tls.ca');
  }
  if (files.revoked !== '' && contents.revoked !== undefined) checkLists(files.revoked, contents.revoked);
}

function checkLists(path: string, bytes: Uint8Array): void {
  const text = textOf(path, bytes, 'crl');
  const lists = splitLists(text);
  if (lists.length === 0) fail(path, 'holds no revocation list', "give the authorities' lists (PEM) as tls.revoked");
  if (text.split('-----BEGIN X509 CRL').length - 1 > lists.length)
    fail(path, 'holds an incomplete list', 'copy the file again');
  try {
    createSecureContext({ crl: lists });
    for (const list of lists) parseList(list);
  } catch (cause) {
    fail(path, `holds a list that cannot be read (${String(cause)})`, 'copy the file again');
  }
}

/** For OpenSSL's errors in a node's handshake with itself: the file to blame, and the remedy. The first match counts. */
const HANDSHAKE_REMEDIES: readonly [code: RegExp, file: 'ca' | 'certificate' | 'revoked', remedy: string][] = [
  [/^UNABLE_TO_GET_CRL$/, 'revoked', "add a list from every authority of the certificate's chain, including the root"],
  [/^CRL_(?:HAS_EXPIRED|NOT_YET_VALID)$/, 'revoked', 'issue a new list, or correct the clock'],
  [/CRL/, 'revoked', 'use lists that the authorities in tls.ca have signed'],
  [/^CERT_(?:HAS_EXPIRED|NOT_YET_VALID)$/, 'certificate', 'renew it or its authority, or correct the clock'],
  [/^CERT_REVOKED$/, 'certificate', 'replace it, because tls.revoked lists it or its authority'],
  [
    /^CERT_SIGNATURE_FAILURE$/,
    'ca',
    'give each authority a name of its own, because only the first of a name is tried',
  ],
  [/ISSUER|SELF_SIGNED|LEAF/, 'ca', 'add every authority up to the root'],
];

/** Returns the error for files with which a node rejects itself, and the path of the file that is probably at fault. */
export function explainHandshakeError(files: TlsFiles, code: string): { path: string; error: SynodError } {
  const [, name = 'certificate', remedy = 'check it with openssl verify'] =
    HANDSHAKE_REMEDIES.find(([pattern]) => pattern.test(code)) ?? [];
  const message = `The file ${files[name]} fails in a handshake of the node with itself (${code}): ${remedy}.`;
  return { path: files[name], error: new SynodError('ERR_SYNOD_TLS', message) };
}

/** Throws ERR_SYNOD_TLS if other nodes would reject this certificate for `nodeId`. */
export function checkNode(files: TlsFiles, contents: TlsContents, nodeId: number): void {
  const [own, ...chain] = certificatesOf(files.certificate, contents.certificate) as [X509Certificate];
  const wanted = nodeName(nodeId, files.clusterName);
  if (!hasDnsName(own.subjectAltName, wanted)) {
    const names = own.subjectAltName ?? 'no DNS name';
    fail(
      files.certificate,
      `names ${names}, not ${wanted}`,
      `give node ${nodeId} its own certificate, or check the id and cluster settings`,
    );
  }
  const uses = own.keyUsage as readonly string[] | undefined;
  if (uses !== undefined && !(uses.includes(SERVER_USE) && uses.includes(CLIENT_USE))) {
    const missing = uses.includes(SERVER_USE) ? 'clientAuth' : 'serverAuth';
    const remedy =
      'sign it with extendedKeyUsage = serverAuth, clientAuth, because nodes both open and accept connections';
    fail(files.certificate, `may not be used for ${missing}`, remedy);
  }
  if (!isSigned(own, chain, certificatesOf(files.ca, contents.ca))) {
    const remedy = 'add the authority that signed it, and those that signed the other nodes';
    fail(files.ca, `holds no authority that signed ${files.certificate}`, remedy);
  }
}

/** Returns true if one of the authorities signed the certificate, directly or through the intermediates in `chain`. */
function isSigned(
  own: X509Certificate,
  chain: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): boolean {
  let current: X509Certificate | undefined = own;
  for (let length = 0; current !== undefined && length < CHAIN_LENGTH_MAX; length++) {
    const lower: X509Certificate = current;
    const signs = (upper: X509Certificate): boolean => isSignedBy(lower, upper);
    if (authorities.some(signs)) return true;
    current = chain.find((upper) => upper !== lower && signs(upper));
  }
  return false;
}

export function isSignedBy(lower: X509Certificate, upper: X509Certificate): boolean {
  return lower.checkIssued(upper) && lower.verify(upper.publicKey);
}

export function splitCertificates(text: string): string[] {
  return text.match(CERTIFICATE) ?? [];
}

function certificatesOf(path: string, bytes: Uint8Array): X509Certificate[] {
  const blocks = splitCertificates(textOf(path, bytes, 'x509'));
  return blocks.map((block) => {
    try {
      return new X509Certificate(block);
    } catch (cause) {
      return fail(path, `holds a certificate that cannot be read (${String(cause)})`, 'copy the file again');
    }
  });
}

function textOf(path: string, bytes: Uint8Array, tool: 'pkey' | 'x509' | 'crl'): string {
  if (bytes[0] === DER_BYTE) fail(path, 'is DER, not PEM', `openssl ${tool} -inform der -in ${path} -out …`);
  if (bytes.subarray(0, 2).includes(0) || (bytes[0] === 0xff && bytes[1] === 0xfe)) {
    fail(path, 'is UTF-16', 'save it as UTF-8');
  }
  return Buffer.from(bytes).toString('latin1');
}

function fail(path: string, problem: string, remedy: string): never {
  throw new SynodError('ERR_SYNOD_TLS', `The file ${path} ${problem}: ${remedy}.`);
}

/** The paths of the certificate files, which may be replaced while the node runs. */
export interface TlsFiles {
  /**
   * The file with the certificate authorities that sign this cluster's node certificates. These authorities should sign
   * no other certificates.
   */
  ca: string;
  certificate: string;
  key: string;
  /** The file with the revocation lists, or '' if there is none. */
  revoked: string;
  /**
   * The id of the node that the certificate must name. If this field is absent, the certificate's name is not checked.
   */
  nodeId?: number;
  /**
   * The cluster name in node certificates. A certificate must name `synod-node-<id>.<clusterName>`, or
   * `synod-node-<id>` if this is ''.
   */
  clusterName: string;
  /** True if the node has no other member, so that its certificate need not pass a handshake between nodes. */
  isAlone?: boolean;
  /** The contents of the files that are pipes. Those paths are never read or checked again. */
  piped?: Partial<TlsContents>;
  /** The contents that the node has used so far. They stay in effect for the files that are unusable. */
  working?: Required<TlsContents> | undefined;
}
