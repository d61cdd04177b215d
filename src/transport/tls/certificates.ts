/**
 * A node's certificates. They are read at startup and again whenever a file changes, so rotation and revocation need no
 * restart. New files replace working ones only after a handshake of the node with itself. A pipe is read only once.
 *
 * The files form three parts: the lists, the authorities, and the certificate with its key. If they do not work
 * together, the new parts that do work are used, so that a failed renewal does not hold up a revocation. The others are
 * tried again at every check, because time or a change of permissions may cure them.
 */
import { readFile, stat } from 'node:fs/promises';
import { createSecureContext, type SecureContext, type SecureContextOptions } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import { isPipe } from '../../api/pipes.ts';
import type { CredentialStatus } from '../../api/status/credential-status.ts';
import { SynodError } from '../../base/errors.ts';
import { checkForms, checkNode, explainHandshakeError, type TlsContents, type TlsFiles } from './checks.ts';
import { splitLists } from './revocation-list.ts';
import { findHandshakeError } from './self-handshake.ts';
import { Trust } from './trust.ts';

/** The interval at which the TLS files and the access file are checked for changes. */
export const FILES_CHECK_MS = 2000;

const NAMES = ['revoked', 'ca', 'certificate', 'key'] as const;
type Name = (typeof NAMES)[number];
type Contents = Record<Name, Buffer>;

const OWN = ['certificate', 'key'] as const;
const START_ORDER = ['ca', ...OWN, 'revoked'] as const;
/** The sets of new files that are tried, in this order. Those that can withdraw access come first. */
const SELECTIONS: readonly (readonly Name[])[] = [
  NAMES,
  ['revoked', 'ca'],
  ['revoked', ...OWN],
  ['ca', ...OWN],
  ['revoked'],
  ['ca'],
  OWN,
];
/** These errors do not prevent a start, because a wrong clock may cause them, or a later file may cure them. */
const PASSING_ERRORS = /^(?:CERT|CRL)_(?:HAS_EXPIRED|NOT_YET_VALID|REVOKED)$/;

interface Loaded {
  contents: Contents;
  options: SecureContextOptions;
  context: SecureContext;
  /** OpenSSL's error in the handshake with these files. */
  failure: string | undefined;
}

export class TlsCertificates {
  readonly clusterName: string;
  readonly #files: TlsFiles;
  #loaded: Loaded;
  /** The contents that `adopt` is about to put into use. */
  #adopted: Contents | undefined;
  #version: string;
  #expiry: CredentialStatus['expiry'];
  /** The files whose present contents are not in use, and the reason. */
  #refused: { names: readonly Name[]; error: SynodError } | undefined;
  /** New contents that were refused before any handshake. Time cannot cure them, so they are not parsed again. */
  #malformed: { changed: Partial<Contents>; error: SynodError } | undefined;
  #readMs = Number.NEGATIVE_INFINITY;
  #lastCheck: Promise<void> = Promise.resolve();
  #refreshing: Promise<void> | undefined;
  readonly #watchers = new Set<() => void>();
  #timer: NodeJS.Timeout | undefined;

  private constructor(files: TlsFiles, loaded: Loaded, version: string) {
    this.#files = files;
    this.clusterName = files.clusterName;
    this.#loaded = loaded;
    this.#version = version;
    this.#use(loaded);
  }

  /** Rejects with ERR_SYNOD_TLS if there are no `working` contents, and a file is unreadable or does not match the others. */
  static async load({ working, ...given }: TlsFiles): Promise<TlsCertificates> {
    const files = { ...given, piped: given.piped ?? (await readPipes(given)) };
    if (working !== undefined) {
      const material = new TlsCertificates(files, await examine(files, buffersOf(working)), '');
      await material.#read();
      return material;
    }
    const version = await versionOfAll(files);
    const contents = {} as Contents;
    for (const name of START_ORDER) contents[name] = await readPart(files, name);
    const loaded = await examine(files, contents);
    const { failure } = loaded;
    if (failure !== undefined && files.nodeId !== undefined && files.isAlone !== true && !PASSING_ERRORS.test(failure))
      throw explainHandshakeError(files, failure).error;
    return new TlsCertificates(files, loaded, version);
  }

