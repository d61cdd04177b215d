/**
 * Closes a connection when its peer's certificate is no longer trusted, because something in its chain has expired, or
 * because the authorities or revocation lists have changed. Other connections stay open. Links, HTTP and Redis share
 * this rule.
 */
import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import type { DetailedPeerCertificate, SecureContextOptions, Server, TLSSocket } from 'node:tls';
import { engineCallback } from '../../base/engine-failure.ts';
import { ProcessWarnings } from '../../base/process-warnings.ts';
import { CHAIN_LENGTH_MAX } from './checks.ts';
import { type Chain, Trust } from './trust.ts';

/** Timers ignore a change of the system clock, so the time is compared at least this often. */
const CLOCK_CHECK_MS = 1000;
/** If OpenSSL has accepted a chain that `Trust` cannot retrace, the peer must authenticate again after this time. */
const UNTRACED_MS_MAX = 600_000;
const UNTRACED_WARNING =
  `The chain of a peer's certificate cannot be followed, so such connections are closed every ${UNTRACED_MS_MAX / 60_000} ` +
  'minutes to check it again. Add its intermediate authorities to tls.ca, or use another release of Node.js than 26.8.';

const warnings = new ProcessWarnings();

interface Certified {
  chain: Chain;
  /** Set if the chain could not be retraced under the files of its handshake. */
  untraced: { trust: Trust; acceptedAt: number } | undefined;
  end: number;
}

/**
 * Returns options under which a server resumes no TLS session. A resumed session would inherit the verdict of its first
 * handshake, and lacks the intermediate certificates that are needed to judge it again.
 */
export function withoutResumption(options: SecureContextOptions): SecureContextOptions {
  return { ...options, secureOptions: constants.SSL_OP_NO_TICKET };
}

export class CertifiedConnections {
  readonly #open = new Map<TLSSocket, Certified>();
  #trust: Trust;
  #nextEnd = Number.POSITIVE_INFINITY;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: SecureContextOptions) {
    this.#trust = new Trust(options);
  }

  /** Tracks the connections that `server` accepts. */
  follow(server: Server): void {
    const handshakes = new Map<string, (socket: TLSSocket) => void>();
    server.prependListener('connection', (socket: Socket) => {
      const [address, finish] = [addressOf(socket), this.beginHandshake()];
      handshakes.set(address, finish);
      socket.once('close', () => handshakes.get(address) === finish && handshakes.delete(address));
    });
    server.prependListener('secureConnection', (socket: TLSSocket) => {
      const finish = handshakes.get(addressOf(socket));
      // A socket that has already been reset has no address.
      if (finish === undefined) socket.destroy();
      else finish(socket);
    });
  }

  /**
   * Call this before a handshake, and the returned function after it. OpenSSL uses the files from the start of the
   * handshake, so the function destroys the socket if other files have withdrawn the trust since.
   */
  beginHandshake(): (socket: TLSSocket) => void {
    const trust = this.#trust;
    return (socket) => {
      if (!socket.authorized || socket.destroyed) return;
      const chain = trust.chainToJudge(chainOf(socket));
      const untraced = trust.trustedUntil(chain) === undefined ? { trust, acceptedAt: Date.now() } : undefined;
      if (untraced !== undefined) warnings.emit(UNTRACED_WARNING);
      const end = this.#judge({ chain, untraced });
      this.#open.set(socket, { chain, untraced, end });
      socket.once('close', () => this.#open.delete(socket));
      if (end < this.#nextEnd) this.#closeEnded();
    };
  }

  /** Judges all open connections by these authorities and lists. */
  renew(options: SecureContextOptions): void {
    this.#trust = new Trust(options);
    for (const entry of this.#open.values()) entry.end = this.#judge(entry);
    this.#closeEnded();
  }

  /** Returns the time at which the connection must be closed under the present files. */
  #judge({ chain, untraced }: Omit<Certified, 'end'>): number {
    const end = this.#trust.trustedUntil(chain);
    if (end !== undefined || untraced === undefined || chain.length === 0) return end ?? 0;
    const { trust, acceptedAt } = untraced;
    return Math.min(this.#trust.untracedUntil(chain[0], trust, acceptedAt) ?? 0, acceptedAt + UNTRACED_MS_MAX);
  }

  #closeEnded(): void {
    const now = Date.now();
    this.#nextEnd = Number.POSITIVE_INFINITY;
    for (const [socket, { end }] of this.#open) {
      if (end > now) this.#nextEnd = Math.min(this.#nextEnd, end);
      else socket.destroy();
    }
    this.#awaitNextEnd();
  }

  readonly #awaitNextEnd = engineCallback((): void => {
    clearTimeout(this.#timer);
    const leftMs = this.#nextEnd - Date.now();
    if (this.#open.size === 0) this.#nextEnd = Number.POSITIVE_INFINITY;
    else if (leftMs <= 0) this.#closeEnded();
    else this.#timer = setTimeout(this.#awaitNextEnd, Math.min(leftMs, CLOCK_CHECK_MS)).unref();
  });
}

/** The key is the same for a TCP socket and for the TLS socket that wraps it. */
const addressOf = (socket: Socket): string => `${socket.localAddress} ${socket.remoteAddress} ${socket.remotePort}`;

function chainOf(socket: TLSSocket): Chain {
  const chain: Buffer[] = [];
  let certificate: DetailedPeerCertificate | undefined = socket.getPeerCertificate(true);
  while (certificate?.raw !== undefined && chain.length < CHAIN_LENGTH_MAX) {
    chain.push(certificate.raw);
    certificate = certificate.issuerCertificate === certificate ? undefined : certificate.issuerCertificate;
  }
  return chain;
}
