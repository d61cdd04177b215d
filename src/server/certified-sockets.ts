/** Closes the connections of clients whose certificates appear in a new revocation list. TLS checks only handshakes. */
import type { DetailedPeerCertificate, SecureContextOptions, Server, TLSSocket } from 'node:tls';

/** A handshake that began under the previous list can still complete for this long. */
const HANDSHAKE_MS_MAX = 6000;
const DER_INTEGER = 2;
/** The tag and length of the two forms of a time. */
const DER_TIMES = [Buffer.of(0x17, 13), Buffer.of(0x18, 15)];

export class CertifiedSockets {
  readonly #sockets = new Set<TLSSocket>();
  #timer: NodeJS.Timeout | undefined;

  constructor(server: Server) {
    server.on('secureConnection', (socket: TLSSocket) => {
      if (socket.authorized) this.#sockets.add(socket.once('close', () => this.#sockets.delete(socket)));
    });
  }

  closeRevoked({ crl }: SecureContextOptions): void {
    clearTimeout(this.#timer);
    if (crl === undefined) return;
    const blocks = String(crl).matchAll(/-----BEGIN X509 CRL-----([^-]*)/g);
    const lists = Buffer.concat([...blocks].map(([, base64]) => Buffer.from(base64, 'base64')));
    const close = (): void => {
      for (const socket of this.#sockets) if (isListed(socket.getPeerCertificate(true), lists)) socket.destroy();
    };
    close();
    this.#timer = setTimeout(close, HANDSHAKE_MS_MAX).unref();
  }
}

/**
 * Looks for an entry of the certificate or of an issuer: a serial number followed by a time. An equal number from another
 * authority only makes the client reconnect.
 */
function isListed(certificate: DetailedPeerCertificate | null | undefined, lists: Buffer): boolean {
  if (certificate?.serialNumber === undefined) return false;
  const { serialNumber: hex, issuerCertificate: issuer } = certificate;
  const digits = hex.length % 2 === 0 ? hex : `0${hex}`;
  const serial = Buffer.from(/^[0-7]/.test(digits) ? digits : `00${digits}`, 'hex');
  const entry = Buffer.concat([Buffer.of(DER_INTEGER, serial.length), serial]);
  if (DER_TIMES.some((time) => lists.includes(Buffer.concat([entry, time])))) return true;
  return issuer !== certificate && isListed(issuer, lists);
}
