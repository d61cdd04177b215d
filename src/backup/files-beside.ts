/** Finds and deletes the files that earlier backups to a path have left beside it. */
import { readdirSync, rmSync, type Stats, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';

interface FoundFile {
  file: string;
  stats: Stats;
}

/** Returns the files whose names are that of `path`, followed by a match of `ending`. */
export function filesBeside(path: string, ending: RegExp): FoundFile[] {
  const [folder, own] = [dirname(path), basename(path)];
  try {
    return readdirSync(folder)
      .filter((name) => name.startsWith(own) && ending.test(name.slice(own.length)))
      .map((name) => ({ file: join(folder, name), stats: statSync(join(folder, name)) }));
  } catch {
    // reason: a folder that cannot be listed may still take the backup, and opening the file reports any other problem.
    return [];
  }
}

export function removeFiles(files: readonly FoundFile[]): void {
  for (const { file } of files) {
    try {
      rmSync(file);
    } catch {
      // reason: another user's file must not prevent the backup.
    }
  }
}
