/**
 * The authorities and revocation lists that are in use. OpenSSL judges a certificate only during a handshake, so this
 * file works out how long that verdict lasts, and whether it still holds with other files. It never admits a peer: it
 * only decides when a connection must be closed, after which OpenSSL judges the peer again.
 */
import { X509Certificate } from 'node:crypto';
import type { SecureContextOptions } from 'node:tls';
import { type ExpiringPart, type Expiry, earliestExpiry } from '../../api/credential-status.ts';
import { CHAIN_LENGTH_MAX, isSignedBy, splitCertificates } from './checks.ts';
import { listingOf, parseList, type RevocationList, splitLists } from './revocation-list.ts';

/** The DER-encoded certificates of a peer, beginning with its own. */
export type Chain = readonly Buffer[];

const CACHED_CHAINS_MAX = 1024;

export class Trust {
  readonly #authorities: readonly X509Certificate[];
  readonly #lists: readonly RevocationList[];
  /** Many connections have the same chain, and verifying its signatures costs about as much as a handshake. */
  readonly #ends = new Map<string, number | undefined>();

  constructor({ ca, crl }: SecureContextOptions) {
    this.#authorities = parseCertificates(ca);
    this.#lists = splitLists(textOf(crl)).map(parseList);
  }

  /** Returns the earliest end of the authorities, the lists and the given certificates (PEM). */
  earliestExpiry(own: SecureContextOptions['cert']): Expiry | undefined {
    const expiry = (part: ExpiringPart, at: number): Expiry | undefined =>
      Number.isFinite(at) ? { part, at } : undefined;
    return earliestExpiry([
      ...parseCertificates(own).map((one, index) => expiry(index === 0 ? 'certificate' : 'authority', endOf(one))),
      ...this.#authorities.map((one) => expiry('authority', endOf(one))),
      ...this.#lists.map(({ end }) => expiry('revocation list', end)),
    ]);
  }

  isAuthority(der: Buffer): boolean {
    return this.#authorities.some(({ raw }) => raw.equals(der));
  }

  /**
   * Returns the time at which the chain, its authority or one of their lists ends. Returns undefined if the chain leads
   * to no authority, or if one of its certificates is revoked or lacks a list.
   */
  trustedUntil(chain: Chain): number | undefined {
    const key = Buffer.concat(chain).toString('latin1');
    if (!this.#ends.has(key)) {
      if (this.#ends.size >= CACHED_CHAINS_MAX) this.#ends.clear();
      this.#ends.set(key, this.#trace(chain));
    }
    return this.#ends.get(key);
  }

  #trace(chain: Chain): number | undefined {
    try {
      const [own, ...presented] = chain.map((der) => new X509Certificate(der));
      let [current, end]: [X509Certificate | undefined, number] = [own, Number.POSITIVE_INFINITY];
      for (let length = 0; current !== undefined && length < CHAIN_LENGTH_MAX; length++) {
        const listEnd = this.#unrevokedUntil(current);
        if (listEnd === undefined) return undefined;
        end = Math.min(end, endOf(current), listEnd);
        const authority = findIssuer(current, this.#authorities);
        if (authority?.raw.equals(current.raw)) return end;
        current = authority ?? findIssuer(current, presented);
      }
    } catch {
      // reason: a chain that cannot be parsed leads to no authority.
    }
    return undefined;
  }

  /** If there are lists, OpenSSL demands one for every certificate of a chain, and uses the newest that is valid. */
  #unrevokedUntil(certificate: X509Certificate): number | undefined {
    if (this.#lists.length === 0) return Number.POSITIVE_INFINITY;
    const { issuer, serial } = listingOf(certificate.raw);
    const lists = this.#lists.filter((list) => list.issuer === issuer);
    if (lists.length === 0 || lists.some(({ serials }) => serials.has(serial))) return undefined;
    return Math.max(...lists.map(({ end }) => end));
  }
}

/** An authority may have been issued several times with one key. The certificate that lasts longest is chosen. */
function findIssuer(lower: X509Certificate, candidates: readonly X509Certificate[]): X509Certificate | undefined {
  return candidates.filter((upper) => isSignedBy(lower, upper)).sort((left, right) => endOf(right) - endOf(left))[0];
}

const endOf = ({ validTo }: X509Certificate): number => Date.parse(validTo);

const textOf = (pem: SecureContextOptions['ca']): string => [pem ?? ''].flat().join('\n');

function parseCertificates(pem: SecureContextOptions['ca']): X509Certificate[] {
  return splitCertificates(textOf(pem)).map((block) => new X509Certificate(block));
}
