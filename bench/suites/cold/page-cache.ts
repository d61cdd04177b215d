/** Removes files from the kernel's page cache, which would otherwise answer every cold read on a large host. */
import { execFile } from 'node:child_process';
import { readdirSync, readlinkSync } from 'node:fs';
import { promisify } from 'node:util';
import { COLD_FOLDER } from '../../../src/platform/scratch-file.ts';

/** Writes the files' dirty pages, and then drops all their pages. It needs GNU dd, and no privileges. */
export async function uncache(paths: readonly string[]): Promise<void> {
  const flags = ['oflag=nocache', 'conv=notrunc,nocreat,fdatasync', 'count=0'];
  for (const path of paths) await promisify(execFile)('dd', [`of=${path}`, ...flags]);
}

/** Returns the paths under which other processes reach this one's scratch files, which have no names. */
export function scratchPaths(): string[] {
  const folder = `/proc/${process.pid}/fd`;
  return readdirSync(folder)
    .map((descriptor) => `${folder}/${descriptor}`)
    .filter((path) => {
      try {
        return readlinkSync(path).match(/\/(\w+)\/\d+ \(deleted\)$/)?.[1] === COLD_FOLDER;
      } catch {
        // The descriptor has been closed meanwhile, as that of the listing always is.
        return false;
      }
    });
}
