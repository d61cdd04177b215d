/**
 * The TLS rules of the client ports. A handshake completes even if the client's certificate is missing or refused,
 * because Node.js would otherwise disconnect without an alert, and the client could not learn the reason. The server
 * must therefore call `refuseUncertified` or apply its access rules before it serves a connection.
 */
import type { Socket } from 'node:net';
import type { SecureContextOptions, Server, TLSSocket, TlsOptions } from 'node:tls';
import { CertifiedConnections, withoutResumption } from '../transport/tls/certified-connections.ts';
import { CertificateRefused } from './rejections.ts';

const PROBLEMS: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'it or its authority has expired',
  CERT_NOT_YET_VALID: 'it or its authority is not valid yet',
  CERT_REVOKED: 'it or its authority is revoked',
  CRL_HAS_EXPIRED: "the node's revocation list (tls.revoked) has expired",
  CRL_NOT_YET_VALID: "the node's revocation list (tls.revoked) is not valid yet",
  UNABLE_TO_GET_CRL: "the node's tls.ca or tls.revoked does not cover its authority",
  INVALID_PURPOSE: 'it may not be used for clientAuth',
};

export function serverOptions(tls: SecureContextOptions): TlsOptions {
  return { requestCert: true, rejectUnauthorized: false, minVersion: 'TLSv1.3', ...withoutResumption(tls) };
}

/** Closes a server's connections when their certificates are no longer trusted. */
export class CertifiedSockets {
  readonly #server: Server;
  readonly #connections: CertifiedConnections;

  constructor(server: Server, tls: SecureContextOptions) {
    this.#server = server;
    this.#connections = new CertifiedConnections(tls);
    this.#connections.follow(server);
  }

  /** Uses these files for new connections, and judges the open ones by them. */
  renew(tls: SecureContextOptions): void {
    this.#server.setSecureContext(serverOptions(tls));
    this.#connections.renew(tls);
  }
}

/** Says why the certificate that a client presented was refused. Returns undefined if it was valid, or if there is none. */
export function describeRefusedCertificate(socket: Socket): string | undefined {
  const { encrypted, authorized, authorizationError } = socket as Partial<TLSSocket>;
  if (!encrypted || authorized || (socket as TLSSocket).getPeerCertificate()?.raw === undefined) return undefined;
  const code = String(authorizationError);
  const problem = PROBLEMS[code] ?? "it does not lead to an authority in the node's tls.ca";
  return `The client certificate was refused, because ${problem} (${code}). Check tls.cert (--tls-cert).`;
}

/** For a port without access rules: returns the error for a TLS connection that has no valid certificate. */
export function refuseUncertified(socket: Socket): CertificateRefused | undefined {
  const { encrypted, authorized } = socket as Partial<TLSSocket>;
  if (!encrypted || (authorized && !socket.destroyed)) return undefined;
  const missing = 'The node requires a valid client certificate (CERTIFICATE_REQUIRED). Check tls.cert (--tls-cert).';
  return new CertificateRefused('handshake', describeRefusedCertificate(socket) ?? missing);
}
