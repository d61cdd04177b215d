/**
 * Classifies failed storage calls and turns them into errors for the user. The functions in this file use positive
 * errno values.
 */
import { constants } from 'node:os';
import { SynodError } from '../../base/errors.ts';

const { EACCES, EBUSY, EDQUOT, EFBIG, EIO, EMFILE, ENFILE, ENOMEM, ENOSPC } = constants.errno;

/**
 * Returns true if a storage call that failed with `errno` may succeed later and has left earlier writes intact. Any
 * other error permanently fails the WAL.
 */
export function isTransient(errno: number): boolean {
  return [ENOSPC, EDQUOT, ENOMEM, EMFILE, ENFILE].includes(errno);
}

/**
 * Returns true if a worker may restart in the same process after a WAL write failed on this kind of device. That is
 * safe only if reads bypass the page cache, because the cache may hold pages that are marked clean but never reached
 * the disk.
 */
export function canRestartInProcess(device: string): boolean {
  return ['direct', 'dax', 'sim'].includes(device);
}

/** Returns the errno of an error thrown by node:fs, or EIO if it has none. */
export function errnoOf(error: unknown): number {
  return Math.abs((error as NodeJS.ErrnoException).errno ?? EIO);
}

/** Builds the error for a failed call. `what` completes the phrase "cannot … the log". */
export function deviceError(directory: string, what: string, errno: number, cause?: unknown): SynodError {
  if (errno === EBUSY) {
    return new SynodError(
      'ERR_SYNOD_DIRECTORY_LOCKED',
      `${directory} is already open in this process or another one. Close it there first.`,
    );
  }
  if (errno === ENOSPC || errno === EDQUOT) {
    return new SynodError(
      'ERR_SYNOD_DISK_FULL',
      `${directory}: no space left to ${what} the log. Free some disk space.`,
      {
        cause,
      },
    );
  }
  const outOfFiles = 'too many files are open in this process or system: raise the limit (ulimit -n, LimitNOFILE)';
  const tooLarge = 'the size of files is limited: raise the limit (ulimit -f, LimitFSIZE) or remove it';
  const denied = 'permission is denied: give the data directory and all its files to this user (chown -R)';
  const remedies = { [EACCES]: denied, [EMFILE]: outOfFiles, [ENFILE]: outOfFiles, [EFBIG]: tooLarge };
  const remedy = remedies[errno] ?? 'check the disk, then restart this process';
  return new SynodError('ERR_SYNOD_LOG_FAILED', `${directory}: cannot ${what} the log (errno ${errno}): ${remedy}.`, {
    cause,
  });
}
