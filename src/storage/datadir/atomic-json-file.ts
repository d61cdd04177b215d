/**
 * A small JSON file that only this process writes. `write` is synchronous. `writeBehind` keeps the fsync off the
 * application thread, and replaces the file only if nothing newer was written in the meantime.
 */
import { open, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { DIRECTORY_FLUSH_FLAGS, renameOver } from '../../platform/os.ts';
import { dataFileMode } from '../../platform/private-files.ts';
import { syncHandle } from '../../platform/sync-path.ts';
import { formatChecked } from './checked-json.ts';
import { writeDurably } from './files.ts';

/** Produces the content from the descriptor of the new file. */
type ContentOf<T> = (file: number) => T;

export class AtomicJsonFile<T extends object> {
  readonly #path: string;
  #writes = 0;

  constructor(path: string) {
    this.#path = path;
  }

  write(content: T | ContentOf<T>): void {
    this.#writes += 1;
    writeDurably(dirname(this.#path), this.#path, content);
  }

  /**
   * Replaces the file asynchronously. Resolves with true once the content is durable, and with false if a newer write
   * superseded it or the directory lock was lost. `isOurs` reports whether this process still holds that lock.
   * `onNamed` is called after the new file has been renamed into place.
   */
  async writeBehind(contentOf: ContentOf<T>, isOurs: () => boolean, onNamed: (content: T) => void): Promise<boolean> {
    const writes = ++this.#writes;
    const beside = `${this.#path}.next`;
    try {
      const content = await writeBeside(beside, dataFileMode(this.#path), contentOf);
      if (writes !== this.#writes || !isOurs()) return false;
      renameOver(beside, this.#path);
      onNamed(content);
    } finally {
      await rm(beside, { force: true });
    }
    await flushDirectory(dirname(this.#path));
    return true;
  }
}

async function writeBeside<T extends object>(path: string, mode: number, contentOf: ContentOf<T>): Promise<T> {
  const file = await open(path, 'w', mode);
  try {
    const content = contentOf(file.fd);
    await file.writeFile(formatChecked(content));
    await syncHandle(file);
    return content;
  } finally {
    await file.close();
  }
}

async function flushDirectory(path: string): Promise<void> {
  const directory = await open(path, DIRECTORY_FLUSH_FLAGS);
  try {
    await syncHandle(directory);
  } finally {
    await directory.close();
  }
}
