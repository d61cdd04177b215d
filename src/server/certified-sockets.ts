/**
 * Closes the connections of clients whose certificates appear in a new revocation list. TLS itself checks the list only
 * during the handshake, so these connections would otherwise stay open.
 */
import type { DetailedPeerCertificate, SecureContextOptions, Server, TLSSocket } from 'node:tls';

/**
 * The longest time that a TLS handshake can take. A handshake that began under the previous revocation list may still
 * succeed, so the connections are checked again after this time.
 */
const HANDSHAKE_MS_MAX = 6000;
const DER_INTEGER = 2;
/** The DER tag and length bytes of the two time types, UTCTime and GeneralizedTime. */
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
 * True if the DER-encoded revocation lists contain the certificate or one of its issuers. The lists are not parsed,
 * only searched for the serial number followed by a time field. This may match the same serial number from another
 * authority, but such a false match only makes the client reconnect.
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
