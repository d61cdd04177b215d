/**
 * Reads the `client.access` file, which assigns roles to clients. It holds token digests and never a token, so it can
 * be stored with the other configuration.
 *
 *   billing: { role: write, token: 'sha256:6c2f…' }
 *   grafana: { role: read, certificate: grafana.example.org }
 */
import { SynodError } from '../base/errors.ts';
import { type PlainFile, readPlainFile } from './config-file.ts';

/** The client roles, from least to most privileged. Each role has all the rights of the roles listed before it. */
export const ROLES = ['read', 'write', 'operate'] as const;
export type Role = (typeof ROLES)[number];

/** A client and its role. A client is identified by either a token or a certificate. */
export interface AccessEntry {
  name: string;
  role: Role;
  /** The SHA-256 digest of the client's token, in hexadecimal. */
  token?: string;
  /** A DNS name in the client's certificate, in lower case. */
  certificate?: string;
}

const FIELDS = ['role', 'token', 'certificate'];
const DIGEST = /^sha256:([0-9a-f]{64})$/;
const DNS_NAME = /^[\w.*-]{1,253}$/;

/**
 * Reads the file that assigns roles to clients. Throws ERR_SYNOD_CONFIG with the file name and line number if it is
 * invalid.
 */
export async function readAccessFile(path: string): Promise<readonly AccessEntry[]> {
  return await readPlainFile(path, (file) => readEntries(path, file));
}

function readEntries(path: string, { content, sourceOf }: PlainFile): readonly AccessEntry[] {
  if (!isObject(content))
    throw fileError(path, 'expected a mapping from client names to roles, such as billing: { role: read, token: … }');
  const entries = Object.entries(content).map(([name, value]) =>
    readEntry(name, value, (problem, ...keys) => fileError(sourceOf([name, ...keys]), `${name}: ${problem}`)),
  );
  const proofs = new Set<string | undefined>();
  const twice = entries.findIndex(({ token, certificate }) => proofs.size === proofs.add(token ?? certificate).size);
  if (twice >= 0) {
    const { name } = entries[twice] as AccessEntry;
    throw fileError(sourceOf([name]), `${name}: an earlier entry has the same token or certificate`);
  }
  return entries;
}

/**
 * Creates the error for an invalid entry. The message must omit the invalid value, because a user may have pasted a
 * secret token in place of its digest.
 */
type MakeError = (problem: string, ...keys: string[]) => SynodError;

function readEntry(name: string, value: unknown, makeError: MakeError): AccessEntry {
  if (!isObject(value)) throw makeError('expected a role, and either a token or a certificate');
  const unknown = Object.keys(value).find((field) => !FIELDS.includes(field));
  if (unknown !== undefined)
    throw makeError(`${unknown.slice(0, 40)} is unknown; the fields are ${FIELDS.join(', ')}`, unknown);
  const [role, token, certificate] = FIELDS.map((field) => normalize(value[field]));
  if (!ROLES.includes(role as Role)) throw makeError(`role must be one of ${ROLES.join(', ')}`, 'role');
  if ((token === undefined) === (certificate === undefined))
    throw makeError('expected either a token or a certificate, but not both');
  if (token === undefined) {
    if (typeof certificate !== 'string' || !DNS_NAME.test(certificate))
      throw makeError("certificate must be a DNS name from the client's certificate", 'certificate');
    return { name, role: role as Role, certificate };
  }
  const digest = DIGEST.exec(String(token))?.[1];
  if (digest === undefined)
    throw makeError('token must be the digest that synod token prints, such as sha256:…', 'token');
  return { name, role: role as Role, token: digest };
}

/** Roles, digests and DNS names are all independent of letter case and of surrounding spaces. */
function normalize(value: unknown): unknown {
  return typeof value === 'string' ? value.trim().toLowerCase() : value;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function fileError(where: string, problem: string): SynodError {
  return new SynodError('ERR_SYNOD_CONFIG', `${where}: ${problem}`);
}
