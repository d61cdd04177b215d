/** What differs between the systems that Node runs on. */
import { constants, readFileSync, renameSync } from 'node:fs';

const isWindows = process.platform === 'win32';

/** A flush there needs a handle that may write; elsewhere a directory cannot be opened for writing. */
export const DIRECTORY_FLUSH_FLAGS = isWindows ? 'r+' : 'r';

/** How what is written gets past every cache to the medium. */
export interface MediumFlush {
  /** A file that is opened with this flag is written through; 0 where a flush must follow. */
  openFlag: number;
  /** What the system does then, for people. */
  means: string;
}

/**
 * The flag's presence proves nothing: macOS has it and leaves bytes in the drive's cache. libuv's fdatasync is F_FULLFSYNC there, and FlushFileBuffers
 * on Windows.
 */
export function mediumFlushOf(platform: NodeJS.Platform): MediumFlush {
  if (platform === 'linux') return { openFlag: constants.O_DSYNC, means: 'O_DSYNC' };
  const means = { darwin: 'F_FULLFSYNC', win32: 'FlushFileBuffers' }[platform as string] ?? 'fdatasync';
  return { openFlag: 0, means };
}

export const MEDIUM_FLUSH = mediumFlushOf(process.platform);

/**
 * Opens a file for its holder alone, until the process ends, however it ends: libuv's UV_FS_O_EXLOCK, which node:fs does not name. On Windows the
 * handle shares nothing (EBUSY), on macOS it is O_EXLOCK with O_NONBLOCK (EAGAIN). Linux has none.
 */
export const HOLD_FLAGS = holdFlagsOf(process.platform);

export function holdFlagsOf(platform: NodeJS.Platform): number | undefined {
  if (platform === 'win32') return 0x10000000;
  return platform === 'darwin' ? 0x20 | constants.O_NONBLOCK : undefined;
}

const RENAME_ATTEMPTS = 40;
const RENAME_PAUSE_MS = 50;

/** On Windows nothing takes the name of a file that somebody has open: a virus scanner, a backup, an editor. They let go soon. */
export function renameOver(from: string, to: string, rename = renameSync, isPatient = isWindows): void {
  for (let attempt = 1; ; attempt++) {
    try {
      rename(from, to);
      return;
    } catch (error) {
      const isHeld = ['EPERM', 'EACCES', 'EBUSY'].includes((error as NodeJS.ErrnoException).code ?? '');
      if (!isPatient || !isHeld || attempt === RENAME_ATTEMPTS) throw error;
      pause(RENAME_PAUSE_MS);
    }
  }
}

const nobody = new Int32Array(new SharedArrayBuffer(4));

/** Holds the thread up: for the rare wait at a start, where nothing can go on anyway. */
export function pause(milliseconds: number): void {
  Atomics.wait(nobody, 0, 0, milliseconds);
}

/** The file for a system. Alpine's C library, musl, takes none that was made for glibc; `maps` names the libraries of the process. */
export function addonName(platform: string, arch: string, maps: string): string {
  const system = platform === 'linux' && maps.includes('/ld-musl-') ? 'linuxmusl' : platform;
  return `${system}-${arch}.node`;
}

function mappedFiles(): string {
  if (process.platform !== 'linux') return '';
  try {
    return readFileSync('/proc/self/maps', 'latin1');
  } catch {
    return '';
  }
}

/** The file of this process' system. */
export const ADDON_NAME = addonName(process.platform, process.arch, mappedFiles());

/** A field behind the name in the text of /proc/PID/stat, by its number in proc(5); empty where it is missing. The name may hold spaces and brackets. */
export function statField(stat: string, field: number): string {
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[field - 3] ?? '';
}
