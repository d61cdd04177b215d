/**
 * Counts the client requests that were denied access, by reason. Each denial is also logged, unless an identical denial
 * was logged in the last few seconds.
 */

import type { IncomingMessage } from 'node:http';
import { CLUSTER_HEADER } from '../api/cluster-identity.ts';
import { REFUSED_CERTIFICATE_HEADER } from '../api/net/refused-certificate.ts';
import type { Sample } from '../api/status/prometheus.ts';
import { SynodError } from '../base/errors.ts';
import { recurringWarnings } from '../base/warning-limit.ts';
import { HttpError } from './http-error.ts';

/**
 * Why a request was rejected.
 *
 *   nobody               neither a token nor a certificate was presented
 *   token, certificate   the credential is unknown or invalid
 *   role                 the client's role is insufficient
 *   host                 the request may come from a web page
 *   handshake            the TLS handshake failed, or a port without access rules got no valid certificate
 */
export type RefusalReason = (typeof REASONS)[number];
const REASONS = ['nobody', 'token', 'certificate', 'role', 'host', 'handshake'] as const;

export class AccessDenied extends HttpError {
  override readonly code = 'ERR_SYNOD_ACCESS';
  readonly reason: RefusalReason;

  constructor(status: 401 | 403, reason: RefusalReason, message: string) {
    super(status, message);
    this.reason = reason;
  }

  /** The additional headers of the HTTP response. */
  get headers(): Record<string, string> {
    return this.reason === 'certificate' ? { connection: 'close' } : {};
  }

  /** Returns the error for the body of the HTTP response. */
  reportTo(_request: IncomingMessage): AccessDenied | SynodError {
    return this;
  }
}

/** A certificate has failed verification. The connection ends, because only a new handshake can bring another verdict. */
export class CertificateRefused extends AccessDenied {
  constructor(reason: 'handshake' | 'certificate', message: string) {
    super(401, reason, message);
  }

  override get headers(): Record<string, string> {
    return { connection: 'close', [REFUSED_CERTIFICATE_HEADER]: 'true' };
  }

  /** Synod's clients know a failed handshake as ERR_SYNOD_UNREACHABLE. They then try another node. */
  override reportTo({ headers }: IncomingMessage): AccessDenied | SynodError {
    const isOwnClient = CLUSTER_HEADER in headers || 'upgrade' in headers;
    return isOwnClient && this.reason === 'handshake' ? new SynodError('ERR_SYNOD_UNREACHABLE', this.message) : this;
  }
}

export class AccessRejections {
  readonly #warn: (text: string) => void;
  /**
   * The number of denied requests per reason. Every reason is exported with 0 from the start, because Prometheus would
   * otherwise miss its first increase.
   */
  readonly #counts = new Map<RefusalReason, number>(REASONS.map((reason) => [reason, 0]));
  readonly #recent = recurringWarnings();

  constructor(warn: (text: string) => void) {
    this.#warn = warn;
  }

  /**
   * Counts and logs one denied request. `what` names the request for the log, such as its method and route. `what` must
   * not contain keys or other text chosen by the client.
   */
  add(reason: RefusalReason, address: string | undefined, what: string, why: string): void {
    this.#counts.set(reason, (this.#counts.get(reason) ?? 0) + 1);
    if (this.#recent.admits(`${reason} ${address} ${what}`))
      this.#warn(`client endpoint: rejected ${what} from ${address ?? 'a disconnected client'}: ${why}`);
  }

  samples(): Sample[] {
    return [...this.#counts].map(([reason, value]) => ({
      name: 'synod_endpoint_refusals_total',
      labels: { reason },
      value,
    }));
  }
}
