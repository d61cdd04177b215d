/** Tracks the `client.access` file, which assigns roles to clients, and keeps the rules from its last valid version. */
import { isPipe } from '../api/pipes.ts';
import { readAccessFile } from '../config/index.ts';
import { FILES_CHECK_MS, versionOf } from '../transport/tls/certificates.ts';
import { Authorizer } from './auth.ts';

export class AccessFile {
  readonly path: string;
  access: Authorizer;
  /** Why the present file is not in use, or undefined if it is. */
  problem: string | undefined;
  readonly #cluster: string;
  /** A pipe is not checked again, so it may be closed or deleted. */
  readonly wasPipe: boolean;
  #version: string;

  private constructor(path: string, cluster: string, version: string, access: Authorizer, wasPipe: boolean) {
    this.wasPipe = wasPipe;
    this.path = path;
    this.#cluster = cluster;
    this.#version = version;
    this.access = access;
  }

  static async read(path: string, cluster: string): Promise<AccessFile> {
    const [version, wasPipe] = [await versionOf(path), isPipe(path)];
    return new AccessFile(path, cluster, version, new Authorizer(await readAccessFile(path), cluster), wasPipe);
  }

  /** Checks the file regularly, until the returned function is called. It warns once of each problem. */
  watch(onRenewed: (access: Authorizer) => void, warn: (text: string) => void): () => void {
    const check = async (): Promise<void> => {
      const before = this.problem;
      if (await this.refresh()) onRenewed(this.access);
      if (this.problem !== undefined && this.problem !== before)
        warn(`client endpoint: keeping the previous access rules: ${this.problem}`);
    };
    const timer = setInterval(() => void check(), FILES_CHECK_MS).unref();
    return () => clearInterval(timer);
  }

  /** Reads the file again if it has changed or could not be used. Returns true if that has replaced `access`. */
  async refresh(): Promise<boolean> {
    if (this.wasPipe) return false;
    const version = await versionOf(this.path);
    if (version === this.#version && this.problem === undefined) return false;
    this.#version = version;
    try {
      if (isPipe(this.path)) throw new Error(`${this.path} has been replaced by a pipe. Write a regular file.`);
      this.access = new Authorizer(await readAccessFile(this.path), this.#cluster);
      this.problem = undefined;
    } catch (error) {
      this.problem = String(error);
    }
    return this.problem === undefined;
  }
}
