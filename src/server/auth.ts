/**
 * Access control for HTTP requests and RESP connections. A client proves its identity with a token or with the
 * certificate of its connection, and the `client.access` file assigns it a role.
 *
 *   digest of the token, or DNS names of the certificate ─▶ entry ─▶ is its role at least the required one?
 */
import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { type AccessEntry, ROLES, type Role } from '../config/index.ts';
import { dnsNamesOf, nodeName } from '../transport/tls/identity.ts';
import { describeRefusedCertificate } from './certified-sockets.ts';
import { AccessDenied, CertificateRefused } from './rejections.ts';

/** The role that a client needs in order to use a route. 'anybody' means that the route needs no credentials. */
export type RequiredRole = Role | 'anybody';

export type Identity = Pick<AccessEntry, 'name' | 'role'>;

export class Authorizer {
  readonly #cluster: string;
  readonly #tokens: ReadonlyMap<string, AccessEntry>;
  readonly #certificates: ReadonlyMap<string, AccessEntry>;
  /** Caches the DNS names in each connection's client certificate, so that the certificate is parsed only once. */
  readonly #names = new WeakMap<Socket, readonly string[]>();

  /** `cluster` is the cluster's name as it appears in the certificates of its nodes. */
  constructor(entries: readonly AccessEntry[], cluster: string) {
    const by = (proof: 'token' | 'certificate') =>
      new Map(entries.flatMap((entry) => (entry[proof] === undefined ? [] : [[entry[proof], entry] as const])));
    this.#cluster = cluster;
    this.#tokens = by('token');
    this.#certificates = by('certificate');
  }

  /** @throws {AccessDenied} Unless the sender of the request has the role `needed` or a higher one. */
  admit(request: IncomingMessage, needed: RequiredRole): void {
    if (needed !== 'anybody') requireRole(this.identify(request.socket, bearerTokenOf(request)), needed);
  }

  /**
   * Identifies a client by its token or, if it has none, by its certificate.
   *
   * @throws {AccessDenied} If the credentials are missing or unknown.
   */
  identify(socket: Socket, token: string | undefined): Identity {
    if (token !== undefined) {
      const entry = token === '' ? undefined : this.#tokens.get(digestOf(token));
      if (entry !== undefined) return entry;
      throw new AccessDenied(401, 'token', "The token is not in the node's client.access file.");
    }
    const names = this.#names.get(socket) ?? namesOf(socket);
    this.#names.set(socket, names);
    const known = names.map((name) => this.#certificates.get(name)).find((entry) => entry !== undefined);
    if (known !== undefined) return known;
    const node = names.find((name) => this.#isNode(name));
    // A client with the certificate of a cluster node gets the highest role. Its private key already lets it act as
    // that node, which is more than any client role allows.
    if (node !== undefined) return { name: node, role: 'operate' };
    if (names.length > 0)
      throw new AccessDenied(401, 'certificate', `The certificate of ${names.join(', ')} is not in client.access.`);
    const refusal = describeRefusedCertificate(socket);
    if (refusal !== undefined) throw new CertificateRefused('certificate', refusal);
    throw new AccessDenied(
      401,
      'nobody',
      'Authentication required. Send a bearer token (the token option, --token-file or SYNOD_TOKEN) or a certificate.',
    );
  }

  #isNode(name: string): boolean {
    const id = /^synod-node-(\d{1,7})/.exec(name)?.[1];
    return id !== undefined && name === nodeName(Number(id), this.#cluster).toLowerCase();
  }
}

/** @throws {AccessDenied} Unless the client has the role `needed` or a higher one. */
export function requireRole({ name, role }: Identity, needed: Role): void {
  if (ROLES.indexOf(role) >= ROLES.indexOf(needed)) return;
  throw new AccessDenied(
    403,
    'role',
    `The client "${name}" has the role ${role}, but this requires the role ${needed}.`,
  );
}

/**
 * Returns the request's bearer token. The result is undefined if there is no Authorization header, and '' if that
 * header holds no bearer token.
 */
export function bearerTokenOf({ headers: { authorization } }: IncomingMessage): string | undefined {
  return authorization === undefined ? undefined : (/^Bearer +(\S+) *$/i.exec(authorization)?.[1] ?? '');
}

/** Returns the SHA-256 digest of a token. Tokens are long and random, so they need no slow password hash. */
export function digestOf(token: string): string {
  return createHash('sha256').update(token).digest('hex');
}

/** Returns the DNS names in the client's verified certificate, or an empty list. */
function namesOf(socket: Socket): readonly string[] {
  const { authorized, getPeerCertificate } = socket as Partial<TLSSocket>;
  if (authorized !== true || getPeerCertificate === undefined) return [];
  return dnsNamesOf((socket as TLSSocket).getPeerCertificate()?.subjectaltname);
}
