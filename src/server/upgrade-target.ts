/** What the HTTP server knows about the server of the pipelined protocol. */
import type { IncomingMessage } from 'node:http';
import type { Sample } from '../api/status/prometheus.ts';
import type { Authorizer } from './auth.ts';
import type { AccessRejections } from './rejections.ts';

/** The server that takes over a connection after an HTTP Upgrade request. The HTTP server closes it along with itself. */
export interface UpgradeTarget {
  /** Counts the rejections of both servers. */
  readonly rejections: AccessRejections;
  /**
   * Answers the request with 101 and takes its socket, or answers with an error and closes it.
   *
   * @param check Throws AccessDenied if the endpoint refuses the request's host name or certificate.
   * @returns The HTTP status.
   */
  accept(request: IncomingMessage, head: Buffer, check: () => void): number;
  renewAccess(access: Authorizer): void;
  samples(): Sample[];
  close(withinMs: number): Promise<void>;
}
