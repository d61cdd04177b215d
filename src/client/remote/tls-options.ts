/** Loads a client's TLS settings, and turns TLS failures into errors that name the setting to fix. */
import { readFileSync } from 'node:fs';
import { checkServerIdentity, createSecureContext, type PeerCertificate } from 'node:tls';
import { SynodError } from '../../base/errors.ts';
import { HandshakeError } from './node-pool.ts';

/** A client's TLS settings. Each value is either the path of a PEM file or the PEM content itself. */
export interface ClientTls {
  /** The authority that signed the nodes' certificates. Default: the authorities that Node.js trusts. */
  ca?: string | Uint8Array | undefined;
  /** The client's certificate, for nodes that require one. It needs `key`. */
  cert?: string | Uint8Array | undefined;
  /** The private key of `cert`. */
  key?: string | Uint8Array | undefined;
}

/**
 * Loads and validates the TLS settings, and returns them as options for an HTTPS agent. Error messages never include a
 * value that could be a private key.
 */
export function readTls(tls: ClientTls): object {
  if ((tls.cert === undefined) !== (tls.key === undefined))
    throw new SynodError('ERR_SYNOD_CONFIG', 'tls.cert and tls.key (--tls-cert, --tls-key) must be given together.');
  const options = { ca: readPem('ca', tls.ca), cert: readPem('cert', tls.cert), key: readPem('key', tls.key) };
  try {
    createSecureContext(options);
  } catch (cause) {
    const message = `tls.cert and tls.key are not a PEM certificate and its key (${(cause as NodeJS.ErrnoException).code}).`;
    throw new SynodError('ERR_SYNOD_CONFIG', message, { cause });
  }
  return tls.ca === undefined ? options : { ...options, checkServerIdentity: checkNodeName };
}

/**
 * Verifies the server's identity. A Synod node's certificate carries a name such as `synod-node-1` instead of its
 * address, so any such name is accepted. Other certificates must match the host name as usual.
 */
function checkNodeName(host: string, certificate: PeerCertificate): Error | undefined {
  const isNode = /(^|, )DNS:synod-node-\d+(\.|,|$)/i.test(certificate.subjectaltname ?? '');
  return isNode ? undefined : checkServerIdentity(host, certificate);
}

function readPem(name: string, value: ClientTls['ca']): Buffer | undefined {
  if (value === undefined) return undefined;
  if (value instanceof Uint8Array || String(value).includes('-----BEGIN')) return Buffer.from(value);
  try {
    return readFileSync(value);
  } catch (error) {
    const shown = name !== 'key' || /\.\w{1,5}$/.test(value) ? String(value).slice(0, 200) : 'the file';
    const problem = `${shown} cannot be read (${(error as NodeJS.ErrnoException).code})`;
    throw new SynodError('ERR_SYNOD_CONFIG', `tls.${name}: ${problem}. Check the path and its permissions.`);
  }
}

/**
 * True if the error code is a TLS alert, which means that the server rejected the handshake. With TLS 1.3, the alert
 * arrives after the client already considers the handshake complete.
 */
export function isAlert(code: string | undefined): boolean {
  return code?.startsWith('ERR_SSL') === true && code.includes('_ALERT_');
}

/** Converts a failed TLS handshake into an error with advice. Returns undefined for any other error. */
export function handshakeFailure({ origin }: URL, { code = '' }: NodeJS.ErrnoException): HandshakeError | undefined {
  const failed = (advice: string) => new HandshakeError(`The TLS handshake with ${origin} failed (${code}). ${advice}`);
  if (isAlert(code)) return failed('The node requires a valid client certificate: check tls.cert (--tls-cert).');
  if (code === 'EPROTO' || code.startsWith('ERR_SSL')) return failed('If the port does not use TLS, write http://.');
  if (/CERT|SIGNATURE/.test(code)) return failed('Its certificate is not trusted: check tls.ca (--tls-ca).');
  return undefined;
}
