/** Tracks the `client.access` file, which assigns roles to clients, and keeps the rules from its last valid version. */
import { isPipe } from '../api/pipes.ts';
import { type AccessEntry, readAccessFile } from '../config/index.ts';
import { FILES_CHECK_MS, versionOf } from '../transport/tls/certificates.ts';
import { Authorizer } from './auth.ts';

export class AccessFile {
  readonly path: string;
  access: Authorizer;
  entries: readonly AccessEntry[];
  /** Why the present file is not in use, or undefined if it is. */
  problem: string | undefined;
  readonly #cluster: string;
  /** The entries, if the file was a pipe. A pipe is not checked again, so it may be closed or deleted. */
  readonly piped: readonly AccessEntry[] | undefined;
  /** Receives the entries whenever they are read again. */
  onEntries: ((entries: readonly AccessEntry[]) => void) | undefined;
  #version: string;

  private constructor(
    path: string,
    cluster: string,
    version: string,
    entries: readonly AccessEntry[],
    wasPipe: boolean,
  ) {
    this.piped = wasPipe ? entries : undefined;
    this.path = path;
    this.#cluster = cluster;
    this.#version = version;
    this.entries = entries;
    this.access = new Authorizer(entries, cluster);
  }

  /** `piped` is the property of an earlier result, and takes the place of the file. */
  static async read(path: string, cluster: string, piped?: readonly AccessEntry[]): Promise<AccessFile> {
    if (piped !== undefined) return new AccessFile(path, cluster, '', piped, true);
    const [version, wasPipe] = [await versionOf(path), isPipe(path)];
    return new AccessFile(path, cluster, version, await readAccessFile(path), wasPipe);
  }

  /** Starts from the `entries` that a node has used so far. They stay in effect if the file is unusable. */
  static resume(path: string, cluster: string, entries: readonly AccessEntry[]): AccessFile {
    return new AccessFile(path, cluster, '', entries, false);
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
    if (this.piped !== undefined) return false;
    const version = await versionOf(this.path);
    if (version === this.#version && this.problem === undefined) return false;
    this.#version = version;
    try {
      if (isPipe(this.path)) throw new Error(`${this.path} has been replaced by a pipe. Write a regular file.`);
      const entries = await readAccessFile(this.path);
      this.access = new Authorizer(entries, this.#cluster);
      this.entries = entries;
      this.onEntries?.(entries);
      this.problem = undefined;
    } catch (error) {
      this.problem = String(error);
    }
    return this.problem === undefined;
  }
}
