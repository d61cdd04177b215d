/**
 * The demo's directory. The default, `./.synod-demo`, contains a marker file and is removed at start and at exit. A
 * directory that the user names is never removed.
 *
 *   .synod-demo/demo.json     the marker, with the id of the process that uses the directory
 *   .synod-demo/cluster/      the cluster's data directory
 */
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DirectoryError } from '../args/flags.ts';

export const DEMO_DIRECTORY = '.synod-demo';
const MARK = 'demo.json';

export class ScratchDirectory {
  /** The cluster's data directory. */
  readonly path: string;
  /** The demo's own directory, which is removed at exit, or undefined if the user named one. */
  readonly #own: string | undefined;

  private constructor(path: string, own: string | undefined) {
    this.path = path;
    this.#own = own;
  }

  /**
   * Returns the directory that the user named, or else creates the default one after removing any leftover from an
   * earlier demo. Throws DirectoryError if the default directory was not created by the demo, is in use, or cannot be
   * created.
   */
  static async prepare(named: string | undefined, parent = process.cwd()): Promise<ScratchDirectory> {
    if (named !== undefined) return new ScratchDirectory(named, undefined);
    const own = join(parent, DEMO_DIRECTORY);
    if (existsSync(own)) await removeLeftover(own);
    try {
      await mkdir(own);
      await writeFile(join(own, MARK), JSON.stringify({ pid: process.pid }));
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      throw new DirectoryError(`cannot create ${own} (${code}); run the command from another directory`);
    }
    return new ScratchDirectory(join(own, 'cluster'), own);
  }

  get isKept(): boolean {
    return this.#own === undefined;
  }

  async remove(): Promise<void> {
    if (this.#own !== undefined) await rm(this.#own, { recursive: true, force: true });
  }
}

async function removeLeftover(own: string): Promise<void> {
  const pid = await readMark(own);
  if (pid === undefined) {
    throw new DirectoryError(`${own} was not created by the demo; move it, or run the command from another directory`);
  }
  if (pid !== process.pid && isAlive(pid)) {
    throw new DirectoryError(
      `${own} is in use by process ${pid}; wait for it to exit, or run the command from another directory`,
    );
  }
  await rm(own, { recursive: true, force: true });
}

async function readMark(own: string): Promise<number | undefined> {
  try {
    const { pid } = JSON.parse(await readFile(join(own, MARK), 'utf8')) as { pid: unknown };
    return Number.isSafeInteger(pid) && (pid as number) > 0 ? (pid as number) : undefined;
  } catch {
    return undefined;
  }
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}
