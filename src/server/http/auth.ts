/**
 * Who may do what at the client endpoint: a request proves by its token, or its connection's certificate, to come from somebody in the file of
 * `client.access`.
 *
 *   request ─▶ digest of the token, or DNS names of the certificate ─▶ entry ─▶ its role ≥ the path's ?
 */
import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { type AccessEntry, ROLES, type Role } from '../../config/index.ts';
import { dnsNamesOf, nodeName } from '../../transport/tls/identity.ts';
import { AccessDenied } from './rejections.ts';

/** What a path takes; 'anybody' needs no proof. */
export type RequiredRole = Role | 'anybody';

export class Authorizer {
  readonly #cluster: string;
  readonly #tokens: ReadonlyMap<string, AccessEntry>;
  readonly #certificates: ReadonlyMap<string, AccessEntry>;
  /** A connection proves itself once. */
  readonly #names = new WeakMap<Socket, readonly string[]>();

  /** `cluster`: as in the certificates of its nodes. */
  constructor(entries: readonly AccessEntry[], cluster: string) {
    const by = (proof: 'token' | 'certificate') =>
      new Map(entries.flatMap((entry) => (entry[proof] === undefined ? [] : [[entry[proof], entry] as const])));
    this.#cluster = cluster;
    this.#tokens = by('token');
    this.#certificates = by('certificate');
  }

  /** Throws a Refusal unless whoever sent the request may do what needs this role. */
  admit(request: IncomingMessage, needed: RequiredRole): void {
    if (needed === 'anybody') return;
    const { name, role } = this.#senderOf(request);
    if (ROLES.indexOf(role) >= ROLES.indexOf(needed)) return;
    throw new AccessDenied(403, 'role', `${name} has the role ${role}, and this takes ${needed}`);
  }

  #senderOf({ headers, socket }: IncomingMessage): Pick<AccessEntry, 'name' | 'role'> {
    const { authorization } = headers;
    if (authorization !== undefined) {
      const token = /^Bearer +(\S+) *$/i.exec(authorization)?.[1];
      const entry = token === undefined ? undefined : this.#tokens.get(digestOf(token));
      if (entry !== undefined) return entry;
      throw new AccessDenied(401, 'token', 'the token is not one of those that are known here');
    }
    const names = this.#names.get(socket) ?? namesOf(socket);
    this.#names.set(socket, names);
    const known = names.map((name) => this.#certificates.get(name)).find((entry) => entry !== undefined);
    if (known !== undefined) return known;
    const node = names.find((name) => this.#isNode(name));
    // Whoever has the key of a node can do more than any client.
    if (node !== undefined) return { name: node, role: 'operate' };
    if (names.length > 0) throw new AccessDenied(401, 'certificate', `nobody here is known as ${names.join(', ')}`);
    throw new AccessDenied(401, 'nobody', 'give a token, or a certificate');
  }

  #isNode(name: string): boolean {
    const id = /^synod-node-(\d{1,7})/.exec(name)?.[1];
    return id !== undefined && name === nodeName(Number(id), this.#cluster).toLowerCase();
  }
}

/** Tokens are random and long: one round of hashing hides them. */
export function digestOf(token: string): string {
  return createHash('sha256').update(token).digest('hex');
}

/** A connection that goes on with an earlier one counts as authorized without any certificate: the names decide. */
function namesOf(socket: Socket): readonly string[] {
  const { authorized, getPeerCertificate } = socket as Partial<TLSSocket>;
  if (authorized !== true || getPeerCertificate === undefined) return [];
  return dnsNamesOf((socket as TLSSocket).getPeerCertificate().subjectaltname);
}
