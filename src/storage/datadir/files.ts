/**
 * Reads and writes the small JSON metadata files of a data directory. Errors name the file, and writes are atomic, so a
 * power cut leaves either the old or the new contents.
 */
import { randomBytes } from 'node:crypto';
import {
  accessSync,
  closeSync,
  constants,
  fchownSync,
  fsyncSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { SynodError } from '../../base/errors.ts';
import { renameOver } from '../../platform/os.ts';
import { dataFileMode, makeDataDirectory } from '../../platform/private-files.ts';
import { syncDirectory } from '../../platform/sync-path.ts';
import { withQuotaCode } from '../quota-error.ts';
import { ChecksumError, formatChecked, parseChecked } from './checked-json.ts';
import { explainDenial } from './ownership.ts';

/** Returns a random positive integer below 2^53, for use as an id such as a cluster id. */
export function mintId(): number {
  return Number(randomBytes(8).readBigUInt64LE() >> 11n) || 1;
}

/** Creates the directory if it is missing, and checks that it is readable and writable. */
export function prepareDirectory(directory: string): void {
  try {
    makeDirectory(directory);
    accessSync(directory, constants.R_OK | constants.W_OK | constants.X_OK);
    // The permission model of Node.js may forbid fsync even where it allows writing.
    if (process.permission !== undefined) syncDirectory(directory);
  } catch (cause) {
    const remedy =
      (cause as NodeJS.ErrnoException).code === 'ERR_ACCESS_DENIED'
        ? `Run Node.js without --permission (${(cause as Error).message})`
        : 'Check its path and permissions';
    throw (
      explainDenial(directory, cause, directory) ??
      new SynodError('ERR_SYNOD_DIRECTORY', `${directory} cannot be created or written. ${remedy}.`, { cause })
    );
  }
}

/** Creates a directory and any missing parents, and syncs each parent so that the new names are durable. */
export function makeDirectory(path: string, sync: (directory: string) => void = syncDirectory): void {
  const first = makeDataDirectory(path);
  if (first === undefined) return;
  const top = dirname(first);
  for (let parent = dirname(path); parent.length > top.length; parent = dirname(parent)) sync(parent);
  sync(top);
}

/** True if the directory contains log segments. Unrelated entries such as `lost+found` or `.DS_Store` are ignored. */
export function hasSegments(directory: string): boolean {
  return readdirSync(directory).some((name) => name.endsWith('.seg'));
}

export function mismatch(message: string): SynodError {
  return new SynodError('ERR_SYNOD_DIRECTORY_MISMATCH', message);
}

export function readJson<T>(path: string): T {
  try {
    return parseChecked<T>(readFileSync(path, 'utf8'));
  } catch (cause) {
    const problem =
      cause instanceof ChecksumError ? 'fails its checksum, so it was damaged or edited' : 'cannot be read';
    throw (
      explainDenial(path, cause, dirname(path)) ??
      new SynodError('ERR_SYNOD_DIRECTORY', `${path} ${problem}. Restore it from a backup.`, { cause })
    );
  }
}

/**
 * Replaces a file atomically and durably: it writes and syncs a temporary file, renames it, and syncs the directory. If
 * `content` is a function, it receives the descriptor of the new file.
 */
export function writeDurably(directory: string, path: string, content: object | ((file: number) => object)): void {
  try {
    const descriptor = createTemporary(path);
    try {
      writeWhole(descriptor, Buffer.from(formatChecked(typeof content === 'function' ? content(descriptor) : content)));
      fsyncSync(descriptor);
    } finally {
      closeSync(descriptor);
    }
    renameOver(`${path}.tmp`, path);
    syncDirectory(directory);
  } catch (cause) {
    throw unwritable(path, cause);
  }
}

/**
 * Opens the file that will replace `path`. If root writes it, as in `sudo synod accept`, it goes to the directory's
 * owner, who could not read it otherwise.
 */
function createTemporary(path: string): number {
  const temporary = `${path}.tmp`;
  const owner = process.geteuid?.() === 0 ? statSync(dirname(path)) : undefined;
  if (!owner?.uid) return openSync(temporary, 'w', dataFileMode(path));
  // The file must be new, or a link with its name would give its target to that user.
  rmSync(temporary, { force: true });
  const descriptor = openSync(temporary, 'wx', dataFileMode(path));
  try {
    fchownSync(descriptor, owner.uid, owner.gid);
  } catch {
    // reason: root may lack that right, as in a container. The owner's next start then names the file.
  }
  return descriptor;
}

export function unwritable(path: string, cause: unknown): SynodError {
  const { code } = withQuotaCode(cause) as NodeJS.ErrnoException;
  if (code === 'ENOSPC' || code === 'EDQUOT')
    return new SynodError('ERR_SYNOD_DISK_FULL', `${path}: no space left to write it. Free some disk space.`, {
      cause,
    });
  // An error without a code is not from the operating system, so advice on permissions would mislead.
  const detail = code === undefined ? String(cause) : 'Check its permissions and the disk.';
  return new SynodError('ERR_SYNOD_DIRECTORY', `${path} cannot be written. ${detail}`, { cause });
}

/**
 * Writes all bytes. A nearly full disk can accept part of a write without an error, and a truncated file must never
 * replace the old one.
 */
export function writeWhole(descriptor: number, bytes: Uint8Array): void {
  try {
    for (let done = 0; done < bytes.length;) done += writeSync(descriptor, bytes, done);
  } catch (error) {
    throw withQuotaCode(error);
  }
}
