/** Writes a backup to a stream, or to a file that gets its final name only once it is complete and durable. */
import { lstatSync, readlinkSync, realpathSync, statSync } from 'node:fs';
import { type FileHandle, open, rm } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import type { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { inspect } from 'node:util';
import { SynodError } from '../base/errors.ts';
import { renameOver } from '../platform/os.ts';
import { dataFileMode } from '../platform/private-files.ts';
import { syncDirectory, syncHandle } from '../platform/sync-path.ts';
import { mintId, unwritable } from '../storage/datadir/files.ts';
import { filesBeside, removeFiles } from './files-beside.ts';
import { cutShort, endOf, LINE_BYTES_MAX } from './format.ts';
import { keepReplaced } from './replaced-file.ts';

/** An unfinished file that has not been written for this long was left by a process that ended. */
const ABANDONED_MS = 600_000;

/**
 * Writes `parts` to a path or a stream, and leaves the stream open. Resolves with the number of bytes written. Rejects
 * with ERR_SYNOD_BACKUP if the backup's last line is missing. A file that the backup does not supersede is kept, which
 * `warn` reports.
 */
export async function writeBackup(
  parts: AsyncIterable<Uint8Array>,
  target: string | Writable,
  warn?: (text: string) => void,
): Promise<number> {
  if (!isTarget(target))
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `Invalid target for a backup: expected a path or a stream, got ${inspect(target, { depth: -1 })}.`,
    );
  let bytes = 0;
  async function* whole(): AsyncGenerator<Uint8Array> {
    let tail: Uint8Array = new Uint8Array(0);
    for await (const part of parts) {
      bytes += part.length;
      tail = Buffer.concat([tail, part.subarray(-LINE_BYTES_MAX)]).subarray(-LINE_BYTES_MAX);
      yield part;
    }
    if (endOf(tail, bytes) === undefined) throw cutShort('The backup');
  }
  if (typeof target === 'string') await writeFile(whole(), findFile(resolve(target)), warn);
  else await pipeline(whole, target, { end: false }).catch(refuseUnread);
  return bytes;
}

/** True for a path, and for the kinds of destination that `pipeline` writes to. */
function isTarget(target: unknown): boolean {
  if (typeof target === 'string') return target !== '' && !target.includes('\0');
  return typeof target === 'function' || ['write', 'getWriter', 'writable'].some((name) => name in Object(target));
}

/**
 * Returns the path of the file that `path` leads to, which need not exist. Renaming a backup over a link, a pipe or a
 * device would replace it.
 */
function findFile(path: string): string {
  try {
    if (statSync(path, { throwIfNoEntry: false })?.isFile() === false)
      throw new SynodError(
        'ERR_SYNOD_DIRECTORY',
        `${path} is not a regular file. Name a file, or write the backup to a stream (synod backup -).`,
      );
    let file = path;
    // `statSync` has thrown if the links form a loop.
    while (lstatSync(file, { throwIfNoEntry: false })?.isSymbolicLink() === true)
      file = resolve(realpathSync(dirname(file)), readlinkSync(file));
    return file;
  } catch (error) {
    throw describeFailure(path, error);
  }
}

function describeFailure(path: string, cause: unknown): SynodError {
  if (cause instanceof SynodError) return cause;
  if ((cause as NodeJS.ErrnoException).code !== 'ENAMETOOLONG') return unwritable(path, cause);
  return new SynodError('ERR_SYNOD_DIRECTORY', `${path}: the name is too long. Choose a shorter one.`, { cause });
}

async function writeFile(parts: AsyncIterable<Uint8Array>, path: string, warn?: (text: string) => void): Promise<void> {
  removeFiles(filesBeside(path, /^(\.\d+)?\.part$/).filter(({ stats }) => Date.now() - stats.mtimeMs > ABANDONED_MS));
  // Backups to one path can overlap, and would mix their bytes in a common file.
  const unfinished = `${path}.${mintId()}.part`;
  let file: FileHandle | undefined;
  try {
    // A backup holds all the data, so it must not be more readable than the file that it replaces.
    file = await open(unfinished, 'w', dataFileMode(path));
    for await (const part of parts) await file.writeFile(part);
    await syncHandle(file);
    await file.close();
    const warning = keepReplaced(unfinished, path);
    renameOver(unfinished, path);
    syncDirectory(dirname(path));
    if (warning !== undefined) warn?.(warning);
  } catch (error) {
    await file?.close();
    if (file !== undefined) await rm(unfinished, { force: true });
    throw describeFailure(path, error);
  }
}

function refuseUnread(error: unknown): never {
  if (error instanceof SynodError) throw error;
  throw new SynodError('ERR_SYNOD_ABORTED', 'The backup is incomplete, because its destination stream was closed.', {
    cause: error,
  });
}
