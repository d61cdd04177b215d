/**
 * The authorities and revocation lists that are in use. OpenSSL judges a certificate only during a handshake, so this
 * file works out how long that verdict lasts, and whether it still holds with other files. It never admits a peer: it
 * only decides when a connection must be closed, after which OpenSSL judges the peer again.
 */
import { X509Certificate } from 'node:crypto';
import type { SecureContextOptions } from 'node:tls';
import { type ExpiringPart, type Expiry, earliestExpiry } from '../../api/status/credential-status.ts';
import { CHAIN_LENGTH_MAX, isSignedBy, splitCertificates } from './checks.ts';
import { listingOf, parseList, type RevocationList, splitLists } from './revocation-list.ts';

/** The DER-encoded certificates of a peer, beginning with its own. */
export type Chain = readonly Buffer[];

/** The serial numbers that have been revoked since earlier files, by issuer, or 'any' if more than that has changed. */
type Withdrawals = readonly { issuer: string; serials: ReadonlySet<string> }[] | 'any';

const CACHED_CHAINS_MAX = 1024;

export class Trust {
  readonly #authorities: readonly X509Certificate[];
  readonly #lists: readonly RevocationList[];
  /** The intermediate authorities that follow the node's own certificate. */
  readonly #intermediates: Chain;
  /** Many connections have the same chain, and verifying its signatures costs about as much as a handshake. */
  readonly #ends = new Map<string, number | undefined>();
  readonly #withdrawals = new WeakMap<Trust, Withdrawals>();

  constructor({ ca, cert, crl }: SecureContextOptions) {
    this.#authorities = parseCertificates(ca);
    this.#intermediates = parseCertificates(cert)
      .slice(1)
      .map(({ raw }) => raw);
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

  /**
   * Returns the certificates by which to judge a peer that OpenSSL has accepted under these files. Node.js completes the
   * `reported` chain from the node's authorities, which must not count once they are removed. Node.js 26.8 hides a
   * client's intermediates from a server, so the node's own stand in for them.
   */
  chainToJudge(reported: Chain): Chain {
    const chain = reported.filter((der, index) => index === 0 || !this.#isAuthority(der));
    if (this.trustedUntil(chain) !== undefined) return chain;
    return [...chain, ...this.#intermediates.filter((der) => !this.#isAuthority(der))];
  }

  #isAuthority(der: Buffer): boolean {
    return this.#authorities.some(({ raw }) => raw.equals(der));
  }

  /**
   * Judges a certificate whose chain is unknown, and which OpenSSL accepted under `earlier` at the time `acceptedAt`. Any
   * authority or list could belong to that chain, so the result is the first end among them. It is undefined if these
   * files withdraw something that could belong to the chain.
   */
  untracedUntil(certificate: Buffer, earlier: Trust, acceptedAt: number): number | undefined {
    const withdrawals = this.#withdrawals.get(earlier) ?? this.#findWithdrawals(earlier);
    this.#withdrawals.set(earlier, withdrawals);
    if (withdrawals === 'any') return undefined;
    const own = listingOf(certificate);
    if (withdrawals.some(({ issuer, serials }) => issuer !== own.issuer || serials.has(own.serial))) return undefined;
    const ends = [...this.#authorities.map(endOf), ...this.#lists.map(({ issuer }) => this.#listEnd(issuer))];
    return Math.min(endOf(new X509Certificate(certificate)), ...ends.filter((end) => end > acceptedAt));
  }

  #findWithdrawals(earlier: Trust): Withdrawals {
    if (earlier === this) return [];
    if (earlier.#authorities.some(({ raw }) => !this.#isAuthority(raw))) return 'any';
    if (this.#lists.length === 0) return [];
    // The first lists may not cover the chain, and a list that is gone or has ended no longer does.
    if (earlier.#lists.length === 0) return 'any';
    if (earlier.#lists.some(({ issuer, end }) => this.#listEnd(issuer) < Math.min(end, Date.now()))) return 'any';
    return this.#lists.flatMap(({ issuer, serials }) => {
      const before = earlier.#lists.filter((list) => list.issuer === issuer);
      // An issuer that had no list is not part of the chain, because OpenSSL demanded one.
      const added = [...serials].filter((serial) => !before.every((list) => list.serials.has(serial)));
      return added.length === 0 ? [] : [{ issuer, serials: new Set(added) }];
    });
  }

  /** Returns -Infinity if the issuer has no list. */
  #listEnd(issuer: string): number {
    return Math.max(...this.#lists.filter((list) => list.issuer === issuer).map(({ end }) => end));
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
    return this.#listEnd(issuer);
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
