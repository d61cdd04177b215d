/**
 * Records how far the segment files of a WAL reach, so that a lost or shortened newest segment does not pass for the end
 * of the log (rule T18). The record is the name of an empty file beside the segments.
 *
 *   a segment is opened or has grown, durably ──▶ rename to <its end position, 16 hex digits>.extent ──▶ first write
 *
 * The rename needs no flush. If a power cut undoes it, or the log was continued without renames, the earlier name is
 * still a true lower bound. A copy of a running directory gets the name from the same listing as the segments. Only the
 * addon lowers the record, before it truncates a segment at a bad block.
 */
import { readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LogPosition } from '../../base/types.ts';
import { dataFileMode } from '../../platform/private-files.ts';

const NAME = /^[0-9a-f]{16}\.extent$/;

/** Returns the extent that the names in a WAL's directory record, or 0 if there is none. */
export function extentIn(names: readonly string[]): LogPosition {
  return Math.max(0, ...names.filter((name) => NAME.test(name)).map((name) => Number.parseInt(name, 16)));
}

export class ExtentFile {
  readonly #directory: string;
  #path: string | undefined;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Deletes the record of a WAL whose loss is known. Opening the next segment makes that durable. */
  clear(): void {
    for (const path of this.#find()) rmSync(path);
  }

  /** Records that the segment files durably reach `end`. It never throws. */
  raise(end: LogPosition): void {
    const path = join(this.#directory, `${end.toString(16).padStart(16, '0')}.extent`);
    try {
      // Copying one directory over another leaves several.
      const [before, ...surplus] = this.#path === undefined ? this.#find() : [this.#path];
      for (const other of surplus) rmSync(other);
      if (before === undefined) writeFileSync(path, '', { mode: dataFileMode(path) });
      else renameSync(before, path);
      this.#path = path;
    } catch {
      // reason: the earlier bound stays true, and the next segment tries again.
      this.#path = undefined;
    }
  }

  #find(): string[] {
    return readdirSync(this.#directory).flatMap((name) => (NAME.test(name) ? [join(this.#directory, name)] : []));
  }
}
