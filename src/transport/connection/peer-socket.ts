/** A network connection as the handshake sees it: a byte stream, and what is already known about the other end. */
import type { Duplex } from 'node:stream';
import type { Reason } from '../../api/status/link-reasons.ts';

export interface PeerSocket {
  readonly stream: Duplex;
  readonly kind: 'tcp' | 'tls';
  /** The address of the other end, or '' if it has none. */
  readonly address: string;
  /**
   * Returns true if the peer's certificate names the node `nodeId`. On an unencrypted connection there is no
   * certificate to check, so it always returns true.
   */
  isNode(nodeId: number): boolean;
}

/** Matches the error codes of TLS and of OpenSSL's certificate verification. */
const CERTIFICATE_CODES =
  /^ERR_(?:SSL|TLS)|CERT|SELF_SIGNED|UNABLE_TO_|CRL|SIGNATURE|^INVALID_|PATH_LENGTH|HOSTNAME_MISMATCH|UNSPECIFIED/;

/** Classifies a socket error. A TLS error means a bad certificate, or a peer that does not use TLS. */
export function reasonOfError(error: unknown): Reason {
  const code = codeOf(error);
  if (CERTIFICATE_CODES.test(code)) return 'certificate';
  return /^(?:ECONNREFUSED|ENOTFOUND|EAI_|EHOSTUNREACH|ENETUNREACH|EADDRNOTAVAIL|ETIMEDOUT)/.test(code)
    ? 'unreachable'
    : 'closed';
}

/** Formats an error's code and message for a log line. */
export function describeError(error: unknown): string {
  const code = codeOf(error);
  const message = error instanceof Error ? error.message : String(error);
  return code === '' || message.includes(code) ? message : `${code}: ${message}`;
}

function codeOf(error: unknown): string {
  const code = (error as { code?: unknown } | undefined)?.code;
  return typeof code === 'string' ? code : '';
}
