/** Loads a client's TLS settings, and turns TLS failures into errors that name the setting to fix. */
import { readFileSync } from 'node:fs';
import { Agent, type AgentOptions } from 'node:https';
import { resolve } from 'node:path';
import type { Duplex } from 'node:stream';
import { checkServerIdentity, createSecureContext, type PeerCertificate, type SecureContext } from 'node:tls';
import { isPipe } from '../api/pipes.ts';
import { SynodError } from '../base/errors.ts';
import { HandshakeError } from './node-pool.ts';

/**
 * A client's TLS settings. Each value is either the path of a PEM file or the PEM content itself. Regular files are read
 * again for each new connection, so a renewal needs no restart. A pipe is read once.
 */
export interface ClientTls {
  /** The authority that signed the nodes' certificates. Default: the authorities that Node.js trusts. */
  ca?: string | Uint8Array | undefined;
  /** The client's certificate, for nodes that require one. It needs `key`. */
  cert?: string | Uint8Array | undefined;
  /** The private key of `cert`. */
  key?: string | Uint8Array | undefined;
}

const NAMES = ['ca', 'cert', 'key'] as const;

/** Throws if settings for TLS are given with an address that would not use them. */
export function checkTlsUrls(tls: ClientTls, urls: readonly URL[]): void {
  const plain = urls.find(({ protocol }) => protocol === 'http:');
  if (plain === undefined || NAMES.every((name) => tls?.[name] === undefined)) return;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `tls (--tls-ca, --tls-cert, --tls-key) is set, but ${plain.origin} would be reached without encryption. Write https://${plain.host}, or remove the TLS settings.`,
  );
}

/** A client's certificates, as its files hold them now. Error messages never include a value that could be a key. */
export class ClientCertificates {
  readonly #tls: ClientTls;
  #contents: (Buffer | undefined)[];
  #context: SecureContext;

  /** @throws {SynodError} `ERR_SYNOD_CONFIG` if the files cannot be read or do not match. */
  constructor(given: ClientTls) {
    const tls = readPipes(given);
    if ((tls.cert === undefined) !== (tls.key === undefined))
      throw new SynodError('ERR_SYNOD_CONFIG', 'tls.cert and tls.key (--tls-cert, --tls-key) must be given together.');
    this.#contents = readAll(tls);
    this.#context = makeContext(this.#contents);
    // The process may change its working directory later.
    this.#tls = Object.fromEntries(NAMES.map((name) => [name, isPath(tls[name]) ? resolve(tls[name]) : tls[name]]));
  }

  /** Returns an agent that reads the files for each connection. It resumes no session, which would keep an old identity. */
  makeAgent(options: AgentOptions): Agent {
    const identity = this.#tls.ca === undefined ? {} : { checkServerIdentity: checkNodeName };
    const agent = new Agent({ ...options, ...identity, maxCachedSessions: 0 }) as Agent & Connecting;
    const connect = agent.createConnection.bind(agent);
    agent.createConnection = (target: object) => connect({ ...target, secureContext: this.#refresh() });
    return agent;
  }

  #refresh(): SecureContext {
    try {
      const contents = NAMES.map((name, at) => readRenewed(name, this.#tls[name]) ?? this.#contents[at]);
      if (contents.some((bytes, at) => bytes?.equals(this.#contents[at] as Buffer) === false))
        this.#context = makeContext(contents);
      this.#contents = contents;
    } catch {
      // reason: a renewal may have replaced only one of the files so far, and the previous ones may still be valid.
    }
    return this.#context;
  }
}

interface Connecting {
  createConnection(options: object): Duplex;
}

function readAll(tls: ClientTls): (Buffer | undefined)[] {
  return NAMES.map((name) => readPem(name, tls[name]));
}

/** Replaces the path of each pipe with its contents, so that the settings can be used more than once. */
export function readPipes(tls: ClientTls): ClientTls {
  const contentsIfPipe = (name: string, value: ClientTls['ca']): ClientTls['ca'] =>
    isPath(value) && isPipe(value) ? readPem(name, value) : value;
  const given = NAMES.filter((name) => tls[name] !== undefined);
  return Object.fromEntries(given.map((name) => [name, contentsIfPipe(name, tls[name])]));
}

/** Returns undefined for a file without a complete PEM block. OpenSSL would accept an empty `ca`, and trust no node. */
function readRenewed(name: string, value: ClientTls['ca']): Buffer | undefined {
  const bytes = isPath(value) && !isPipe(value) ? readPem(name, value) : undefined;
  return bytes?.includes('-----END') ? bytes : undefined;
}

function makeContext([ca, cert, key]: readonly (Buffer | undefined)[]): SecureContext {
  try {
    return createSecureContext({ ca, cert, key });
  } catch (cause) {
    const message = `tls.cert and tls.key are not a PEM certificate and its key (${(cause as NodeJS.ErrnoException).code}).`;
    throw new SynodError('ERR_SYNOD_CONFIG', message, { cause });
  }
}

/**
 * Verifies the server's identity. A Synod node's certificate carries a name such as `synod-node-1` instead of its
 * address, so any such name is accepted. Other certificates must match the host name as usual.
 */
function checkNodeName(host: string, certificate: PeerCertificate): Error | undefined {
  const isNode = /(^|, )DNS:synod-node-\d+(\.|,|$)/i.test(certificate.subjectaltname ?? '');
  return isNode ? undefined : checkServerIdentity(host, certificate);
}

const isPath = (value: ClientTls['ca']): value is string => typeof value === 'string' && !value.includes('-----BEGIN');

function readPem(name: string, value: ClientTls['ca']): Buffer | undefined {
  if (value === undefined) return undefined;
  if (value instanceof Uint8Array || String(value).includes('-----BEGIN')) return Buffer.from(value);
  try {
    return readFileSync(value);
  } catch (error) {
    const shown = name !== 'key' || /\.\w{1,5}$/.test(value) ? String(value).slice(0, 200) : 'the file';
    const problem = `${shown} cannot be read (${(error as NodeJS.ErrnoException).code})`;
    throw new SynodError('ERR_SYNOD_CONFIG', `tls.${name}: ${problem}. Check the path and its permissions.`);
  }
}

/**
 * True if the error code is a TLS alert, which means that the server rejected the handshake. With TLS 1.3, the alert
 * arrives after the client already considers the handshake complete.
 */
export function isAlert(code: string | undefined): boolean {
  return code?.startsWith('ERR_SSL') === true && code.includes('_ALERT_');
}

/** Converts a failed TLS handshake into an error with advice. Returns undefined for any other error. */
export function handshakeFailure({ origin }: URL, { code = '' }: NodeJS.ErrnoException): HandshakeError | undefined {
  const failed = (advice: string) => new HandshakeError(`The TLS handshake with ${origin} failed (${code}). ${advice}`);
  if (isAlert(code)) return failed('The node requires a valid client certificate: check tls.cert (--tls-cert).');
  if (code === 'EPROTO' || code.startsWith('ERR_SSL')) return failed('If the port does not use TLS, write http://.');
  if (code === 'CERT_HAS_EXPIRED')
    return failed("Renew the node's certificate or its authority, or correct the clock.");
  if (/CERT|SIGNATURE/.test(code)) return failed('Its certificate is not trusted: check tls.ca (--tls-ca).');
  return undefined;
}
