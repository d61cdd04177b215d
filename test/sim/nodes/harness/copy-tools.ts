/** Copies a simulated data directory as `cp -a` and `rsync` do, and looks into the result. */
import { crc32cWords } from '../../../../src/base/crc32c.ts';
import { LOG_BLOCK_BYTES } from '../../../../src/base/limits.ts';
import { SUBMISSION_CRC_WORD, SUBMISSION_MAGIC, SUBMISSION_START_WORD } from '../../../../src/storage/wal/format.ts';
import { contentsOf, filesBelow } from '../episodes/file-mishaps.ts';
import { type Disk, SimFile } from '../system/disk.ts';
import { DIRECTORY } from './host.ts';

/** The files of a directory, by their paths. */
export type Files = Map<string, SimFile>;

export function readFiles(disk: Disk): Files {
  return new Map(filesBelow(disk, DIRECTORY).map((path) => [path, disk.copy(disk.get(path), false) as SimFile]));
}

/** Replaces the data directory with new files. */
export function writeFiles(disk: Disk, files: Files): void {
  disk.put(DIRECTORY, undefined);
  for (const [path, file] of files) {
    for (let end = DIRECTORY.length; end > 0; end = path.indexOf('/', end + 1))
      if (disk.find(path.slice(0, end)) === undefined) disk.put(path.slice(0, end), new Map());
    disk.put(path, disk.copy(file, false));
  }
}

/** `deletes` is rsync's `--delete`. The target keeps its own version of the file `skipped`, if it has one. */
export function copyOver(source: Files, target: Files, deletes: boolean, skipped?: string): Files {
  const kept = [...target].filter(([path]) => !deletes || source.has(path));
  return new Map([...kept, ...[...source].filter(([path]) => path !== skipped)]);
}

/** Returns a test for whether a segment or snapshot contains a text. */
export function searchData(files: Files): (text: string) => boolean {
  const data = [...files].filter(([path]) => /\.(seg|snap|snapshot)$/.test(path)).map(([, file]) => contentsOf(file));
  return (text) => data.some((bytes) => bytes.includes(text));
}

/** Makes the files look as if release 0.10 had written them: no write records a start, and snapshots end in `.snap`. */
export function asOfRelease10(files: Files): Files {
  for (const [path, file] of files) {
    if (!path.endsWith('.seg') || !(file instanceof SimFile)) continue;
    const bytes = contentsOf(file);
    for (let at = LOG_BLOCK_BYTES; at < bytes.length; at += LOG_BLOCK_BYTES) {
      if (bytes.readInt32LE(at) !== SUBMISSION_MAGIC) continue;
      const header = new Int32Array(Uint8Array.from(bytes.subarray(at, at + 4 * (SUBMISSION_CRC_WORD + 1))).buffer);
      header[SUBMISSION_START_WORD] = 0;
      header[SUBMISSION_CRC_WORD] = crc32cWords(header, 0, SUBMISSION_CRC_WORD, 0);
      file.write(new Uint8Array(header.buffer), at, true);
    }
  }
  return new Map([...files].map(([path, file]) => [path.replace(/\.snapshot$/, '.snap'), file]));
}