  /** Pass this to `load` for a further instance, also on another thread. It includes the contents in use. */
  get files(): TlsFiles & { working: Required<TlsContents> } {
    return { ...this.#files, working: this.#adopted ?? this.#loaded.contents };
  }

  /** Takes over the contents that another instance has put into use, because the files may not have them any more. */
  adopt(working: Required<TlsContents>): Promise<void> {
    const contents = buffersOf(working);
    this.#adopted = contents;
    return this.#enqueue(async () => {
      if (!isDeepStrictEqual(contents, this.#loaded.contents)) {
        this.#use(await examine(this.#files, contents));
        this.#malformed = undefined;
        await this.#read();
      }
      if (this.#adopted === contents) this.#adopted = undefined;
    });
  }

  /** The TLS options for this node's servers and clients. The object is replaced when other files come into use. */
  get options(): SecureContextOptions {
    return this.#loaded.options;
  }

  get status(): CredentialStatus {
    const failure = this.#relevantFailure;
    const paths = (this.#refused?.names ?? []).map((name) => this.#files[name]);
    // `expiry` already reports what has expired.
    if (failure !== undefined && !failure.endsWith('_HAS_EXPIRED'))
      paths.push(explainHandshakeError(this.#files, failure).path);
    return { expiry: this.#expiry, unusableFiles: [...new Set(paths)] };
  }

  /** Says for the log what is wrong with the files, or is undefined if they are in use and work. */
  get warning(): string | undefined {
    const { failure } = this.#loaded;
    if (this.#refused !== undefined)
      return `The new certificates cannot be used, so the previous ones stay in effect: ${this.#refused.error.message}`;
    if (failure === undefined) return undefined;
    const { message } = explainHandshakeError(this.#files, failure).error;
    if (this.#relevantFailure !== undefined) return message;
    return `${message} Until then, no other node can join, and clients with certificates may be refused.`;
  }

  /** The handshake's error, unless it is one that a node without other members can serve with. */
  get #relevantFailure(): string | undefined {
    const { failure = '' } = this.#loaded;
    return this.#files.isAlone === true && !PASSING_ERRORS.test(failure) ? undefined : this.#loaded.failure;
  }

  /** Checks the files regularly, and calls `onChecked` after every check, until the returned function is called. */
  watch(onChecked: () => void): () => void {
    this.#watchers.add(onChecked);
    this.#timer ??= setInterval(() => void this.refresh(), FILES_CHECK_MS).unref();
    return () => {
      this.#watchers.delete(onChecked);
      if (this.#watchers.size > 0) return;
      clearInterval(this.#timer);
      this.#timer = undefined;
    };
  }

  /** Reads the files again. Rejects with ERR_SYNOD_TLS if some cannot be used, and keeps their previous contents. */
  async reload(): Promise<void> {
    await this.#enqueue(() => this.#read());
    if (this.#refused !== undefined) throw this.#refused.error;
  }

  /** Reads the files again if they have changed or did not work. `status` and `warning` report the result. */
  refresh(): Promise<void> {
    this.#refreshing ??= this.#enqueue(async () => {
      const hasProblem = this.#refused !== undefined || this.#relevantFailure !== undefined;
      // Probes call this method many times a second.
      const isRetryDue = hasProblem && performance.now() - this.#readMs >= FILES_CHECK_MS / 2;
      if (isRetryDue || (await this.hasChanged())) await this.#read();
    }).finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  /** Returns true if any file has changed since it was last read. */
  async hasChanged(): Promise<boolean> {
    return (await versionOfAll(this.#files)) !== this.#version;
  }

  /** Checks run one at a time, so that older contents never replace newer ones. */
  #enqueue(check: () => Promise<void>): Promise<void> {
    const run = async (): Promise<void> => {
      await check();
      for (const onChecked of this.#watchers) onChecked();
    };
    this.#lastCheck = this.#lastCheck.then(run, run);
    return this.#lastCheck;
  }

  async #read(): Promise<void> {
    this.#readMs = performance.now();
    this.#version = await versionOfAll(this.#files);
    const changed: Partial<Contents> = {};
    const unreadable: Name[] = [];
    let error: SynodError | undefined;
    for (const name of NAMES) {
      try {
        const bytes = await readPart(this.#files, name);
        if (!bytes.equals(this.#loaded.contents[name])) changed[name] = bytes;
      } catch (cause) {
        unreadable.push(name);
        error ??= cause as SynodError;
      }
    }
    if (this.#loaded.failure !== undefined)
      this.#loaded.failure = await findHandshakeError(this.options, this.#loaded.context);
    const refusal = await this.#useWorking(changed);
    error ??= refusal;
    const isUnused = (name: Name): boolean => name in changed && changed[name] !== this.#loaded.contents[name];
    this.#refused = error && { error, names: [...unreadable, ...NAMES.filter(isUnused)] };
  }

  /** Uses as many of the changed files as work. Returns the error with all of them, if there is one. */
  async #useWorking(changed: Partial<Contents>): Promise<SynodError | undefined> {
    if (isDeepStrictEqual(changed, this.#malformed?.changed)) return this.#malformed?.error;
    const tried = new Set(['']);
    let isWellFormed = false;
    let firstError: SynodError | undefined;
    for (const selection of SELECTIONS) {
      const names = selection.filter((name) => name in changed);
      if (tried.has(names.join())) continue;
      tried.add(names.join());
      try {
        const contents = {
          ...this.#loaded.contents,
          ...Object.fromEntries(names.map((name) => [name, changed[name]])),
        };
        const next = await examine(this.#files, contents);
        isWellFormed = true;
        await this.#checkNoWorse(next, names);
        this.#use(next);
        break;
      } catch (error) {
        firstError ??= error as SynodError;
      }
    }
    this.#malformed = firstError === undefined || isWellFormed ? undefined : { changed, error: firstError };
    return firstError;
  }

  async #checkNoWorse({ failure }: Loaded, names: readonly Name[]): Promise<void> {
    if (failure === undefined) return;
    // A list counts even if it revokes this node, which would otherwise keep serving the clients that it also revokes.
    if (failure === 'CERT_REVOKED' && !names.includes('certificate')) return;
    if (failure !== (await findHandshakeError(this.options, this.#loaded.context)))
      throw explainHandshakeError(this.#files, failure).error;
  }

  #use(loaded: Loaded): void {
    this.#expiry = new Trust(loaded.options).earliestExpiry(loaded.options.cert);
    this.#loaded = loaded;
  }
}

/** Throws ERR_SYNOD_TLS if the contents are malformed or do not match. Otherwise it tries them in a handshake. */
async function examine(files: TlsFiles, contents: Contents): Promise<Loaded> {
  checkForms(files, contents);
  const options: SecureContextOptions = {
    ca: contents.ca,
    cert: contents.certificate,
    key: contents.key,
    ...(files.revoked === '' ? {} : { crl: splitLists(contents.revoked.toString('latin1')) }),
    minVersion: 'TLSv1.3',
    maxVersion: 'TLSv1.3',
  };
  let context: SecureContext;
  try {
    context = createSecureContext(options);
  } catch (cause) {
    throw new SynodError(
      'ERR_SYNOD_TLS',
      `The certificate ${files.certificate}, its key ${files.key} and the authority ${files.ca} do not match: ` +
        `${String(cause)}. Check them, or create new ones with npx synod cert.`,
      { cause },
    );
  }
  if (files.nodeId !== undefined) checkNode(files, contents, files.nodeId);
  return { contents, options, context, failure: await findHandshakeError(options, context) };
}

/** Buffers arrive from another thread as plain arrays. */
function buffersOf(contents: Required<TlsContents>): Contents {
  return Object.fromEntries(NAMES.map((name) => [name, Buffer.from(contents[name])])) as Contents;
}

async function versionOfAll(files: TlsFiles): Promise<string> {
  return (await Promise.all(NAMES.map((name) => (files.piped?.[name] ? '' : versionOf(files[name]))))).join('|');
}

/** Returns a string that changes with the file's contents, owner or mode, and when a symlink to it is retargeted. */
export async function versionOf(path: string): Promise<string> {
  if (path === '') return '';
  try {
    const { ino, size, mtimeMs, ctimeMs } = await stat(path);
    return `${ino} ${size} ${mtimeMs} ${ctimeMs}`;
  } catch {
    return 'absent';
  }
}

async function readPipes(files: TlsFiles): Promise<Partial<Contents>> {
  const piped: Partial<Contents> = {};
  for (const name of START_ORDER) if (isPipe(files[name])) piped[name] = await read(files[name]);
  return piped;
}

async function readPart(files: TlsFiles, name: Name): Promise<Buffer> {
  const piped = files.piped?.[name];
  if (piped !== undefined) return Buffer.from(piped);
  if (!isPipe(files[name])) return await read(files[name]);
  throw new SynodError('ERR_SYNOD_TLS', `The file ${files[name]} has been replaced by a pipe. Write a regular file.`);
}

async function read(path: string): Promise<Buffer> {
  try {
    return path === '' ? Buffer.alloc(0) : await readFile(path);
  } catch (cause) {
    const message = `The file ${path} cannot be read: ${String(cause)}. Check the path and its permissions.`;
    throw new SynodError('ERR_SYNOD_TLS', message, { cause });
  }
}
