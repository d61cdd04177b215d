/**
 * A node's certificates. They are read at startup and again whenever a file changes, so rotation and revocation need no
 * restart. If the new files are invalid, the last valid ones stay in use.
 */
import { readFile, stat } from 'node:fs/promises';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { SynodError } from '../../base/errors.ts';
import type { TlsFiles } from './checks.ts';
import { checkForms, checkNode } from './checks.ts';

export class TlsCertificates {
  readonly clusterName: string;
  readonly #files: TlsFiles;
  #options: SecureContextOptions = {};
  #version = '';
  #refreshing: Promise<void> | undefined;

  private constructor(files: TlsFiles) {
    this.#files = files;
    this.clusterName = files.clusterName;
  }

  /** Rejects with ERR_SYNOD_TLS if a file cannot be read or the files do not match each other. */
  static async load(files: TlsFiles): Promise<TlsCertificates> {
    const material = new TlsCertificates(files);
    await material.reload();
    return material;
  }

  /** The TLS options for this node's servers and clients. They require TLS 1.3. */
  get options(): SecureContextOptions {
    return this.#options;
  }

  /** Reads the files again. If they are invalid, it rejects with ERR_SYNOD_TLS and keeps the previous certificates. */
  async reload(): Promise<void> {
    // Record the files' current state (inode, size and modification time) before validating them, so that invalid files
    // are not reloaded until one of them changes again.
    this.#version = await this.#fileVersion();
    const { ca, certificate, key, revoked, nodeId } = this.#files;
    const contents = { ca: await read(ca), certificate: await read(certificate), key: await read(key) };
    checkForms(this.#files, contents);
    const options: SecureContextOptions = {
      ca: contents.ca,
      cert: contents.certificate,
      key: contents.key,
      ...(revoked === '' ? {} : { crl: await read(revoked) }),
      minVersion: 'TLSv1.3',
      maxVersion: 'TLSv1.3',
    };
    try {
      createSecureContext(options);
    } catch (cause) {
      throw new SynodError(
        'ERR_SYNOD_TLS',
        `The certificate ${certificate}, its key ${key} and the authority ${ca} do not match: ` +
          `${String(cause)}. Check them, or create new ones with npx synod cert.`,
        { cause },
      );
    }
    if (nodeId !== undefined) checkNode(this.#files, contents, nodeId);
    this.#options = options;
  }

  /** Returns true if any file has changed since the last `reload`. */
  async hasChanged(): Promise<boolean> {
    return (await this.#fileVersion()) !== this.#version;
  }

  /** Reloads changed files, for a user that has no timer. It ignores invalid ones, about which the transport warns. */
  refresh(): Promise<void> {
    this.#refreshing ??= this.hasChanged()
      .then((hasChanged) => (hasChanged ? this.reload() : undefined))
      .catch(() => {})
      .finally(() => {
        this.#refreshing = undefined;
      });
    return this.#refreshing;
  }

  async #fileVersion(): Promise<string> {
    const { ca, certificate, key, revoked } = this.#files;
    const parts = await Promise.all([ca, certificate, key, revoked].map(versionOf));
    return parts.join('|');
  }
}

/** Returns a string that changes when the file is written or replaced, or when a symlink to it is retargeted. */
export async function versionOf(path: string): Promise<string> {
  if (path === '') return '';
  try {
    const { ino, size, mtimeMs } = await stat(path);
    return `${ino} ${size} ${mtimeMs}`;
  } catch {
    return 'absent';
  }
}

async function read(path: string): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (cause) {
    throw new SynodError('ERR_SYNOD_TLS', `The file ${path} cannot be read: ${String(cause)}. Check the tls options.`, {
      cause,
    });
  }
}
